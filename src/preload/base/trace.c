#define _GNU_SOURCE
#include "trace.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "layouts.h"
#include "paths.h"
#include "real.h"

#define SLOTS 32768
#define SLOTS_AT 4096
enum { KIND_READ = 1, KIND_COMMIT = 2, KIND_WRITE = 3 };

/* library-events.ts reads it. Times are nanoseconds of CLOCK_MONOTONIC. */
struct record {
    uint64_t number; /* from 1 on */
    int64_t begin, end;
    int64_t spent[TRACE_STAGES];
    union {
        uint64_t lsn;      /* of a commit */
        uint32_t borrowed; /* of a read */
    };
    uint32_t id; /* 0: it is not in the sample */
    uint32_t pid, first;
    uint16_t count, pooled, fetched;
    uint8_t kind;
    char rel[49];
    uint32_t number_again; /* the daemon may read a slot while it is written */
};
_Static_assert(sizeof(struct record) == 128, "read by library-events.ts");

static const uint64_t no_wishes;
/* The low half is the share of operations to trace, of 2^32 - 1. The high half asks for every read and write
 * as well.
 */
const volatile uint64_t *trace_wishes = &no_wishes;

/* Records are written with pwrite, because a store into a mapping could raise SIGBUS on a full disk. */
static int ring_fd = -1;
static struct {
    uint64_t records;
    uint32_t ids;
} *counts;
static uint64_t random_state;
static __thread struct record current;
static struct record commit;

static int64_t now(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t) t.tv_sec * 1000000000 + t.tv_nsec;
}

static void reseed(void) { random_state = 0; }

void trace_join(void)
{
    char path[PATH_MAX];
    if (map_path(path, "trace") < 0 || (ring_fd = real.open(path, O_RDWR | O_CLOEXEC)) < 0) return;
    void *wishes = mmap(NULL, sizeof *trace_wishes, PROT_READ, MAP_SHARED, ring_fd, 0);
    void *shared = mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (wishes == MAP_FAILED || shared == MAP_FAILED || pthread_atfork(NULL, NULL, reseed) != 0) return;
    counts = shared;
    trace_wishes = wishes;
}

/* Returns a new id if the next operation is in the sample, and otherwise 0. */
static uint32_t draw(void)
{
    uint32_t share = (uint32_t) *trace_wishes, id = 0;
    if (random_state == 0) random_state = (uint64_t) now() ^ (uint64_t) getpid() << 40;
    random_state = random_state * 6364136223846793005ull + 1442695040888963407ull;
    if (share == 0 || (uint32_t) (random_state >> 32) > share) return 0;
    while (id == 0) id = __atomic_add_fetch(&counts->ids, 1, __ATOMIC_RELAXED);
    return id;
}

/* A record that cannot be written leaves a gap in the numbers, which the daemon counts. */
static void report(struct record *record)
{
    int saved = errno;
    if (record->id != 0) {
        record->end = now();
        record->pid = (uint32_t) getpid();
    }
    record->number = __atomic_add_fetch(&counts->records, 1, __ATOMIC_RELAXED);
    record->number_again = (uint32_t) record->number;
    real.pwrite(ring_fd, record, sizeof *record,
                SLOTS_AT + (off_t) (record->number % SLOTS * sizeof *record));
    errno = saved;
}

void trace_read_begins(void)
{
    uint32_t id = draw();
    if (id != 0 || *trace_wishes >> 32 != 0)
        current = (struct record){.kind = KIND_READ, .id = id, .begin = id != 0 ? now() : 0};
}

static void report_blocks(struct record *record, const char *rel, off_t offset, ssize_t done)
{
    if (done <= 0 || strlen(rel) >= sizeof record->rel) return;
    uint64_t count = (uint64_t) (offset % BLOCK_SIZE + done + BLOCK_SIZE - 1) / BLOCK_SIZE;
    record->first = (uint32_t) (offset / BLOCK_SIZE);
    record->count = count < UINT16_MAX ? (uint16_t) count : UINT16_MAX;
    strcpy(record->rel, rel);
    report(record);
}

void trace_read_ends(const char *rel, off_t offset, ssize_t done)
{
    if (current.kind != 0) report_blocks(&current, rel, offset, done);
    current.kind = 0;
    current.id = 0;
}

void trace_write(const char *rel, off_t offset, ssize_t done)
{
    if (*trace_wishes >> 32 != 0) report_blocks(&(struct record){.kind = KIND_WRITE}, rel, offset, done);
}

uint32_t trace_read_id(void) { return current.id; }

int64_t trace_clock(void) { return current.id != 0 ? now() : 0; }

void trace_spent(enum trace_stage stage, int64_t since)
{
    if (since != 0) current.spent[stage] += now() - since;
}

void trace_blocks(enum trace_stage from, uint32_t count)
{
    *(from == TRACE_POOL ? &current.pooled : &current.fetched) += (uint16_t) count;
}

void trace_borrowed(uint32_t count) { current.borrowed += count; }

void trace_commit_begins(void)
{
    commit.id = trace_is_on() ? draw() : 0;
    if (commit.id == 0) return;
    commit.kind = KIND_COMMIT;
    commit.begin = now();
}

void trace_commit_ends(uint64_t lsn)
{
    commit.lsn = lsn;
    if (commit.id != 0 && lsn != 0) report(&commit);
    commit.id = 0;
}
