/* Keeps the tablespaces that a standby replays inside its data directory. */
#ifndef OPENAURORA_PAGEIN_TABLESPACES_H
#define OPENAURORA_PAGEIN_TABLESPACES_H

#pragma GCC visibility push(hidden)

void tablespaces_join(void);

#pragma GCC visibility pop
#endif
