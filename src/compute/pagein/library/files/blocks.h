/*
 * How blocks of tracked files are read, written, cut off and added. The rules that keep it right:
 *
 *   - Filling, overwriting, cutting off and giving up all happen under the lock on the map's bytes, so a late fill cannot land on a newer page.
 *   - It is an open-file-description lock: the kernel drops it when its holder dies, so no process waits for a dead one, and a
 *     block that a dead process left half filled is still REMOTE.
 *   - Without the lock only present blocks are read, and only CHANGED blocks are written; and when the sweeper was at work
 *     meanwhile, it is done once more with the lock.
 */
#ifndef OPENAURORA_PAGEIN_BLOCKS_H
#define OPENAURORA_PAGEIN_BLOCKS_H

#include <sys/uio.h>

#include "maps.h"

#pragma GCC visibility push(hidden)

/* Whether the page is in the file itself. */
static inline bool is_present(const struct tracked *t, uint32_t block) { return state_of(t, block) != REMOTE; }

static inline bool all_present(const struct tracked *t, struct range r)
{
    for (uint32_t b = r.first; b < r.end; b++)
        if (!is_present(t, b)) return false;
    return true;
}

static inline bool all_changed(const struct tracked *t, struct range r)
{
    for (uint32_t b = r.first; b < r.end; b++)
        if (state_of(t, b) != CHANGED) return false;
    return true;
}

struct range blocks_of(const struct tracked *t, off_t offset, size_t size);
/* First run of REMOTE blocks in `r`, at most RUN_MAX long; empty when there is none. */
struct range remote_run(const struct tracked *t, struct range r);
size_t total_size(const struct iovec *iov, int count);

/* Reads a range with absent blocks, under the lock. -1 with errno: EIO. */
ssize_t read_absent(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset);

/*
 * Writes under the lock: whole blocks need not be fetched first, those at the edges may. All or nothing for the caller: after
 * a failed write REMOTE blocks are still that, so whatever reached the file is overwritten by their fill.
 */
ssize_t write_locked(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset);

/* Cuts off, or adds zeros: in both cases blocks behind the shorter end are new from then on. */
int truncate_locked(const struct tracked *t, int fd, off_t size);

/* As posix_fallocate, whose result is an error number. */
int allocate(const struct tracked *t, int fd, off_t offset, off_t size);

/* Adds blocks at the end of a file that are in storage only. -1 with errno. */
int append_remote(const struct tracked *t, int fd, struct range r);

/* Fetches all of a file, which stays whole for as long as the descriptor returned is open. -1 with errno. */
int hold_whole(const struct tracked *t, int fd);

#pragma GCC visibility pop
#endif
