/* Refuses statements that would succeed but be useless here, or that storage could not replay. */
#ifndef OPENAURORA_PAGEIN_REFUSALS_H
#define OPENAURORA_PAGEIN_REFUSALS_H

#pragma GCC visibility push(hidden)

void refusals_join(void);

#pragma GCC visibility pop
#endif
