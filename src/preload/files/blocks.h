/*
 * Reading, writing, truncating and extending tracked files. These rules keep it correct:
 *
 *  - Filling, overwriting, truncating and evicting all happen under the lock on the map's bytes, so a late
 *    fill cannot overwrite a newer page.
 *  - It is an open file description lock, which the kernel releases when its holder dies. So no process
 *    waits for a dead one, and a block that a dead process left half filled is still REMOTE.
 *  - Without the lock, only present blocks are read and only CHANGED blocks are written. If the sweeper
 *    was active meanwhile, the operation is repeated with the lock. So is a read whose checksum is wrong.
 */
#ifndef OPENAURORA_PAGEIN_BLOCKS_H
#define OPENAURORA_PAGEIN_BLOCKS_H

#include <sys/uio.h>

#include "maps.h"

/* Reads of this length are most likely a sequential scan's. */
#define SCAN_BLOCKS 8

#pragma GCC visibility push(hidden)

/* Whether the page is in the file itself. */
static inline bool is_present(const struct tracked *t, uint32_t block)
{
    return state_of(t, block) != REMOTE;
}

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
/* Like fstat(), but fails if something else has cut the file short. */
int examine(const struct tracked *t, int fd, struct stat *st);

/* Reads a range with absent or damaged blocks, under the lock. -1 with errno: EIO. */
ssize_t read_locked(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset);

/* Like read_locked(), with the blocks that a lender has taken from there. 0 if it has none of them. */
ssize_t read_borrowing(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset);

/*
 * Writes under the lock. Whole blocks need not be fetched first, but partly covered ones may. After a failed
 * write REMOTE blocks stay REMOTE, so their next fill overwrites whatever reached the file.
 */
ssize_t write_locked(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset);

/* Shortens the file or extends it with zeros. Either way, blocks past the shorter end count as new. */
int truncate_locked(const struct tracked *t, int fd, off_t size);

/* Like posix_fallocate, returns an error number. */
int allocate(const struct tracked *t, int fd, off_t offset, off_t size);

/*
 * Fetches a whole file, and pins it while the returned descriptor is open. Returns -1 with errno on failure.
 */
int hold_whole(const struct tracked *t, int fd);

#pragma GCC visibility pop
#endif
