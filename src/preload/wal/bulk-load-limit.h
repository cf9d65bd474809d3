/*
 * The bulk load limit: processes that write a lot of WAL wait for storage, and no others do. Back-pressure on
 * the WAL stream itself would delay every commit that follows a bulk load's WAL. The daemon sets two bounds
 * in the WAL gate. The window limits the WAL that the write quorum does not have yet, which keeps commits
 * fast. The rate applies while the nodes are behind in applying WAL to pages.
 */
#ifndef OPENAURORA_PAGEIN_BULK_LOAD_LIMIT_H
#define OPENAURORA_PAGEIN_BULK_LOAD_LIMIT_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/* Call this in the postmaster, before it forks. Returns the reason for a failure, or NULL. */
const char *bulk_load_limit_join(void);

/*
 * Makes the calling process wait at its next safe point if it has written enough WAL. Call it where files are
 * written, since WAL is produced fastest while they grow. A CPU timer covers all other work. Preserves errno.
 */
void limit_bulk_load(void);

/*
 * Reports the start or end of a wait for a client, a lock or a latch. While the quorum is slow, a faster
 * timer runs between such waits. Preserves errno.
 */
void bulk_load_limit_waits(bool begins);

#pragma GCC visibility pop
#endif
