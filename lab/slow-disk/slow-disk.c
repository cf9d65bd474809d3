/*
 * Preloaded into storage nodes: delays the reads of their page stores (*.sst and *.blob) like a slow disk.
 *
 * A real disk is asked only for what the kernel has not cached. This library models a cache that is much
 * smaller than the store: it holds the 8 MiB that were last read from the disk. A read of anything else
 * sleeps first. Any number of reads can sleep at once, as on a network disk. Writes and read-ahead fill no
 * cache.
 *
 * SLOW_DISK_CONTROL names a file of 64-bit words, which is mapped shared: see slow-disk.ts.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { DELAY_US, IS_HELD, READS, MAIN_READS, IN_FLIGHT, WORDS };
enum { PAGE_BYTES = 4096, CACHED_PAGES = 2048, SLOT_BITS = 20, HELD_CHECK_US = 1000 };

static _Atomic int64_t *control;
/* By a hash of file and page: the value of `loaded` when that page was read from the disk. */
static _Atomic uint32_t loaded_at[1 << SLOT_BITS];
static _Atomic uint32_t loaded = CACHED_PAGES;

__attribute__((constructor)) static void map_control(void)
{
    const char *name = getenv("SLOW_DISK_CONTROL");
    int fd = name ? open(name, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) return; /* PostgreSQL inherits the library, and runs under another account */
    void *words = mmap(NULL, WORDS * sizeof(int64_t), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    if (words != MAP_FAILED) control = words;
}

static bool is_of_store(int fd)
{
    char link[32], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return false;
    path[length] = '\0';
    const char *ending = strrchr(path, '.');
    return ending && (strcmp(ending, ".sst") == 0 || strcmp(ending, ".blob") == 0);
}

static _Atomic uint32_t *slot_of(ino_t file, off_t page)
{
    return &loaded_at[((((uint64_t) file << 24) + (uint64_t) page) * 0x9e3779b97f4a7c15) >> (64 - SLOT_BITS)];
}

static void sleep_us(int64_t us)
{
    struct timespec left = {us / 1000000, us % 1000000 * 1000};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) continue;
}

static void wait_for_disk(int fd, size_t count, off_t offset)
{
    int64_t delay_us = control ? control[DELAY_US] : 0;
    struct stat about;
    if (delay_us <= 0 || count == 0 || fstat(fd, &about) != 0 || about.st_size == 0) return; /* as in /proc */
    ino_t file = about.st_ino;
    off_t first = offset / PAGE_BYTES, last = (offset + (off_t) count - 1) / PAGE_BYTES;
    bool is_cached = true;
    for (off_t page = first; page <= last; page++) {
        uint32_t at = *slot_of(file, page);
        if (loaded - at >= CACHED_PAGES) is_cached = false;
    }
    if (is_cached || !is_of_store(fd)) return;
    bool is_main = syscall(SYS_gettid) == getpid();
    control[READS]++;
    if (is_main) control[MAIN_READS]++;
    control[IN_FLIGHT]++;
    sleep_us(delay_us);
    while (!is_main && control[IS_HELD]) sleep_us(HELD_CHECK_US);
    control[IN_FLIGHT]--;
    for (off_t page = first; page <= last; page++) *slot_of(file, page) = ++loaded;
}

ssize_t pread(int fd, void *buffer, size_t count, off_t offset)
{
    static _Atomic(ssize_t (*)(int, void *, size_t, off_t)) real;
    if (!real) real = dlsym(RTLD_NEXT, "pread");
    wait_for_disk(fd, count, offset);
    return real(fd, buffer, count, offset);
}

ssize_t pread64(int fd, void *buffer, size_t count, off64_t offset)
{
    return pread(fd, buffer, count, offset);
}
