#define _GNU_SOURCE
#include "pool.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "../agent/agent.h"
#include "../base/real.h"
#include "../base/trace.h"
#include "remote.h"

_Static_assert(POOL_BLOCK == BLOCK_SIZE && POOL_RUN == RUN_MAX, "a run is read from the pool at once");

#define REGION_BLOCKS 512
#define RECORDS 8192
#define SPACES_MAX 8
#define DEPTH_SHIFT 56
/* The offsets in MAPS/pool. */
enum { HITS_AT = 0, PATH_AT = 8, CHECKED_AT = 8189, IN_USE_AT = 8190, SHORT_AT = 8191, RECORDS_AT = 8192 };
enum { KEEPS_HITS = 1 };
/* The count of hits in the file is at most this old while there are hits. */
#define REPORT_MS 20

/* A region's names, as a storage node sends them. Space 0 is the volume's own, 1 its parent's, and so on. */
struct packed_names {
    struct {
        uint64_t space, at;
    } spaces[SPACES_MAX];
    uint64_t since[REGION_BLOCKS]; /* with the number of the space in the top byte */
};

struct record {
    uint32_t crc;    /* of the rest */
    uint32_t source; /* 0: the file on this host; otherwise see remote.h */
    uint64_t pool_id;
    uint32_t sets, flags;
    uint32_t tablespace, database, relation, first_block;
    uint32_t region; /* within the file */
    char rel[84];
    struct packed_names names;
};
_Static_assert(sizeof(struct record) == 4352, "written by name-file.ts");

static int names_fd = -1;
static char is_checked;
/* Shared by the server's processes. A mapping of the file could raise SIGBUS on a full disk. */
static uint64_t *hits;
static int64_t report_at_ms;
static bool has_unreported;

static struct {
    int fd;
    uint64_t id;
} local = {-1, 0};

/* The last lookup's pages, and the flags that all of its records have. */
static char pages[RUN_MAX * BLOCK_SIZE] __attribute__((aligned(4096)));
static bool found[RUN_MAX];
static uint32_t flags;

bool pool_configure(const char *maps)
{
    char path[PATH_MAX];
    if (snprintf(path, sizeof path, "%s/pool", maps) >= (int) sizeof path) return false;
    void *shared = mmap(NULL, sizeof *hits, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) return false;
    hits = shared;
    names_fd = real.open(path, O_RDWR | O_CLOEXEC);
    if (names_fd >= 0 && real.pread(names_fd, &is_checked, 1, CHECKED_AT) != 1) is_checked = 0;
    return names_fd >= 0;
}

bool pool_is_checked(void) { return is_checked; }

/* The agent never clears such a byte. */
static bool is_set(char *known, off_t at)
{
    return *known || (real.pread(names_fd, known, 1, at) == 1 && *known);
}

bool pool_is_in_use(void)
{
    static char known;
    return is_set(&known, IN_USE_AT);
}

bool pool_disk_is_short(void)
{
    static char known;
    return is_set(&known, SHORT_AT);
}

__attribute__((destructor)) static void report_hits(void)
{
    if (!has_unreported) return;
    uint64_t total = __atomic_load_n(hits, __ATOMIC_RELAXED);
    has_unreported = real.pwrite(names_fd, &total, sizeof total, HITS_AT) < 0;
}

static void count_hits(uint32_t count)
{
    __atomic_add_fetch(hits, count, __ATOMIC_RELAXED);
    trace_blocks(TRACE_POOL, count);
    has_unreported = true;
    int64_t now_ms = agent_now_ms();
    if (now_ms < report_at_ms) return;
    report_at_ms = now_ms + REPORT_MS;
    report_hits();
}

/* With pread, a truncated file is no SIGBUS, and a new process has no page faults. */
static bool read_local(void *context, const struct pool_extent *extents, int count)
{
    (void) context;
    for (const struct pool_extent *e = extents; e < extents + count; e++)
        if (real.pread(local.fd, e->into, e->size, (off_t) e->offset) != (ssize_t) e->size) return false;
    return true;
}

/* The path may lead to a newer pool by now. No name is found in that one. */
static bool open_local(uint64_t id)
{
    char path[PATH_MAX] = "";
    if (local.id == id) return local.fd >= 0;
    if (local.fd >= 0) real.close(local.fd);
    bool has_path = real.pread(names_fd, path, sizeof path - 1, PATH_AT) > 0;
    local.fd = has_path ? real.open(path, O_RDONLY | O_CLOEXEC) : -1;
    local.id = local.fd >= 0 ? id : 0;
    return local.fd >= 0;
}

