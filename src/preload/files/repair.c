#define _GNU_SOURCE
#include "repair.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#include "../agent/agent.h"
#include "../base/real.h"
#include "../base/server.h"
#include "stamped.h"

#define WHY_BYTES 300
#define WRITER_PAUSE_NS 200000

static bool refuse(char *why, const char *reason)
{
    snprintf(why, WHY_BYTES, "%s", reason);
    return false;
}

/* Fetches the page that the block would get if it had been evicted. */
static bool fetch_unchanged(const struct tracked *t, int lock_fd, uint32_t block, char *page,
                            int64_t deadline_ms, char *why)
{
    bool keep;
    agent_lock();
    const char *stored = agent_fetch(t->rel, block, 1, deadline_ms, &keep, why, WHY_BYTES);
    if (stored) memcpy(page, stored, BLOCK_SIZE);
    agent_unlock();
    return stored && (apply_fixups(lock_fd, (struct range){block, block + 1}, (uint8_t *) page) ||
                      refuse(why, "its map cannot be read"));
}

static bool fetch_changed(const struct tracked *t, uint32_t block, struct stamp stamp, char *page,
                          int64_t deadline_ms, char *why)
{
    memset(page, 0, BLOCK_SIZE);
    if (stamp_matches(stamp, NULL, block)) return true;
    /* Setting a bit gives a visibility map's page an LSN, so this one had none. */
    if ((stamp.state & STAMP_LOCAL) && strstr(basename(t->rel), "_vm")) return true;
    if (stamp.lsn == STAMP_NONE || (stamp.state & STAMP_LOCAL) || file_is_slru(t->rel) ||
        file_is_unlogged(t->rel))
        return refuse(why, "it has changes that are not in the WAL");
    struct moment now = wal_positions ? wal_positions->stored(stamp.lsn, deadline_ms) : (struct moment){0, 0};
    if (now.lsn == 0) return refuse(why, "storage does not have its last change");
    if (agent_fetch_at(t->rel, block, now.lsn, page, why, WHY_BYTES) < 0) return false;
    return !page_may_lack_cids((const uint8_t *) page, now.oldest_xid) ||
           refuse(why, "a transaction that has changed it may still be running");
}

static bool is_written_since(const struct tracked *t, uint32_t block, struct stamp before)
{
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
    return (before.state & STAMP_BUSY) || stamp_of(t, block).state != before.state;
}

/* Returns 0, -1 after a failure, or 1 if PostgreSQL has written the block meanwhile. */
static int repair(const struct tracked *t, int fd, int lock_fd, uint32_t block, struct stamp stamp,
                  char *page, int64_t deadline_ms)
{
    char why[WHY_BYTES] = "";
    bool has_page = state_of(t, block) == PRESENT ? fetch_unchanged(t, lock_fd, block, page, deadline_ms, why)
                                                  : fetch_changed(t, block, stamp, page, deadline_ms, why);
    if (!has_page) {
        if (is_written_since(t, block, stamp)) return 1;
        complain("%s: block %u is damaged, and cannot be repaired: %s", t->rel, block, why);
    } else if (write_repaired(t, fd, page, block, stamp) == 0)
        complain("%s: block %u was damaged, and has been repaired", t->rel, block);
    else if (errno == EAGAIN) return 1;
    else complain("%s: block %u is damaged, and cannot be overwritten: %s", t->rel, block, strerror(errno));
    agent_damaged(t->rel, block, has_page ? NULL : why);
    return has_page ? 0 : -1;
}

int read_verified(const struct tracked *t, int fd, int lock_fd, uint32_t block, char *page,
                  int64_t deadline_ms)
{
    bool has_stamp = t->has_stamps && block < t->nblocks;
    for (;;) {
        struct stamp stamp = has_stamp ? stamp_of(t, block) : (struct stamp){0, 0, 0};
        ssize_t n = real.pread(fd, page, BLOCK_SIZE, (off_t) block * BLOCK_SIZE);
        /* A block that the disk cannot read is damaged too. */
        if (n < 0 && (errno != EIO || !has_stamp)) return -1;
        if (n >= 0) memset(page + n, 0, BLOCK_SIZE - (size_t) n);
        if (n >= 0 && (!has_stamp || stamp_matches(stamp, page, block))) return 0;
        int outcome =
            is_written_since(t, block, stamp) ? 1 : repair(t, fd, lock_fd, block, stamp, page, deadline_ms);
        if (outcome == 0) return 0;
        if (outcome < 0) break;
        if (agent_now_ms() >= deadline_ms || server_is_orphan()) {
            complain("%s: block %u: another process has not finished writing it", t->rel, block);
            break;
        }
        nanosleep(&(struct timespec){0, WRITER_PAUSE_NS}, NULL);
    }
    errno = EIO;
    return -1;
}
