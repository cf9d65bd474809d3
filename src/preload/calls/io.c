/*
 * The calls that open, read, write, resize and remove files. Those on a file without a map go straight to the
 * C library.
 */
#define _GNU_SOURCE
#undef _FILE_OFFSET_BITS /* the 64-bit names are defined here as functions of their own */
#undef _FORTIFY_SOURCE
#define _FORTIFY_SOURCE 0
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../base/trace.h"
#include "../buffers/discards.h"
#include "../cache/marks.h"
#include "../sleep/postmaster.h"
#include "../files/blocks.h"
#include "../files/late.h"
#include "../files/maps.h"
#include "../files/neighbours.h"
#include "../files/small-files.h"
#include "../files/small-maps.h"
#include "../files/stamped.h"
#include "../files/written.h"
#include "../wal/bulk-load-limit.h"
#include "../wal/init-forks.h"
#include "../wal/segments.h"
#include "../wal/senders.h"
#include "../wal/slots.h"
#include "../wal/standbys.h"
#include "../wal/walgate.h"
#include "announced.h"
#include "names.h"

static bool is_missing(const char *path)
{
    return faccessat(AT_FDCWD, path, F_OK, AT_EACCESS) < 0 && errno == ENOENT;
}

/* The daemon may remove a fetched segment again before it is opened. */
static int open_old_segment(const char *path, int flags)
{
    int fd = -1;
    for (int tries = 0; fd < 0 && errno == ENOENT && tries < 5 && slots_fetch_segment(path); tries++)
        fd = real.open(path, flags);
    return fd;
}

/* Closes a descriptor that must not be used. Returns -1, and preserves errno. */
static int refuse(int fd)
{
    int saved = errno;
    close(fd);
    errno = saved;
    return -1;
}

/* `file` is the entry of a file that has one. */
static int open_as(int dir_fd, const char *path, int flags, mode_t mode, struct expected file)
{
    standbys_opening(path);
    const char *rel = dir_fd == AT_FDCWD || path[0] == '/' ? mappable(path) : NULL;
    if (!rel) {
        int fd = dir_fd == AT_FDCWD ? real.open(path, flags, mode) : real.openat(dir_fd, path, flags, mode);
        if (fd < 0) segments_open_failed(path);
        if (fd < 0 && errno == ENOENT && (flags & O_ACCMODE) == O_RDONLY) fd = open_old_segment(path, flags);
        if (fd >= 0) {
            forget(fd);
            expected_set(fd, file);
            walgate_closed(fd); /* left over only if the descriptor was closed without our close() */
            walgate_opened(fd, path);
            if (flags & O_CREAT) slots_created(path);
        }
        return fd;
    }
    /*
     * A new file has no blocks in storage, even if an older file of this name had. Its map is created first,
     * so every process that opens the file finds the map.
     */
    bool is_new = (flags & O_CREAT) && is_missing(path);
    if (is_new) {
        int late = late_make(rel);
        if (late < 0) return -1;
        is_new = late == 0 || is_missing(path);
    }
    if (is_new) {
        remove_map(rel);
        if (create_map(rel, file) < 0) return -1;
    }
    int fd = real.open(path, flags & ~O_TRUNC, mode);
    if (fd < 0 && errno == ENOENT && late_make(rel) > 0) fd = real.open(path, flags & ~O_TRUNC, mode);
    if (fd < 0) {
        if (is_new && errno != EEXIST) remove_map(rel);
        return fd;
    }
    expected_set(fd, file);
    if (track(fd, rel, flags) < 0 || ((flags & O_TRUNC) && ftruncate(fd, 0) < 0)) return refuse(fd);
    written_opened(fd, rel);
    if (is_new) init_forks_created(rel);
    return fd;
}

