/* The daemon needs sessions to ship WAL and to store settings. No legal SQL may lock it out, for nobody could undo that. */
#ifndef OPENAURORA_PAGEIN_LOGINS_H
#define OPENAURORA_PAGEIN_LOGINS_H

#pragma GCC visibility push(hidden)

void logins_join(void);
/* The postmaster has accepted a client, for which it forks next. */
void logins_accepted(void);

#pragma GCC visibility pop
#endif
