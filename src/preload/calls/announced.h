/* Tells the page agent of the blocks that PostgreSQL is about to read, so that their fetches overlap. */
#ifndef OPENAURORA_PAGEIN_ANNOUNCED_H
#define OPENAURORA_PAGEIN_ANNOUNCED_H

#include "../files/blocks.h"

#pragma GCC visibility push(hidden)

/* Call it before the first fork. */
void announced_join(void);

/* Sends a hint for each run of REMOTE blocks among the first RUN_MAX of `r`, unless the pool has it. */
void announce(const struct tracked *t, struct range r);

/*
 * With io_method = worker, PostgreSQL does not call posix_fadvise for a bitmap heap scan, ANALYZE or VACUUM.
 * It queues their reads for a few I/O workers, each of which waits for one at a time. So a worker that is
 * about to wait for the blocks `own` announces the other queued reads of that file. Other processes do
 * nothing here.
 */
void announce_queued(const struct tracked *t, struct range own);

#pragma GCC visibility pop
#endif
