#define _GNU_SOURCE
#include "borrowed.h"

#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/mman.h>

#include "../../engine/pages/pool/reader/format.h"
#include "../agent/agent.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../base/trace.h"
#include "loan.h"
#include "stamped.h"

/* Databases that share a place only lose hits. */
#define COPY_PLACES 65521
/* Blocks that share a place are only kept sooner. */
#define MISS_PLACES (1u << 20)

/* MAPS/borrowed; NULL unless this compute borrows. */
static struct {
    uint64_t count, kept_max;
    bool is_checked;
} *report;
/* Shared by the server's processes. */
static struct {
    bool is_copy[COPY_PLACES], was_missed[MISS_PLACES];
} *shared;

bool borrowing_configure(void)
{
    char path[PATH_MAX];
    int fd = map_path(path, "borrowed") == 0 ? real.open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) return false;
    void *mapped = mmap(NULL, sizeof *report, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    real.close(fd);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (mapped != MAP_FAILED && shared != MAP_FAILED) report = mapped;
    else complain("no blocks will be borrowed: out of memory");
    return report != NULL;
}

bool borrowing_is_checked(void) { return report && report->is_checked; }

bool borrowing_keeps(void) { return __atomic_load_n(&report->count, __ATOMIC_RELAXED) < report->kept_max; }

bool may_borrow(const struct tracked *t)
{
    struct block_range file;
    if (!report || !t->has_stamps || !parse_main_fork(t->rel, &file)) return false;
    if (file.relation < FIRST_USER_OID) return false;
    return !__atomic_load_n(&shared->is_copy[file.database % COPY_PLACES], __ATOMIC_ACQUIRE);
}

bool is_first_miss(const struct tracked *t, uint32_t block)
{
    bool *place = &shared->was_missed[(pool_crc(t->rel, strlen(t->rel)) + block) % MISS_PLACES];
    return !__atomic_exchange_n(place, true, __ATOMIC_RELAXED);
}

void borrowing_exclude_database(uint32_t database)
{
    if (report) __atomic_store_n(&shared->is_copy[database % COPY_PLACES], true, __ATOMIC_SEQ_CST);
}

/* An evicted block keeps its stamp. The mapping cannot be asked, since the map may end before that. */
void refuse_evicted(const struct tracked *t, struct range r, bool *wanted)
{
    /* A changed block is evicted only after a sweep has settled it. */
    if (sweeps() == 0) return;
    char path[PATH_MAX];
    struct stamp stamps[RUN_MAX] = {0};
    uint32_t count = r.end - r.first;
    int fd = map_path(path, t->rel) == 0 ? real.open(path, O_RDONLY | O_CLOEXEC) : -1;
    bool is_read = fd >= 0 && real.pread(fd, stamps, count * sizeof *stamps, STAMP_AT(r.first)) >= 0;
    if (fd >= 0) real.close(fd);
    for (uint32_t i = 0; i < count; i++) wanted[i] &= is_read && stamps[i].lsn == STAMP_NONE;
}

uint32_t borrow(const struct tracked *t, struct range r, char *const *pages, bool *is_borrowed)
{
    bool wanted[RUN_MAX];
    uint32_t count = r.end - r.first;
    for (uint32_t i = 0; i < count; i++) wanted[i] = state_of(t, r.first + i) == REMOTE;
    refuse_evicted(t, r, wanted);
    memcpy(is_borrowed, wanted, count);
    agent_lock();
    uint32_t found = loans_read(t->rel, r, wanted, pages);
    if (memchr(wanted, true, count) && loans_refresh()) found += loans_read(t->rel, r, wanted, pages);
    agent_unlock();
    for (uint32_t i = 0; i < count; i++) is_borrowed[i] &= !wanted[i];
    return found;
}

uint32_t count_lent(const struct tracked *t, struct range r)
{
    bool is_lent[RUN_MAX];
    return may_borrow(t) ? borrow(t, r, NULL, is_lent) : 0;
}

bool borrowed_accept(const struct tracked *t, struct range r, char *const *pages, const bool *is_borrowed)
{
    char why[512];
    uint32_t count = 0;
    for (uint32_t i = 0; i < r.end - r.first; i++) {
        count += is_borrowed[i];
        if (!report->is_checked || !is_borrowed[i]) continue;
        if (agent_check_borrowed(t->rel, r.first + i, pages[i], why, sizeof why) == 0) continue;
        complain("%s: block %u: %s", t->rel, r.first + i, why);
        return false;
    }
    if (is_writable(report)) __atomic_add_fetch(&report->count, count, __ATOMIC_RELAXED);
    trace_borrowed(count);
    return true;
}