static int open_expected(const char *path, const char *rel, int flags, mode_t mode)
{
    struct stat st;
    struct expected file;
    if (find_expected(rel, &file) < 0) return -1;
    /* An adopted file is still on its list, from which it would be made again after its loss. */
    if (expected_is_unopened(file) && late_make(rel) < 0) return -1;
    bool creates = !file.entry && (flags & O_CREAT) && expected_creating(rel, &file);
    if (flags & O_TRUNC) expected_truncating(file, 0);
    struct expectation before = expectation_of(file);
    int fd = open_as(AT_FDCWD, path, flags, mode, file);
    if (fd < 0) check_found(&before, NULL);
    if (creates && fd < 0) expected_removing(file);
    else if (creates) expected_created(file);
    if (fd < 0) return -1;
    if (file.entry) return fstat(fd, &st) < 0 || check_file(&before, &st) < 0 ? refuse(fd) : fd;
    if (!expected_find(rel, NULL).entry) return fd;
    close(fd); /* another process has just created it */
    return open_expected(path, rel, flags, mode);
}

static int open_file(int dir_fd, const char *path, int flags, mode_t mode)
{
    ready();
    if (dir_fd != AT_FDCWD && path[0] != '/') return open_as(dir_fd, path, flags, mode, (struct expected){0});
    const char *rel = expected_name(path);
    if (rel) return open_expected(path, rel, flags, mode);
    int fd = open_as(dir_fd, path, flags, mode, (struct expected){0});
    if ((flags & O_ACCMODE) != O_RDONLY || check_own_database(path, fd) == 0 || fd < 0) return fd;
    return refuse(fd);
}

