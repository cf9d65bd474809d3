#define _GNU_SOURCE
#include "segments.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/lost.h"
#include "walgate.h"

/* The gate keeps fewer segments than this between the writers and the daemon. */
#define PLACES 256
#define NAME "a segment in pg_wal"

/* The last segments that were written. PostgreSQL's WALWriteLock allows one writer at a time. */
static struct written_segment {
    uint64_t begin;
    uint32_t timeline;
    ino_t inode;
} *segments;

int segments_join(void)
{
    if (!walgate_active()) return 0;
    void *shared =
        mmap(NULL, PLACES * sizeof *segments, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) return -1;
    segments = shared;
    return 0;
}

static struct written_segment *place_for(uint64_t begin)
{
    return &segments[begin / walgate_segment_size() % PLACES];
}

/* Each timeline that ends in a segment has a file of its own for it, which standbys read, and storage has. */
static bool was_written(uint64_t begin, uint32_t timeline)
{
    return __atomic_load_n(&place_for(begin)->begin, __ATOMIC_ACQUIRE) == begin &&
           place_for(begin)->timeline == timeline;
}

/* `begin` is as in wal_begin[]; 0 if the descriptor is no segment's. */
static uint64_t begin_of(int fd) { return segments && (unsigned) fd < WAL_FD_MAX ? wal_begin[fd] : 0; }

static int check_segment(int fd, uint64_t begin, struct stat *st)
{
    if (fstat(fd, st) < 0) return file_lost(NAME, "cannot be examined");
    if (st->st_nlink == 0) return file_lost(NAME, "is missing");
    if (was_written(begin, wal_timeline[fd]) && place_for(begin)->inode != st->st_ino)
        return file_lost(NAME, "has been replaced");
    return (uint64_t) st->st_size < walgate_segment_size() ? file_lost(NAME, "has been cut short") : 0;
}

void segments_before_write(int fd)
{
    struct stat st;
    uint64_t begin = begin_of(fd);
    if (begin == 0) return;
    /* As after SIGQUIT, which is on its way. An error would be a PANIC, with a core dump. */
    if (files_are_lost() || check_segment(fd, begin, &st) < 0) _exit(2);
    if (was_written(begin, wal_timeline[fd])) return;
    __atomic_store_n(&place_for(begin)->begin, 0, __ATOMIC_SEQ_CST);
    place_for(begin)->timeline = wal_timeline[fd];
    place_for(begin)->inode = st.st_ino;
    __atomic_store_n(&place_for(begin)->begin, begin, __ATOMIC_RELEASE);
}

ssize_t segments_after_read(int fd, off_t end, ssize_t result)
{
    struct stat st;
    uint64_t begin = begin_of(fd);
    if (begin == 0 || result < 0 || !was_written(begin, wal_timeline[fd]) ||
        walgate_is_durable(begin - 1 + (uint64_t) end))
        return result;
    return check_segment(fd, begin, &st) < 0 ? -1 : result;
}

void segments_open_failed(const char *path)
{
    uint64_t begin = segments ? walgate_segment_begin(path) : 0;
    if (begin == 0) return;
    bool is_needed = was_written(begin, walgate_segment_timeline(path)) &&
                     !walgate_is_durable(begin - 1 + walgate_segment_size());
    if (is_needed || errno != ENOENT) lost_if_gone(path);
}
