#define _GNU_SOURCE
#include "positions.h"

#include <sys/mman.h>
#include <time.h>

#include "../agent/agent.h"
#include "../base/server.h"
#include "../files/read-lsn.h"
#include "../files/stamped.h"
#include "walgate.h"

/* The record that is being replayed may itself be waiting for the damaged block. */
#define REPLAY_WAIT_MS 1000
#define PAUSE_NS 2000000

static struct {
    uint64_t replayed, replaying;
} *shared;

static uint64_t first_read_lsn;
static void (*real_redo[RM_LOGICALMSG + 1])(struct wal_reader *reader);

/* PostgreSQL has both LSNs, but behind a spinlock that a killed process may hold. */
static void redo_noted(struct wal_reader *reader)
{
    __atomic_store_n(&shared->replaying, reader->end, __ATOMIC_RELEASE);
    real_redo[reader->record->manager](reader);
    __atomic_store_n(&shared->replayed, reader->end, __ATOMIC_RELEASE);
}

uint64_t position_replayed(void) { return __atomic_load_n(&shared->replayed, __ATOMIC_ACQUIRE); }
uint64_t position_replaying(void) { return __atomic_load_n(&shared->replaying, __ATOMIC_ACQUIRE); }

/*
 * The insert position is the start of the next record, which may follow a page header that is not written
 * yet.
 */
uint64_t position_inserted(void)
{
    uint64_t next = server.GetXLogInsertRecPtr();
    if (next % walgate_segment_size() == LONG_HEADER_SIZE) return next - LONG_HEADER_SIZE;
    return next % WAL_PAGE_SIZE == SHORT_HEADER_SIZE ? next - SHORT_HEADER_SIZE : next;
}

static uint64_t present_stamp(void)
{
    /* The insert position is 0 until late in the start, which may write a page of commit times before that.
     */
    if (walgate_active()) return position_inserted() ?: STAMP_UNKNOWN;
    if (!server.RecoveryInProgress()) return STAMP_UNKNOWN; /* storage never gets its WAL */
    /* A standby begins with pages, and adopts hints, that are ahead of its replay. */
    uint64_t end = position_replaying();
    return end == 0 ? STAMP_UNKNOWN : end > first_read_lsn ? end : first_read_lsn;
}

/* Returns the position once it has reached `lsn`; 0 if it does not in time. */
static uint64_t wait_for(uint64_t (*position)(void), uint64_t lsn, int64_t deadline_ms)
{
    while (position() < lsn) {
        if (agent_now_ms() >= deadline_ms || server_is_orphan()) return 0;
        nanosleep(&(struct timespec){0, PAUSE_NS}, NULL);
    }
    return position();
}

static struct moment stored_moment(uint64_t stamp, int64_t deadline_ms)
{
    if (walgate_active()) {
        /* Not the stamp, which may be the part that is damaged. */
        uint64_t end = position_inserted();
        /* This leaves the flush to the WAL writer: an I/O worker is not meant to write WAL. */
        server.XLogSetAsyncXactLSN(end);
        uint64_t durable = wait_for(walgate_durable, end, deadline_ms);
        return (struct moment){durable, server.GetOldestActiveTransactionId(false, true)};
    }
    /* Storage never gets the WAL of a server that writes without a gate. */
    if (stamp == STAMP_UNKNOWN || !server.RecoveryInProgress()) return (struct moment){0, 0};
    return (struct moment){wait_for(position_replayed, stamp, agent_now_ms() + REPLAY_WAIT_MS), 0};
}

int positions_join(void)
{
    static const struct wal_positions positions = {present_stamp, stored_moment};
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) return -1;
    for (int manager = 0; manager <= RM_LOGICALMSG; manager++) {
        real_redo[manager] = server.RmgrTable[manager].redo;
        server.RmgrTable[manager].redo = redo_noted;
    }
    first_read_lsn = read_lsn();
    wal_positions = &positions;
    return 0;
}
