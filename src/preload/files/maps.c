#define _GNU_SOURCE
#include "maps.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "small-maps.h"

_Static_assert(sizeof(off_t) == 8, "64-bit file offsets");
_Static_assert(SEGMENT_BLOCKS / PIECE_MARKS <= 32, "a bit for each piece");

#define FD_MAX 65536

static struct tracked *files[FD_MAX];

int create_map(const char *rel, struct expected file)
{
    char path[PATH_MAX];
    if (!sweeps_active()) return 0;
    int small = small_map_create(rel, file);
    if (small != 0 || !file_has_stamps(rel)) return small < 0 ? -1 : 0;
    return map_path(path, rel) < 0 ? -1 : make_sparse(path, STAMPED_MAP_BYTES);
}

void remove_map(const char *rel)
{
    char path[PATH_MAX];
    int saved = errno;
    if (map_path(path, rel) == 0 && real.unlink(path) < 0 && errno != ENOENT && errno != ENOTDIR &&
        errno != EISDIR && errno != EPERM)
        complain("%s: could not remove its map: %s", rel, strerror(errno));
    errno = saved;
}

/* ---- descriptors ---- */

struct tracked *tracked(int fd) { return (unsigned) fd < FD_MAX ? files[fd] : NULL; }

void forget(int fd)
{
    struct tracked *t = tracked(fd);
    if (!t) return;
    files[fd] = NULL;
    if (--t->refs > 0) return;
    int saved = errno;
    if (t->map) munmap((void *) t->map, t->has_stamps ? STAMPS_END : t->nblocks);
    free(t);
    errno = saved;
}

static int map_into(struct tracked *t, int map_fd)
{
    size_t size = t->has_stamps ? STAMPS_END : t->nblocks;
    uint8_t *map =
        mmap(NULL, size, t->has_stamps ? PROT_READ | PROT_WRITE : PROT_READ, MAP_SHARED, map_fd, 0);
    if (map == MAP_FAILED) return -1;
    /* Otherwise the kernel fills its cache with the holes around each page that is used. */
    if (t->has_stamps) madvise(map, size, MADV_RANDOM);
    t->stamps = t->has_stamps ? (struct stamp *) (map + STAMP_AT(0)) : NULL;
    __atomic_store_n(&t->map, map, __ATOMIC_RELEASE);
    return 0;
}

static int refuse_map(const char *rel)
{
    int saved = errno;
    /* PostgreSQL closes another file, and tries again. */
    if (saved == EMFILE || saved == ENFILE) return -1;
    complain("%s: could not use its map: %s", rel, strerror(saved));
    errno = EIO;
    return -1;
}

bool is_dropped(const struct tracked *t, int fd)
{
    struct stat st;
    return !expected_is_current(t->expected) && fstat(fd, &st) == 0 && st.st_nlink == 0;
}

/* Moves a small file's map to the disk, unless another process has, and notes which file it is. */
static int find_written_map(struct tracked *t, int fd)
{
    char path[PATH_MAX];
    struct stat st;
    if (small_map_write(t->expected) < 0) return errno == ENOSPC || errno == EDQUOT ? -1 : refuse_map(t->rel);
    struct expectation before = expectation_of(t->expected);
    bool is_there = map_path(path, t->rel) == 0 && fstatat(AT_FDCWD, path, &st, 0) == 0;
    bool is_usable = check_map(&before, is_there ? &st : NULL) == 0 && is_there;
    /* A map of this name would be a later file's. */
    if (!expected_is_current(t->expected)) {
        forget(fd);
        return 0;
    }
    if (!is_usable) return refuse_map(t->rel);
    t->map_dev = st.st_dev;
    t->map_ino = st.st_ino;
    t->is_small = false;
    return 0;
}

int map_marks(int fd)
{
    if (is_small(fd) && find_written_map(tracked(fd), fd) < 0) return -1;
    struct tracked *t = tracked(fd);
    if (!t || __atomic_load_n(&t->map, __ATOMIC_ACQUIRE)) return 0;
    int map_fd = open_map(t, O_RDWR), result = 0, saved = errno;
    /* A later file of its name may have a map with the same inode number. */
    if (is_dropped(t, fd)) forget(fd);
    else if (map_fd < 0 || map_into(t, map_fd) < 0) result = -1, saved = map_fd < 0 ? saved : errno;
    if (map_fd >= 0) real.close(map_fd);
    errno = saved;
    return result < 0 ? refuse_map(t->rel) : 0;
}

