/*
 * Reads, writes, adds and cuts off blocks of one file at random, in threads, while blocks are given up and
 * fetched again behind its back, and checks every page that it reads. Locks give the guarantees of
 * PostgreSQL: a block is written by one process at a time, and no other reads it from the file meanwhile;
 * each change is in the log before it is in the file.
 *
 * FILE MODEL SEED THREADS MILLISECONDS; MODEL is shared by all processes, and made by the test
 * (pagein-cache.test.ts).
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define BLOCK 8192
#define BLOCKS_MAX 4096
#define LOG_MAX 4000000
#define FIRST_LSN 0x2000000ull
#define TRUNCATION UINT32_MAX
#define RUN 8

struct entry {
    uint32_t block, version, written, unused;
};
struct model {
    uint64_t log_length;
    uint32_t length, ready;
    uint32_t versions[BLOCKS_MAX]; /* 0: all zeros */
    struct entry log[LOG_MAX];
    pthread_mutex_t end_lock, locks[BLOCKS_MAX];
};

static struct model *model;
static const char *file;
static int64_t until_ms;

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t) now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void need(int ok, const char *what)
{
    if (ok) return;
    fprintf(stderr, "%s: %s\n", what, strerror(errno));
    exit(1);
}

/* Returns the LSN of its end. */
static uint64_t log_change(uint32_t block, uint32_t version)
{
    uint64_t i = __atomic_fetch_add(&model->log_length, 1, __ATOMIC_SEQ_CST);
    if (i >= LOG_MAX) exit(3);
    model->log[i].block = block;
    model->log[i].version = version;
    __atomic_store_n(&model->log[i].written, 1, __ATOMIC_SEQ_CST);
    return FIRST_LSN + i + 1;
}

static void make_page(uint64_t *page, uint32_t block, uint32_t version, uint64_t lsn)
{
    uint32_t *head = (uint32_t *) page;
    head[0] = (uint32_t) (lsn >> 32);
    head[1] = (uint32_t) lsn;
    head[2] = 0;
    head[3] = 100u << 16; /* pd_upper: not a new page */
    head[4] = BLOCK;
    head[5] = 0;
    for (int i = 3; i < BLOCK / 8; i++) page[i] = ((uint64_t) (block + 1) << 32) | version;
}

static void check(const uint64_t *page, uint32_t block)
{
    uint32_t version = model->versions[block];
    uint64_t expected = version == 0 ? 0 : ((uint64_t) (block + 1) << 32) | version;
    for (int i = 3; i < BLOCK / 8; i++) {
        uint64_t found = page[i];
        if (found == expected) continue;
        fprintf(stderr, "block %u: version %u of block %d expected, word %d is version %u of block %d\n",
                block, version, version ? (int) block : -1, i, (uint32_t) found, (int) (found >> 32) - 1);
        exit(2);
    }
}

static void read_some(int fd, uint32_t first, uint32_t count)
{
    static _Thread_local uint64_t pages[RUN][BLOCK / 8];
    uint32_t locked = 0;
    while (locked < count && first + locked < BLOCKS_MAX) pthread_mutex_lock(&model->locks[first + locked++]);
    uint32_t there = first >= model->length           ? 0
                     : model->length - first < locked ? model->length - first
                                                      : locked;
    if (there == 1) need(pread(fd, pages[0], BLOCK, (off_t) first * BLOCK) == BLOCK, "pread");
    if (there > 1) {
        struct iovec iov[2] = {{pages[0], BLOCK}, {pages[1], (there - 1) * BLOCK}};
        need(preadv(fd, iov, 2, (off_t) first * BLOCK) == (ssize_t) there * BLOCK, "preadv");
    }
    for (uint32_t i = 0; i < there; i++) check(pages[i], first + i);
    while (locked > 0) pthread_mutex_unlock(&model->locks[first + --locked]);
}

static void write_one(int fd, uint32_t block, unsigned how)
{
    static _Thread_local uint64_t page[BLOCK / 8];
    pthread_mutex_lock(&model->locks[block]);
    if (block < model->length) {
        uint32_t version = ++model->versions[block];
        /* Some changes are not logged, as long as an index is in the making; some are, but leave the page's
         * LSN as it was. */
        uint64_t lsn = how % 16 == 0 ? 0 : log_change(block, version);
        make_page(page, block, version, lsn != 0 && how % 3 == 0 ? FIRST_LSN : lsn);
        struct iovec iov = {page, BLOCK};
        need((how % 2 ? pwrite(fd, page, BLOCK, (off_t) block * BLOCK)
                      : pwritev(fd, &iov, 1, (off_t) block * BLOCK)) == BLOCK,
             "write");
    }
    pthread_mutex_unlock(&model->locks[block]);
}

