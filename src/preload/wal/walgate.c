#define _GNU_SOURCE
#include "walgate.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"

#define WAIT_US_MIN 200
#define WAIT_US_MAX 10000
#define NAME_SIZE 24 /* timeline, and twice eight digits for the segment */

/* Little-endian. The daemon keeps updating every field except `segment_size`. */
struct gate {
    uint64_t limit; /* nothing beyond this LSN may be written; 0: no limit */
    uint64_t segment_size;
    uint64_t rate;       /* WAL bytes per second for all bulk loads together; 0: no limit */
    uint64_t window;     /* bytes by which a bulk load may be ahead of `durable`; 0: no limit */
    uint64_t durable[2]; /* a write quorum has all records that end up to here */
    /* These change only while the checkpointer waits for the agent. */
    uint64_t wants_images, standbys_from, slots_from;
};

uint64_t wal_begin[WAL_FD_MAX];
uint32_t wal_timeline[WAL_FD_MAX];
static const volatile struct gate *gate;
/* A copy, which stays right if something empties the gate's file. */
static uint64_t segment_size;
static pid_t keeper;

int walgate_configure(const char *path, pid_t pid)
{
    keeper = pid;
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -1;
    void *mapped = mmap(NULL, sizeof *gate, PROT_READ, MAP_SHARED, fd, 0);
    real.close(fd);
    if (mapped == MAP_FAILED) return -1;
    gate = mapped;
    segment_size = gate->segment_size;
    return 0;
}

bool walgate_active(void) { return gate != NULL; }

uint64_t walgate_segment_size(void) { return segment_size; }

pid_t walgate_keeper(void) { return keeper; }

uint64_t walgate_rate(void) { return gate->rate; }

uint64_t walgate_window(void) { return gate->window; }

bool walgate_wants_images(void) { return gate->wants_images != 0; }

uint64_t walgate_standbys_from(void) { return gate->standbys_from; }

uint64_t walgate_slots_from(void) { return gate->slots_from; }

/*
 * The kernel may copy the daemon's write one byte at a time, and a mix of two LSNs can exceed both. So the
 * value is written twice.
 */
uint64_t walgate_durable(void)
{
    for (;; sched_yield()) {
        uint64_t first = __atomic_load_n(&gate->durable[0], __ATOMIC_ACQUIRE);
        if (first == __atomic_load_n(&gate->durable[1], __ATOMIC_ACQUIRE)) return first;
    }
}

bool walgate_is_durable(uint64_t lsn) { return lsn <= walgate_durable(); }

const char *walgate_segment_name(const char *path)
{
    static const char directory[] = "pg_wal/";
    const char *rel = gate ? below_data_dir(path) : NULL;
    if (!rel || strncmp(rel, directory, sizeof directory - 1) != 0) return NULL;
    const char *name = rel + sizeof directory - 1;
    return strlen(name) == NAME_SIZE && strspn(name, "0123456789ABCDEF") == NAME_SIZE ? name : NULL;
}

/* One of the three numbers in a segment's name. */
static uint64_t number_at(const char *name, int index)
{
    char digits[9] = {0};
    memcpy(digits, name + 8 * index, 8);
    return strtoul(digits, NULL, 16);
}

uint64_t walgate_segment_begin(const char *path)
{
    const char *name = walgate_segment_name(path);
    return name ? (number_at(name, 1) << 32) + number_at(name, 2) * segment_size + 1 : 0;
}

uint32_t walgate_segment_timeline(const char *path)
{
    const char *name = walgate_segment_name(path);
    return name ? (uint32_t) number_at(name, 0) : 0;
}

void walgate_opened(int fd, const char *path)
{
    uint64_t begin = fd < WAL_FD_MAX ? walgate_segment_begin(path) : 0;
    if (begin == 0) return;
    wal_begin[fd] = begin;
    wal_timeline[fd] = walgate_segment_timeline(path);
}

/*
 * A process that waits here may hold WALWriteLock, which blocks all other WAL writers. It does not block the
 * daemon, which receives flushed WAL. That reaches at least the start of the segment being written, and the
 * limit is more than a segment ahead.
 *
 * SIGQUIT and SIGKILL still end the process at once. So does the daemon's death, since the WAL would never be
 * received. If the postmaster is gone the write is allowed: after an exit nothing would stop the processes
 * that wait for the lock, and a commit that waits for the quorum ends its session without a reply.
 */
void walgate_wait(uint64_t end)
{
    long wait_us = WAIT_US_MIN;
    int saved = errno;
    for (;;) {
        uint64_t limit = gate->limit;
        if (limit == 0 || end <= limit) break;
        struct timespec pause = {0, wait_us * 1000};
        nanosleep(&pause, NULL);
        if (wait_us < WAIT_US_MAX) wait_us *= 2;
        else if (server_is_orphan()) break;
        else if (keeper > 0 && kill(keeper, 0) < 0 && errno == ESRCH) quick_exit(1);
    }
    errno = saved;
}
