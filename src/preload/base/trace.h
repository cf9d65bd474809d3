/*
 * Reports reads and commits to the daemon, through MAPS/trace (PROTOCOL.md). While the daemon wants none, an
 * operation costs one load. A report never waits, and never makes the operation fail.
 */
#ifndef OPENAURORA_PAGEIN_TRACE_H
#define OPENAURORA_PAGEIN_TRACE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* The parts of a read that are timed separately. */
enum trace_stage { TRACE_LOCK, TRACE_POOL, TRACE_AGENT, TRACE_STAGES };

/* The daemon's wishes: not 0 if it wants any report. */
extern const volatile uint64_t *trace_wishes;

static inline bool trace_is_on(void) { return __builtin_expect(*trace_wishes != 0, 0); }

/* Call it in the postmaster, before the first fork. Without the file nothing is reported. */
void trace_join(void);

/* Called around a read while trace_is_on(). `done` is its result. The second preserves errno. */
void trace_read_begins(void);
void trace_read_ends(const char *rel, off_t offset, ssize_t done);

/* The number by which the page agent knows the current read; 0 unless it is traced. */
uint32_t trace_read_id(void);
/* Returns the time if the current read is traced, for trace_spent(); otherwise 0. */
int64_t trace_clock(void);
void trace_spent(enum trace_stage stage, int64_t since);
/* Counts blocks of the current read that came from the pool, or from the agent. */
void trace_blocks(enum trace_stage from, uint32_t count);
void trace_borrowed(uint32_t count);

/* Reports blocks that were written to the disk, if the daemon wants every read. It preserves errno. */
void trace_write(const char *rel, off_t offset, ssize_t done);

void trace_commit_begins(void);
/* `lsn` is the end of the commit record, or 0 for a transaction that wrote none, which is not reported. */
void trace_commit_ends(uint64_t lsn);

#pragma GCC visibility pop
#endif
