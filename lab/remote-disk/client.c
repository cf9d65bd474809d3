/*
 * Preloaded into an unmodified PostgreSQL: its data directory is on a remote disk (server.c). The local
 * files stand for the kernel's page cache on the database's host. So a write stays here until a sync; a
 * sync sends every 4 KiB page that was changed since, and waits until the disk has them; and a page that was
 * not read or written since the server's start comes over the network first. A page of a relation does so
 * at every read, unless AURORA_LAB_DISK_CACHE is set.
 *
 * One process at a time syncs a file: PostgreSQL holds WALWriteLock for the WAL, and leaves all else to its
 * checkpointer. So pages that are on their way need no lock. Files that are only read as text are not
 * followed, nor is a file system's metadata.
 */
#define _GNU_SOURCE
#include "protocol.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* PostgreSQL's files end at 1 GiB. */
#define PAGES ((size_t) 1 << 18)
#define FDS 65536
/* The most that is sent at a time. */
#define PIECE ((size_t) 1 << 17)

/* Bytes, not bits: processes set them without waiting for each other. In a file, so that all share them. */
struct state {
    unsigned char is_here[PAGES], is_changed[PAGES];
};

struct tracked {
    struct state *state;
    char *path;
    bool is_cached;
    bool syncs_writes; /* it was opened with O_DSYNC */
};

static struct tracked files[FDS];
static const char *data_dir, *maps_dir, *secret;
static const char *disk_host, *disk_port;

static struct {
    int (*open)(const char *, int, ...);
    int (*close)(int);
    ssize_t (*write)(int, const void *, size_t);
    ssize_t (*pwrite)(int, const void *, size_t, off_t);
    ssize_t (*pwritev)(int, const struct iovec *, int, off_t);
    ssize_t (*pread)(int, void *, size_t, off_t);
    ssize_t (*preadv)(int, const struct iovec *, int, off_t);
    int (*fsync)(int);
    int (*fdatasync)(int);
    int (*ftruncate)(int, off_t);
    int (*truncate)(const char *, off_t);
    int (*unlink)(const char *);
    int (*rename)(const char *, const char *);
} real;

static void die(const char *what)
{
    fprintf(stderr, "remote disk: %s: %s\n", what, strerror(errno));
    _exit(1);
}

static void bind_real(void)
{
    if (real.rename) return;
#define BIND(name) *(void **) &real.name = dlsym(RTLD_NEXT, #name)
    BIND(open), BIND(close), BIND(write), BIND(pwrite), BIND(pwritev), BIND(pread), BIND(preadv), BIND(fsync);
    BIND(fdatasync), BIND(ftruncate), BIND(truncate), BIND(unlink), BIND(rename);
#undef BIND
    disk_host = getenv("AURORA_LAB_DISK_HOST");
    disk_port = getenv("AURORA_LAB_DISK_PORT");
    data_dir = getenv("AURORA_LAB_DISK_DATA");
    maps_dir = getenv("AURORA_LAB_DISK_MAPS");
    secret = getenv(DISK_SECRET);
    if (!disk_port) return;
    errno = EINVAL;
    if (!disk_host || !data_dir || !maps_dir || !secret || strlen(secret) != DISK_SECRET_LENGTH)
        die("the environment");
}

/* ---- the link to the disk ---- */

/* One connection for each process: a child must not keep using its parent's. */
static int disk(void)
{
    static int fd = -1;
    static pid_t owner;
    if (fd >= 0 && owner == getpid()) return fd;
    if (fd >= 0) real.close(fd);
    struct addrinfo *address,
        numeric = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
    if (getaddrinfo(disk_host, disk_port, &numeric, &address) != 0) die("its address");
    int on = 1;
    fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, address->ai_addr, address->ai_addrlen) < 0) die("connect");
    freeaddrinfo(address);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (send(fd, secret, DISK_SECRET_LENGTH, MSG_NOSIGNAL) != DISK_SECRET_LENGTH) die("send");
    owner = getpid();
    return fd;
}

static void tell(enum disk_op op, const char *path, uint64_t offset, const void *bytes, uint64_t length)
{
    struct disk_header header = {op, (uint32_t) strlen(path), offset, length};
    struct iovec parts[] = {
        {&header, sizeof header}, {(void *) path, header.path_length}, {(void *) bytes, bytes ? length : 0}};
    struct msghdr message = {.msg_iov = parts, .msg_iovlen = 3};
    while (message.msg_iovlen > 0) {
        ssize_t sent = sendmsg(disk(), &message, MSG_NOSIGNAL);
        if (sent < 0 && errno != EINTR) die("send");
        for (size_t left = sent > 0 ? (size_t) sent : 0; message.msg_iovlen > 0;) {
            struct iovec *part = message.msg_iov;
            size_t taken = left < part->iov_len ? left : part->iov_len;
            part->iov_base = (char *) part->iov_base + taken;
            part->iov_len -= taken;
            left -= taken;
            if (part->iov_len > 0) break;
            message.msg_iov++, message.msg_iovlen--;
        }
    }
}

