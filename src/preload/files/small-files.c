#define _GNU_SOURCE
#include "small-files.h"

#include <string.h>

#include "../base/real.h"
#include "blocks.h"
#include "small-maps.h"
#include "stamped.h"

#define SMALL_BYTES ((off_t) SMALL_BLOCKS * BLOCK_SIZE)

/* Locks the map, and presents it to stamped.c as one on the disk. False if it is not in memory. */
static bool lock_as(const struct tracked *t, struct tracked *small)
{
    *small =
        (struct tracked){.stamps = small_map_lock(t->expected), .has_stamps = true, .nblocks = SMALL_BLOCKS};
    return small->stamps != NULL;
}

bool small_read(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset,
                ssize_t *done)
{
    struct tracked small;
    if (!lock_as(t, &small)) return false;
    *done = real.preadv(fd, iov, count, offset);
    bool is_intact = *done == 0 || (*done > 0 && offset + *done <= SMALL_BYTES &&
                                    read_is_intact(&small, iov, offset, (size_t) *done));
    small_map_unlock(t->expected);
    return is_intact;
}

/* Whether the blocks leave no gap, and may be added. After a sweep, the disk may have to lose them again. */
static bool fits(off_t length, off_t offset, size_t size)
{
    return offset + (off_t) size <= length || (offset <= length && sweeps() == 0);
}

bool small_write(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset,
                 ssize_t *done)
{
    struct tracked small;
    struct stat st;
    size_t size = total_size(iov, count);
    if (offset < 0 || offset % BLOCK_SIZE != 0 || size % BLOCK_SIZE != 0 || size > SMALL_BYTES ||
        offset > SMALL_BYTES - (off_t) size || !lock_as(t, &small))
        return false;
    bool is_whole = examine(t, fd, &st) == 0, is_final = !is_whole || fits(st.st_size, offset, size);
    if (is_final)
        *done = is_whole && write_whole(&small, fd, iov, 0, blocks_of(&small, offset, size)) == 0
                    ? (ssize_t) size
                    : -1;
    small_map_unlock(t->expected);
    return is_final;
}

bool small_truncate(const struct tracked *t, int fd, off_t size, int *result)
{
    struct tracked small;
    struct stat st;
    if (size < 0 || size > SMALL_BYTES || size % BLOCK_SIZE != 0 || !lock_as(t, &small)) return false;
    bool shortens = size == 0 || (fstat(fd, &st) == 0 && size <= st.st_size);
    size_t kept = (size_t) size / BLOCK_SIZE;
    if (shortens && (*result = real.ftruncate(fd, size)) == 0)
        memset(small.stamps + kept, 0, (SMALL_BLOCKS - kept) * sizeof *small.stamps);
    small_map_unlock(t->expected);
    return shortens;
}
