/*
 * The daemon needs sessions to ship WAL and to store settings. No SQL statement may lock it out, because
 * nobody could undo that.
 */
#ifndef OPENAURORA_PAGEIN_LOGINS_H
#define OPENAURORA_PAGEIN_LOGINS_H

#pragma GCC visibility push(hidden)

void logins_join(void);
/* Reports that the postmaster has accepted a client and is about to fork for it. */
void logins_accepted(void);

#pragma GCC visibility pop
#endif