static void hear(char *into, size_t length)
{
    for (size_t at = 0; at < length;) {
        ssize_t got = recv(disk(), into + at, length - at, 0);
        if (got == 0) errno = ECONNRESET;
        if (got == 0 || (got < 0 && errno != EINTR)) die("recv");
        if (got > 0) at += (size_t) got;
    }
}

/* ---- files that are followed ---- */

/* The path within the data directory, which is the working directory of the postmaster and its children;
 * NULL: not followed. */
static const char *followed(const char *path)
{
    static const char *const directories[] = {"base/",         "global/",       "pg_wal/",      "pg_xact/",
                                              "pg_multixact/", "pg_commit_ts/", "pg_twophase/", NULL};
    if (!disk_port) return NULL;
    size_t length = strlen(data_dir);
    if (strncmp(path, data_dir, length) == 0 && path[length] == '/') path += length + 1;
    if (strncmp(path, "./", 2) == 0) path += 2;
    for (const char *const *directory = directories; *directory; directory++)
        if (strncmp(path, *directory, strlen(*directory)) == 0)
            return strstr(path, "archive_status") ? NULL : path;
    return NULL;
}

static void map_path(char *into, const char *path)
{
    if (snprintf(into, DISK_PATH_MAX, "%s/%s", maps_dir, path) >= DISK_PATH_MAX) die("a long path");
    for (char *at = into + strlen(maps_dir) + 1; *at; at++)
        if (*at == '/') *at = '!';
}

