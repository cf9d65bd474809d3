/*
 * The limit on bulk loads: processes that write much log wait for storage, and no others. Back-pressure on the log itself would hold up every commit that
 * comes after a bulk load's log. The daemon sets two bounds in the WAL gate: a window of log that the write quorum may lack, which keeps commits quick, and
 * a rate, while the nodes are behind with their pages.
 */
#ifndef OPENAURORA_PAGEIN_BULK_LOAD_LIMIT_H
#define OPENAURORA_PAGEIN_BULK_LOAD_LIMIT_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/* In the postmaster, before it forks. Returns the reason of a failure, or NULL. */
const char *bulk_load_limit_join(void);

/*
 * Has the calling process wait at its next safe point, if it has written enough log for that. To be called where files are written, for log comes fastest
 * while they grow. A timer of processor time does the same for all other work. Leaves errno as it is.
 */
void limit_bulk_load(void);

/* Tells that a wait for a client, a lock or a latch begins, or has ended: while the quorum is slow, a quicker timer runs in between. Leaves errno as it is. */
void bulk_load_limit_waits(bool begins);

#pragma GCC visibility pop
#endif