/* New blocks are zeros, and in no log. */
static void add(int fd, uint32_t count, unsigned how)
{
    static const char zeros[RUN * BLOCK];
    pthread_mutex_lock(&model->end_lock);
    uint32_t length = model->length;
    if (length + count <= BLOCKS_MAX) {
        off_t at = (off_t) length * BLOCK, size = (off_t) count * BLOCK;
        if (how % 2) need(posix_fallocate(fd, at, size) == 0, "posix_fallocate");
        else need(pwrite(fd, zeros, (size_t) size, at) == size, "pwrite at the end");
        for (uint32_t b = length; b < length + count; b++) pthread_mutex_lock(&model->locks[b]);
        model->length = length + count;
        for (uint32_t b = length; b < length + count; b++) pthread_mutex_unlock(&model->locks[b]);
    }
    pthread_mutex_unlock(&model->end_lock);
}

static void cut(int fd, uint32_t count)
{
    pthread_mutex_lock(&model->end_lock);
    uint32_t length = model->length, left = length > 4 * count ? length - count : length;
    for (uint32_t b = left; b < length; b++) pthread_mutex_lock(&model->locks[b]);
    if (left < length) {
        log_change(left, TRUNCATION);
        model->length = left;
        for (uint32_t b = left; b < length; b++) model->versions[b] = 0;
        need(ftruncate(fd, (off_t) left * BLOCK) == 0, "ftruncate");
    }
    for (uint32_t b = left; b < length; b++) pthread_mutex_unlock(&model->locks[b]);
    pthread_mutex_unlock(&model->end_lock);
}

static void *work(void *arg)
{
    unsigned seed = (unsigned) (uintptr_t) arg;
    int fd = -1;
    uintptr_t done = 0;
    for (; now_ms() < until_ms; done++) {
        if (fd < 0 || rand_r(&seed) % 2000 == 0) {
            if (fd >= 0) close(fd);
            need((fd = open(file, O_RDWR)) >= 0, "open");
        }
        unsigned what = (unsigned) rand_r(&seed) % 1000, how = (unsigned) rand_r(&seed);
        uint32_t length = __atomic_load_n(&model->length, __ATOMIC_RELAXED);
        /* Half of the time near the beginning, so that some blocks are wanted more often than others. */
        uint32_t block = (uint32_t) rand_r(&seed) % (how % 2 ? length : length / 8 + 1);
        if (what < 500) read_some(fd, block, 1);
        else if (what < 600) read_some(fd, block, 1 + how % RUN);
        else if (what < 980) write_one(fd, block, how / 2);
        else if (what < 990) posix_fadvise(fd, (off_t) block * BLOCK, RUN * BLOCK, POSIX_FADV_WILLNEED);
        else if (what < 997) add(fd, 1 + how % RUN, how / RUN);
        else cut(fd, 1 + how % 32);
    }
    return (void *) done;
}

int main(int argc, char **argv)
{
    pthread_t threads[16];
    unsigned seed = (unsigned) atoi(argv[3]), count = (unsigned) atoi(argv[4]);
    uintptr_t all = 0;
    if (argc != 6 || count > 16) return 1;
    file = argv[1];
    int fd = open(argv[2], O_RDWR);
    need(fd >= 0 && ftruncate(fd, sizeof *model) == 0, argv[2]);
    model = mmap(NULL, sizeof *model, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    need(model != MAP_FAILED, "mmap");
    if (seed == 0) { /* the first process makes the locks, and nothing else */
        pthread_mutexattr_t shared;
        pthread_mutexattr_init(&shared);
        pthread_mutexattr_setpshared(&shared, PTHREAD_PROCESS_SHARED);
        pthread_mutex_init(&model->end_lock, &shared);
        for (int i = 0; i < BLOCKS_MAX; i++) pthread_mutex_init(&model->locks[i], &shared);
        return 0;
    }
    until_ms = now_ms() + atoi(argv[5]);
    for (unsigned i = 0; i < count; i++)
        need(pthread_create(&threads[i], NULL, work, (void *) (uintptr_t) (seed * 100 + i)) == 0,
             "pthread_create");
    for (unsigned i = 0; i < count; i++) {
        void *done;
        pthread_join(threads[i], &done);
        all += (uintptr_t) done;
    }
    printf("%lu\n", (unsigned long) all);
    return 0;
}