int track(int fd, const char *rel, int flags)
{
    char path[PATH_MAX];
    struct stat st;
    forget(fd); /* left over only if the descriptor was closed without our close() */
    if (map_path(path, rel) < 0) return -1;
    bool in_memory = has_small_map(expected_of(fd));
    struct expectation before = expectation_of(expected_of(fd));
    if (in_memory) st = (struct stat){.st_mode = S_IFREG, .st_size = STAMPED_MAP_BYTES};
    else if (fstatat(AT_FDCWD, path, &st, 0) < 0) {
        if (check_map(&before, NULL) < 0 || (errno != ENOENT && errno != ENOTDIR)) return refuse_map(rel);
        /* No map: a local file, unless file and map were both removed just now. */
        if (fstat(fd, &st) < 0 || st.st_nlink > 0) return 0;
        errno = ENOENT;
        return -1;
    }
    if (S_ISDIR(st.st_mode) && !before.file.entry) return 0;
    if (!in_memory && check_map(&before, &st) < 0) return refuse_map(rel);
    if (!S_ISREG(st.st_mode) || st.st_size == 0) return 0;
    if ((unsigned) fd >= FD_MAX) {
        errno = EMFILE;
        return -1;
    }
    struct tracked *t = malloc(sizeof *t + strlen(rel) + 1);
    if (!t) return -1;
    *t = (struct tracked){.has_stamps = st.st_size >= STAMPED_MAP_BYTES,
                          .nblocks = st.st_size < SEGMENT_BLOCKS ? (uint32_t) st.st_size : SEGMENT_BLOCKS,
                          .is_small = in_memory,
                          .refs = 1,
                          .writable = (flags & O_ACCMODE) == O_RDWR,
                          .map_dev = st.st_dev,
                          .map_ino = st.st_ino,
                          .expected = before.file};
    memcpy(t->rel, rel, strlen(rel) + 1);
    files[fd] = t;
    /* The prewarmer and the server's last process read marks at once. Their files have no entries. */
    if (before.file.entry || (map_marks(fd) == 0 && tracked(fd))) return 0;
    if (!tracked(fd)) errno = ENOENT; /* it was dropped just now */
    forget(fd);
    return -1;
}

int track_duplicate(int from, int to)
{
    struct tracked *t = tracked(from);
    forget(to);
    if (!t) return 0;
    if (to >= FD_MAX) {
        errno = EMFILE;
        return -1;
    }
    t->refs++;
    files[to] = t;
    return 0;
}

int open_map(const struct tracked *t, int flags)
{
    char path[PATH_MAX];
    struct stat st;
    if (map_path(path, t->rel) < 0) return -1;
    struct expectation before = expectation_of(t->expected);
    int fd = real.open(path, flags | O_CLOEXEC);
    /* Only the file's owner may ask for O_NOATIME. */
    if (fd < 0 && errno == EPERM) fd = real.open(path, (flags & ~O_NOATIME) | O_CLOEXEC);
    if (fd < 0) {
        check_map(&before, NULL);
        return -1;
    }
    if (fstat(fd, &st) == 0 && check_map(&before, &st) == 0) {
        if (st.st_dev == t->map_dev && st.st_ino == t->map_ino) return fd;
        errno = ENOENT;
    }
    int saved = errno;
    real.close(fd);
    errno = saved;
    return -1;
}

bool map_is_whole(const struct tracked *t, int map_fd)
{
    char path[PATH_MAX];
    struct stat st;
    struct expectation before = expectation_of(t->expected);
    if (!before.file.entry) return true;
    bool is_there = map_fd >= 0 ? fstat(map_fd, &st) == 0
                                : map_path(path, t->rel) == 0 && fstatat(AT_FDCWD, path, &st, 0) == 0;
    return check_map(&before, is_there ? &st : NULL) == 0;
}

int grow_map(const struct tracked *t)
{
    int fd = open_map(t, O_WRONLY);
    if (fd < 0) return -1;
    int result = real.pwrite(fd, "", 1, STAMPS_END) == 1 ? 0 : -1, saved = errno;
    real.close(fd);
    errno = saved;
    return result;
}

/* ---- marks ---- */

/*
 * Lets the kernel read a word, which fails where our own load would raise SIGBUS. No four marks have this
 * value, so the call never blocks.
 */
static bool is_readable(const uint8_t *word)
{
    return syscall(SYS_futex, word, FUTEX_WAIT_PRIVATE, UINT32_MAX, &(struct timespec){0}, NULL, 0) == 0 ||
           errno != EFAULT;
}

/* Reading a hole through a descriptor needs no free space. Returns -1 if the mark cannot be read. */
static int read_mark(const struct tracked *t, uint32_t block)
{
    uint8_t mark = REMOTE; /* if the file was dropped or lost, which taking the lock detects */
    int fd = open_map(t, O_RDONLY);
    if (fd < 0) return errno == ENOENT || files_are_lost() ? mark : -1;
    bool is_read = real.pread(fd, &mark, 1, block) == 1;
    real.close(fd);
    return is_read ? mark : -1;
}

/*
 * A map is sparse, and tmpfs allocates a page even to read a hole through a mapping. If it is full, that
 * raises SIGBUS.
 */
int first_state_of(const struct tracked *t, uint32_t block)
{
    int saved = errno, mark = -1;
    uint32_t piece = block / PIECE_MARKS;
    if (is_readable(t->map + piece * PIECE_MARKS))
        __atomic_fetch_or((uint32_t *) &t->backed, 1u << piece, __ATOMIC_RELAXED);
    else mark = read_mark(t, block);
    errno = saved;
    if (mark < 0) return __atomic_load_n(&t->map[block], __ATOMIC_ACQUIRE);
    __atomic_thread_fence(__ATOMIC_ACQUIRE);
    return mark;
}
