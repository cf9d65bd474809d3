/* The settings whose defaults differ from PostgreSQL's. A settings file or a session can override them. */
#ifndef OPENAURORA_PAGEIN_DEFAULTS_H
#define OPENAURORA_PAGEIN_DEFAULTS_H

#pragma GCC visibility push(hidden)

void defaults_join(void);

#pragma GCC visibility pop
#endif
