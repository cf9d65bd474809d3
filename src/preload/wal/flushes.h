/*
 * Makes "flushed" mean that a write quorum has the WAL. To PostgreSQL it means the local disk, which is only
 * a cache here, and only commits wait for the synchronous standby. So the other statements and functions that
 * flush WAL wait for the quorum before they return, and pg_current_wal_flush_lsn() returns the quorum's
 * position.
 */
#ifndef OPENAURORA_PAGEIN_FLUSHES_H
#define OPENAURORA_PAGEIN_FLUSHES_H

#include <stdint.h>

#pragma GCC visibility push(hidden)

/* 0, or -1 with errno. */
int flushes_join(void);

/*
 * Ensures that the quorum can reach the flush position `flushed`. PostgreSQL may stop flushing in the middle
 * of a record and leave the rest in its buffers for many seconds. But only whole records are durable, because
 * the next start overwrites a partial one.
 */
void flushes_complete_record(uint64_t flushed);

/*
 * Returns when a write quorum has WAL up to `end`, or all that is flushed by now if that is less. The wait
 * can be cancelled.
 */
void flushes_wait(uint64_t end);

#pragma GCC visibility pop
#endif