static void track(int fd, const char *path, int flags)
{
    struct stat found;
    if (fd >= FDS || fstat(fd, &found) < 0 || !S_ISREG(found.st_mode)) return;
    char map[DISK_PATH_MAX];
    map_path(map, path);
    int map_fd = real.open(map, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (map_fd < 0 || real.ftruncate(map_fd, sizeof(struct state)) < 0) die(map);
    struct state *state = mmap(NULL, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, map_fd, 0);
    if (state == MAP_FAILED) die("mmap");
    real.close(map_fd);
    bool is_relation = strncmp(path, "base/", 5) == 0 || strncmp(path, "global/", 7) == 0;
    bool is_cached = !(flags & O_DIRECT) && (!is_relation || getenv("AURORA_LAB_DISK_CACHE"));
    files[fd] = (struct tracked){state, strdup(path), is_cached, (flags & O_DSYNC) != 0};
}

static struct tracked *tracked(int fd) { return fd >= 0 && fd < FDS && files[fd].state ? &files[fd] : NULL; }

static int sync_file(int fd);

static void written(int fd, off_t offset, ssize_t length)
{
    struct tracked *file = tracked(fd);
    if (!file || length <= 0) return;
    size_t first = (size_t) offset / DISK_PAGE, last = (size_t) (offset + length - 1) / DISK_PAGE;
    if (last >= PAGES) die("a file of more than 1 GiB");
    memset(file->state->is_here + first, 1, last - first + 1);
    memset(file->state->is_changed + first, 1, last - first + 1);
    if (file->syncs_writes && sync_file(fd) < 0) die("fstat");
}

/* Fetches the pages that are not cached. The bytes are those of the local file, which stands for the page
 * cache. */
static void wanted(int fd, off_t offset, size_t length)
{
    struct tracked *file = tracked(fd);
    if (!file || length == 0) return;
    size_t end = ((size_t) offset + length - 1) / DISK_PAGE + 1;
    for (size_t page = (size_t) offset / DISK_PAGE; page < end && page < PAGES; page++) {
        size_t first = page;
        while (page < end && page < PAGES && !(file->is_cached && file->state->is_here[page]))
            file->state->is_here[page++] = 1;
        if (page == first) continue;
        static char bytes[PIECE];
        for (size_t at = first * DISK_PAGE; at < page * DISK_PAGE; at += PIECE) {
            size_t piece = page * DISK_PAGE - at < PIECE ? page * DISK_PAGE - at : PIECE;
            tell(DISK_READ, file->path, at, NULL, piece);
            hear(bytes, piece);
        }
    }
}

static int sync_file(int fd)
{
    struct tracked *file = tracked(fd);
    struct stat found;
    if (!file) return 0; /* a directory, or a file that is not followed: its disk is not what is measured */
    if (fstat(fd, &found) < 0) return -1;
    unsigned char *changed = file->state->is_changed;
    size_t end = ((size_t) found.st_size + DISK_PAGE - 1) / DISK_PAGE;
    static char bytes[PIECE];
    for (unsigned char *at = changed; (at = memchr(at, 1, end - (size_t) (at - changed)));) {
        size_t first = (size_t) (at - changed), count = 0;
        while (first + count < end && at[count] && count < PIECE / DISK_PAGE) at[count++] = 0;
        /* Only now: a write from here on marks the page again. */
        __atomic_thread_fence(__ATOMIC_SEQ_CST);
        ssize_t length = real.pread(fd, bytes, count * DISK_PAGE, (off_t) (first * DISK_PAGE));
        if (length < 0) die("pread");
        tell(DISK_WRITE, file->path, first * DISK_PAGE, bytes, (uint64_t) length);
        at += count;
    }
    char done;
    tell(DISK_SYNC, file->path, 0, NULL, 0);
    hear(&done, 1);
    return 0;
}

static void cut(const char *path, struct state *state, off_t length)
{
    size_t first = ((size_t) length + DISK_PAGE - 1) / DISK_PAGE;
    if (state && first < PAGES) memset(state->is_changed + first, 0, PAGES - first);
    tell(DISK_TRUNCATE, path, (uint64_t) length, NULL, 0);
}

/* ---- intercepted calls ---- */

int open(const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & (O_CREAT | __O_TMPFILE) ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    bind_real();
    const char *within = followed(path);
    /* These flags concern the remote disk. The local file stands for a cache. */
    int fd = real.open(path, within ? flags & ~(O_SYNC | O_DIRECT) : flags, mode);
    if (fd < 0 || !within) return fd;
    track(fd, within, flags);
    if (flags & O_TRUNC && tracked(fd)) cut(within, files[fd].state, 0);
    return fd;
}

int close(int fd)
{
    bind_real();
    struct tracked *file = tracked(fd);
    if (file) {
        munmap(file->state, sizeof *file->state);
        free(file->path);
        *file = (struct tracked){0};
    }
    return real.close(fd);
}

ssize_t write(int fd, const void *bytes, size_t length)
{
    bind_real();
    ssize_t done = real.write(fd, bytes, length);
    if (done > 0 && tracked(fd)) written(fd, lseek(fd, 0, SEEK_CUR) - done, done);
    return done;
}

ssize_t pwrite(int fd, const void *bytes, size_t length, off_t offset)
{
    bind_real();
    ssize_t done = real.pwrite(fd, bytes, length, offset);
    written(fd, offset, done);
    return done;
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    bind_real();
    ssize_t done = real.pwritev(fd, parts, count, offset);
    written(fd, offset, done);
    return done;
}

ssize_t pread(int fd, void *into, size_t length, off_t offset)
{
    bind_real();
    wanted(fd, offset, length);
    return real.pread(fd, into, length, offset);
}

ssize_t preadv(int fd, const struct iovec *parts, int count, off_t offset)
{
    bind_real();
    size_t length = 0;
    for (int i = 0; i < count; i++) length += parts[i].iov_len;
    wanted(fd, offset, length);
    return real.preadv(fd, parts, count, offset);
}

int fsync(int fd)
{
    bind_real();
    return disk_port ? sync_file(fd) : real.fsync(fd);
}

int fdatasync(int fd)
{
    bind_real();
    return disk_port ? sync_file(fd) : real.fdatasync(fd);
}

int ftruncate(int fd, off_t length)
{
    bind_real();
    int result = real.ftruncate(fd, length);
    if (result == 0 && tracked(fd)) cut(files[fd].path, files[fd].state, length);
    return result;
}

int truncate(const char *path, off_t length)
{
    bind_real();
    int result = real.truncate(path, length);
    const char *within = result == 0 ? followed(path) : NULL;
    if (within) cut(within, NULL, length); /* pages beyond the end are not sent */
    return result;
}

int unlink(const char *path)
{
    bind_real();
    int result = real.unlink(path);
    const char *within = result == 0 ? followed(path) : NULL;
    if (!within) return result;
    char map[DISK_PATH_MAX];
    map_path(map, within);
    real.unlink(map);
    tell(DISK_UNLINK, within, 0, NULL, 0);
    return result;
}

int rename(const char *from, const char *to)
{
    bind_real();
    int result = real.rename(from, to);
    const char *old = result == 0 ? followed(from) : NULL, *now = result == 0 ? followed(to) : NULL;
    if (!old || !now) return result;
    char old_map[DISK_PATH_MAX], now_map[DISK_PATH_MAX];
    map_path(old_map, old), map_path(now_map, now);
    if (real.rename(old_map, now_map) < 0 && errno == ENOENT) real.unlink(now_map);
    tell(DISK_RENAME, old, 0, now, strlen(now));
    return result;
}