/* Like pool_read(), from the record's pool. */
static uint32_t read_pool(const struct record *record, const struct pool_name *names, uint32_t count,
                          char *into, bool *is_found)
{
    if (record->source != 0) return remote_read(record->source, names, count, into, is_found);
    struct pool_source source = {record->sets, read_local, NULL, NULL};
    return open_local(record->pool_id) ? pool_read(&source, names, count, into, is_found) : 0;
}

static bool read_record(const char *rel, uint32_t region, struct record *record)
{
    off_t at =
        RECORDS_AT + (off_t) ((pool_crc(rel, strlen(rel)) + region) % RECORDS) * (off_t) sizeof *record;
    return real.pread(names_fd, record, sizeof *record, at) == (ssize_t) sizeof *record &&
           record->region == region && strncmp(record->rel, rel, sizeof record->rel) == 0 &&
           record->crc == pool_crc(&record->source, sizeof *record - sizeof record->crc);
}

/* Sets `found` and `flags`, fills `into` unless it is NULL, and returns the number of hits. */
static uint32_t look_up(const char *rel, uint32_t first, uint32_t count, char *into)
{
    static struct record record;
    static struct pool_name names[RUN_MAX];
    uint32_t total = 0;
    int64_t begun = trace_clock();
    memset(found, 0, count * sizeof *found);
    flags = KEEPS_HITS;
    for (uint32_t done = 0, n; done < count; done += n) {
        uint32_t within = (first + done) % REGION_BLOCKS;
        n = count - done < REGION_BLOCKS - within ? count - done : REGION_BLOCKS - within;
        if (!read_record(rel, (first + done) / REGION_BLOCKS, &record)) continue;
        flags &= record.flags;
        for (uint32_t i = 0; i < n; i++) {
            uint64_t since = record.names.since[within + i];
            uint32_t depth = (uint32_t) (since >> DEPTH_SHIFT) % SPACES_MAX;
            struct pool_key key = {record.names.spaces[depth].space, record.tablespace, record.database,
                                   record.relation, record.first_block + within + i};
            names[i] =
                (struct pool_name){key, since & ((1ull << DEPTH_SHIFT) - 1), record.names.spaces[depth].at};
        }
        total += read_pool(&record, names, n, into ? into + (size_t) done * BLOCK_SIZE : NULL, found + done);
    }
    trace_spent(TRACE_POOL, begun);
    return total;
}

bool pool_has(const char *rel, uint32_t first, uint32_t count)
{
    if (names_fd < 0) return false;
    agent_lock();
    bool has = look_up(rel, first, count, NULL) == count;
    agent_unlock();
    return has;
}

/* Has the agent compare the hits with storage's pages. */
static bool are_hits_right(const char *rel, uint32_t first, uint32_t count, char *why, size_t why_size)
{
    for (uint32_t i = 0, end; i < count; i = end + 1) {
        for (end = i; end < count && found[end]; end++) continue;
        if (end > i &&
            agent_check(rel, first + i, end - i, pages + (size_t) i * BLOCK_SIZE, why, why_size) < 0)
            return false;
    }
    return true;
}

char *pool_fetch(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms, bool *keep, char *why,
                 size_t why_size)
{
    if (names_fd < 0) return agent_fetch(rel, first, count, deadline_ms, keep, why, why_size);
    struct range missing;
    for (bool may_name = true;; may_name = false) {
        uint32_t pooled = look_up(rel, first, count, pages);
        if (pooled > 0 && is_checked && !are_hits_right(rel, first, count, why, why_size)) return NULL;
        /* One request costs less than two, so hits between misses are fetched too. */
        missing = (struct range){0, count};
        while (missing.first < missing.end && found[missing.first]) missing.first++;
        while (missing.first < missing.end && found[missing.end - 1]) missing.end--;
        *keep = true;
        if (pooled == count) break;
        uint32_t from = first + missing.first, n = missing.end - missing.first;
        bool is_named = false;
        char *fetched = may_name
                            ? agent_fetch_or_name(rel, from, n, deadline_ms, keep, &is_named, why, why_size)
                            : agent_fetch(rel, from, n, deadline_ms, keep, why, why_size);
        if (is_named) continue;
        if (!fetched || n == count) return fetched;
        memcpy(pages + (size_t) missing.first * BLOCK_SIZE, fetched, (size_t) n * BLOCK_SIZE);
        break;
    }
    *keep = *keep && (flags & KEEPS_HITS);
    count_hits(count - (missing.end - missing.first));
    return pages;
}