#define OPEN_WITH(dir_fd)                                                                                    \
    mode_t mode = 0;                                                                                         \
    if ((flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE) {                                             \
        va_list args;                                                                                        \
        va_start(args, flags);                                                                               \
        mode = va_arg(args, mode_t);                                                                         \
        va_end(args);                                                                                        \
    }                                                                                                        \
    return open_file(dir_fd, path, flags, mode)

int open(const char *path, int flags, ...) { OPEN_WITH(AT_FDCWD); }
int open64(const char *path, int flags, ...) { OPEN_WITH(AT_FDCWD); }
int openat(int dir_fd, const char *path, int flags, ...) { OPEN_WITH(dir_fd); }
int openat64(int dir_fd, const char *path, int flags, ...) { OPEN_WITH(dir_fd); }
int __open_2(const char *path, int flags) { return open_file(AT_FDCWD, path, flags, 0); }
int __open64_2(const char *path, int flags) { return open_file(AT_FDCWD, path, flags, 0); }
int creat(const char *path, mode_t mode)
{
    return open_file(AT_FDCWD, path, O_CREAT | O_WRONLY | O_TRUNC, mode);
}

int close(int fd)
{
    ready();
    forget(fd); /* first: afterwards the number may belong to another file */
    expected_set(fd, (struct expected){0});
    walgate_closed(fd);
    written_closed(fd);
    return real.close(fd);
}

static int duplicated(int from, int to)
{
    if (to < 0 || to == from) return to;
    expected_set(to, expected_of(from));
    if (track_duplicate(from, to) == 0) return to;
    real.close(to);
    errno = EMFILE;
    return -1;
}

int dup(int fd)
{
    ready();
    return duplicated(fd, real.dup(fd));
}

int dup2(int from, int to)
{
    ready();
    return duplicated(from, real.dup2(from, to));
}

/* This is how PostgreSQL learns the length of a relation. */
off_t lseek(int fd, off_t offset, int whence)
{
    ready();
    if (whence != SEEK_END) return real.lseek(fd, offset, whence);
    struct expectation before = expectation_of(expected_of(fd));
    off_t at = real.lseek(fd, offset, whence);
    return at < 0 || check_length(&before, at - offset) == 0 ? at : -1;
}

off64_t lseek64(int fd, off64_t offset, int whence) { return lseek(fd, offset, whence); }

/* Returns the result of a read of `size` bytes, unless it is short because the file has lost its end. */
static ssize_t unless_cut(int fd, size_t size, ssize_t done)
{
    return done >= 0 && (size_t) done < size && check_descriptor(fd) < 0 ? -1 : done;
}

/* Returns the result of a write at `offset`. */
static ssize_t grown(int fd, off_t offset, ssize_t done)
{
    if (done > 0) expected_grown(expected_of(fd), offset + done);
    return done;
}

/* PostgreSQL uses explicit offsets on mapped files, so the calls that use the file position can be simple. */
static ssize_t advance(int fd, off_t from, ssize_t done)
{
    return done > 0 && lseek(fd, from + done, SEEK_SET) < 0 ? -1 : done;
}

ssize_t read(int fd, void *buf, size_t size)
{
    ready();
    if (!tracked(fd)) return unless_cut(fd, size, real.read(fd, buf, size));
    off_t from = lseek(fd, 0, SEEK_CUR);
    return advance(fd, from, pread(fd, buf, size, from));
}

ssize_t __read_chk(int fd, void *buf, size_t size, size_t capacity)
{
    if (size > capacity) abort();
    return read(fd, buf, size);
}

static ssize_t read_blocks(struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    uint64_t before = sweeps();
    size_t size = total_size(iov, count);
    if (all_present(t, blocks_of(t, offset, size))) {
        ssize_t n = count == 1 ? real.pread(fd, iov->iov_base, iov->iov_len, offset)
                               : real.preadv(fd, iov, count, offset);
        bool is_final = n < 0 ? errno != EIO : read_is_intact(t, iov, offset, (size_t) n);
        if (is_final && !swept_since(before)) return unless_cut(fd, size, n);
    }
    ssize_t borrowed = read_borrowing(t, fd, iov, count, offset);
    if (borrowed != 0) return borrowed;
    announce_queued(t, blocks_of(t, offset, size));
    return read_locked(t, fd, iov, count, offset);
}

static ssize_t read_reported(struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    if (!trace_is_on()) return read_blocks(t, fd, iov, count, offset);
    trace_read_begins();
    ssize_t n = read_blocks(t, fd, iov, count, offset);
    trace_read_ends(t->rel, offset, n);
    return n;
}

/* Like small_read(), for any descriptor. */
static bool read_if_small(int fd, const struct iovec *iov, int count, off_t offset, ssize_t *done)
{
    if (!is_small(fd)) return false;
    if (trace_is_on()) trace_read_begins();
    bool is_read = small_read(tracked(fd), fd, iov, count, offset, done);
    if (is_read) *done = unless_cut(fd, total_size(iov, count), *done);
    if (trace_is_on()) trace_read_ends(tracked(fd)->rel, offset, is_read ? *done : 0);
    return is_read;
}

ssize_t pread(int fd, void *buf, size_t size, off_t offset)
{
    ready();
    struct iovec iov = {buf, size};
    ssize_t n;
    if (read_if_small(fd, &iov, 1, offset, &n)) return n;
    if (map_marks(fd) < 0) return -1;
    struct tracked *t = tracked(fd);
    if (!t) {
        senders_before_read(fd, offset, size);
        n = unless_cut(fd, size, real.pread(fd, buf, size, offset));
        return segments_after_read(fd, offset + (off_t) size, n);
    }
    return read_reported(t, fd, &iov, 1, offset);
}

ssize_t pread64(int fd, void *buf, size_t size, off64_t offset) { return pread(fd, buf, size, offset); }

ssize_t __pread_chk(int fd, void *buf, size_t size, off_t offset, size_t capacity)
{
    if (size > capacity) abort();
    return pread(fd, buf, size, offset);
}

ssize_t __pread64_chk(int fd, void *buf, size_t size, off64_t offset, size_t capacity)
{
    return __pread_chk(fd, buf, size, offset, capacity);
}

ssize_t preadv(int fd, const struct iovec *iov, int count, off_t offset)
{
    ready();
    ssize_t n;
    if (read_if_small(fd, iov, count, offset, &n)) return n;
    if (map_marks(fd) < 0) return -1;
    struct tracked *t = tracked(fd);
    if (t) return read_reported(t, fd, iov, count, offset);
    return unless_cut(fd, total_size(iov, count), real.preadv(fd, iov, count, offset));
}

ssize_t preadv64(int fd, const struct iovec *iov, int count, off64_t offset)
{
    return preadv(fd, iov, count, offset);
}

ssize_t write(int fd, const void *buf, size_t size)
{
    ready();
    if (!tracked(fd) && !expected_of(fd).entry) return real.write(fd, buf, size);
    off_t from = lseek(fd, 0, SEEK_CUR);
    return advance(fd, from, pwrite(fd, buf, size, from));
}

static ssize_t write_blocks(struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    uint64_t before = sweeps();
    size_t size = total_size(iov, count);
    /* After a sweep it is repeated, or the sweeper could mistake the old page for one that storage has. */
    if (all_changed(t, blocks_of(t, offset, size)) && write_unlocked(t, fd, iov, offset, size) &&
        !swept_since(before))
        return (ssize_t) size;
    return write_locked(t, fd, iov, count, offset);
}

static ssize_t write_reported(struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    ssize_t n = write_blocks(t, fd, iov, count, offset);
    /* A write that was dropped has left its block absent. */
    if (trace_is_on() && n > 0 && all_present(t, blocks_of(t, offset, (size_t) n)))
        trace_write(t->rel, offset, n);
    return n;
}

/* Like small_write(), for any descriptor. */
static bool write_if_small(int fd, const struct iovec *iov, int count, off_t offset, ssize_t *done)
{
    if (!is_small(fd) || !small_write(tracked(fd), fd, iov, count, offset, done)) return false;
    if (trace_is_on()) trace_write(tracked(fd)->rel, offset, *done);
    return true;
}

ssize_t pwritev(int fd, const struct iovec *iov, int count, off_t offset)
{
    ready();
    limit_bulk_load();
    ssize_t n;
    if (!write_if_small(fd, iov, count, offset, &n)) {
        if (map_marks(fd) < 0) return -1;
        struct tracked *t = tracked(fd);
        n = t ? write_reported(t, fd, iov, count, offset) : real.pwritev(fd, iov, count, offset);
    }
    return written(fd, count == 1 ? iov->iov_base : NULL, offset, grown(fd, offset, n));
}

ssize_t pwritev64(int fd, const struct iovec *iov, int count, off64_t offset)
{
    return pwritev(fd, iov, count, offset);
}

ssize_t pwrite(int fd, const void *buf, size_t size, off_t offset)
{
    ready();
    limit_bulk_load();
    struct iovec iov = {(void *) buf, size};
    ssize_t n;
    if (write_if_small(fd, &iov, 1, offset, &n)) return written(fd, buf, offset, grown(fd, offset, n));
    if (map_marks(fd) < 0) return -1;
    struct tracked *t = tracked(fd);
    if (t) return written(fd, buf, offset, grown(fd, offset, write_reported(t, fd, &iov, 1, offset)));
    walgate_pass(fd, offset, size);
    segments_before_write(fd);
    return written(fd, buf, offset, grown(fd, offset, real.pwrite(fd, buf, size, offset)));
}

ssize_t pwrite64(int fd, const void *buf, size_t size, off64_t offset)
{
    return pwrite(fd, buf, size, offset);
}

int ftruncate(int fd, off_t size)
{
    ready();
    /* PostgreSQL's truncation must not hide another's. */
    if (check_descriptor(fd) < 0) return -1;
    if (size >= 0) expected_truncating(expected_of(fd), size);
    int result;
    if (!is_small(fd) || !small_truncate(tracked(fd), fd, size, &result)) {
        if ((size > 0 || is_small(fd)) && map_marks(fd) < 0) return -1;
        struct tracked *t = tracked(fd);
        result = t && size >= 0 && size / BLOCK_SIZE < t->nblocks ? truncate_locked(t, fd, size)
                                                                  : real.ftruncate(fd, size);
    }
    if (result == 0) expected_grown(expected_of(fd), size);
    return result;
}

int ftruncate64(int fd, off64_t size) { return ftruncate(fd, size); }

int truncate(const char *path, off_t size)
{
    ready();
    if (!mappable(path)) return real.truncate(path, size);
    int fd = open(path, O_RDWR | O_CLOEXEC);
    int result = fd < 0 ? -1 : ftruncate(fd, size);
    if (result < 0) removal_failed(mappable(path));
    if (fd < 0) return -1;
    int saved = errno;
    close(fd);
    errno = saved;
    return result;
}

int truncate64(const char *path, off64_t size) { return truncate(path, size); }

/*
 * Copies through memory if either file has a map, so that absent blocks are fetched and written ones are
 * marked as changed.
 */
ssize_t copy_file_range(int in, off64_t *in_offset, int out, off64_t *out_offset, size_t size, unsigned flags)
{
    ready();
    if (!tracked(in) && !tracked(out))
        return real.copy_file_range(in, in_offset, out, out_offset, size, flags);
    char buffer[8 * BLOCK_SIZE];
    size_t done = 0;
    while (done < size) {
        size_t step = size - done < sizeof buffer ? size - done : sizeof buffer;
        ssize_t n = in_offset ? pread(in, buffer, step, *in_offset) : read(in, buffer, step);
        if (n <= 0) return done > 0 ? (ssize_t) done : n;
        ssize_t written =
            out_offset ? pwrite(out, buffer, (size_t) n, *out_offset) : write(out, buffer, (size_t) n);
        if (written != n) {
            if (written >= 0) errno = ENOSPC;
            return -1;
        }
        if (in_offset) *in_offset += n;
        if (out_offset) *out_offset += n;
        done += (size_t) n;
    }
    return (ssize_t) done;
}

int posix_fallocate(int fd, off_t offset, off_t size)
{
    ready();
    limit_bulk_load();
    if (map_marks(fd) < 0) return errno;
    struct tracked *t = tracked(fd);
    int result = t ? allocate(t, fd, offset, size) : real.posix_fallocate(fd, offset, size);
    if (result == 0) grown(fd, offset, size);
    return result;
}

int posix_fallocate64(int fd, off64_t offset, off64_t size) { return posix_fallocate(fd, offset, size); }

int posix_fadvise(int fd, off_t offset, off_t size, int advice)
{
    ready();
    bool announces = advice == POSIX_FADV_WILLNEED && !has_small_map(expected_of(fd));
    if (announces && map_marks(fd) < 0) return errno;
    struct tracked *t = tracked(fd);
    if (t && announces) {
        /*
         * Replay announces the blocks that it needs, and those arrive side by side. For their neighbours it
         * would wait one group at a time, at the nodes behind the read-ahead of scans.
         */
        if (server_replays()) neighbours_disable();
        announce(t, blocks_of(t, offset, size > 0 ? (size_t) size : (size_t) RUN_MAX * BLOCK_SIZE));
    }
    return real.posix_fadvise(fd, offset, size, advice);
}

int posix_fadvise64(int fd, off64_t offset, off64_t size, int advice)
{
    return posix_fadvise(fd, offset, size, advice);
}

int unlink(const char *path)
{
    ready();
    if (postmaster_shares(path)) return 0;
    if (expect_removal(path) < 0) return -1;
    const char *rel = mappable(path);
    int late = rel ? late_drop(rel) : 0;
    if (late < 0) return -1;
    int result = real.unlink(path);
    if (late > 0 && result < 0 && errno == ENOENT) return 0;
    /* Remove the file first: without its map it would read as zeros. */
    if (rel && result == 0) remove_map(rel);
    else if (rel) removal_failed(rel);
    return result;
}
