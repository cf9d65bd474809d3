/*
 * "Flushed" means that a write quorum has it. PostgreSQL means its own disk, which is a cache here, and waits for its synchronous standby only in
 * commits. So the other statements and functions that flush WAL wait for the quorum before they return, and pg_current_wal_flush_lsn() gives the
 * quorum's position.
 */
#ifndef OPENAURORA_PAGEIN_FLUSHES_H
#define OPENAURORA_PAGEIN_FLUSHES_H

#include <stdint.h>

#pragma GCC visibility push(hidden)

/* 0, or -1 with errno. */
int flushes_join(void);

/*
 * Sees to it that the quorum can reach `flushed`, a flush position. PostgreSQL may stop flushing within a record, and leave the rest in its buffers for
 * many seconds; but only whole records are durable, because the next start writes over a part of one.
 */
void flushes_complete_record(uint64_t flushed);

/* Returns when a write quorum has WAL up to `end`, or all that is flushed by now if that is less. The wait can be cancelled. */
void flushes_wait(uint64_t end);

#pragma GCC visibility pop
#endif
