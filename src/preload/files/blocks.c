#define _GNU_SOURCE
#include "blocks.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../base/trace.h"
#include "../cache/marks.h"
#include "../pool/pool.h"
#include "borrowed.h"
#include "hints.h"
#include "neighbours.h"
#include "repair.h"
#include "stamped.h"
#include "templates.h"

static int io_error(void)
{
    errno = EIO;
    return -1;
}

struct range blocks_of(const struct tracked *t, off_t offset, size_t size)
{
    if (offset < 0 || size == 0 || offset / BLOCK_SIZE >= t->nblocks) return (struct range){0, 0};
    uint64_t end = ((uint64_t) offset + size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    return (struct range){(uint32_t) (offset / BLOCK_SIZE), end < t->nblocks ? (uint32_t) end : t->nblocks};
}

struct range remote_run(const struct tracked *t, struct range r)
{
    while (r.first < r.end && state_of(t, r.first) != REMOTE) r.first++;
    uint32_t end = r.first;
    while (end < r.end && end - r.first < RUN_MAX && state_of(t, end) == REMOTE) end++;
    return (struct range){r.first, end};
}

size_t total_size(const struct iovec *iov, int count)
{
    size_t size = 0;
    for (int i = 0; i < count; i++) size += iov[i].iov_len;
    return size;
}

int examine(const struct tracked *t, int fd, struct stat *st)
{
    struct expectation before = expectation_of(t->expected);
    return fstat(fd, st) < 0 ? -1 : check_length(&before, st->st_size);
}

/* How many blocks of the mapped part the file has now. If that is unknown, no block counts as a new one. */
static uint32_t length_of(const struct tracked *t, int fd)
{
    struct stat st;
    if (examine(t, fd, &st) < 0) return t->nblocks;
    uint64_t blocks = ((uint64_t) st.st_size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    return blocks < t->nblocks ? (uint32_t) blocks : t->nblocks;
}

/* ---- the lock ---- */

enum { LOCK_DROPPED = -2 };

/*
 * Locks the map bytes of `r`, which is not empty. Returns the descriptor that holds the lock, LOCK_DROPPED
 * when PostgreSQL has dropped the file, or -1.
 */
static int lock_blocks(const struct tracked *t, int fd, struct range r)
{
    if (files_are_lost()) return io_error();
    /* Otherwise every read of fixups after a mark writes the inode. */
    int lock_fd = open_map(t, O_RDWR | O_NOATIME);
    if (lock_fd < 0) {
        int err = errno;
        if (is_dropped(t, fd)) return LOCK_DROPPED;
        complain("%s: could not lock its map: %s", t->rel, strerror(err));
        return io_error();
    }
    struct flock lock = {
        .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = r.first, .l_len = r.end - r.first};
    while (fcntl(lock_fd, F_OFD_SETLKW, &lock) < 0) {
        if (errno == EINTR) continue;
        complain("%s: could not lock its map: %s", t->rel, strerror(errno));
        real.close(lock_fd);
        return io_error();
    }
    return lock_fd;
}

/* Adds `r` to the blocks that `lock_fd` holds, unless another process has any of them. */
static bool try_lock_more(int lock_fd, struct range r)
{
    struct flock lock = {
        .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = r.first, .l_len = r.end - r.first};
    return fcntl(lock_fd, F_OFD_SETLK, &lock) == 0;
}

/* Gives up all blocks but those of `r`. If that fails, the others are merely held for longer. */
static void unlock_around(int lock_fd, struct range r)
{
    struct flock before = {.l_type = F_UNLCK, .l_whence = SEEK_SET, .l_len = r.first};
    struct flock after = {.l_type = F_UNLCK, .l_whence = SEEK_SET, .l_start = r.end};
    if (r.first > 0) fcntl(lock_fd, F_OFD_SETLK, &before);
    fcntl(lock_fd, F_OFD_SETLK, &after);
}

/* Returns `result` and preserves errno. */
static ssize_t unlock(int lock_fd, ssize_t result)
{
    int saved = errno;
    real.close(lock_fd);
    errno = saved;
    return result;
}

/*
 * Writes through the descriptor and not the mapping, so that a full disk is an error instead of a SIGBUS. The
 * caller holds the lock.
 */
static int mark(const struct tracked *t, int lock_fd, struct range r, int state)
{
    char marks[MARKS_AHEAD];
    if (r.first >= r.end) return 0;
    __atomic_thread_fence(
        __ATOMIC_RELEASE); /* marks are read without the lock, and must not be seen before their pages */
    memset(marks, state, r.end - r.first < sizeof marks ? r.end - r.first : sizeof marks);
    for (uint32_t b = r.first; b < r.end; b += sizeof marks) {
        size_t n = r.end - b < sizeof marks ? r.end - b : sizeof marks;
        if (write_fully(lock_fd, marks, n, b) == 0) continue;
        int err = errno;
        complain("%s: could not mark blocks %u..%u: %s", t->rel, r.first, r.end - 1, strerror(err));
        errno = err == ENOSPC ? ENOSPC : EIO;
        return -1;
    }
    return 0;
}

/* ---- filling ---- */

/*
 * Fetches one run of REMOTE blocks. The caller holds agent_lock() and the lock on the blocks. On failure logs
 * a line, and returns NULL with errno.
 */
static const char *fetch(const struct tracked *t, int lock_fd, struct range run, int64_t deadline_ms,
                         bool *keep)
{
    char why[512];
    char *pages = pool_fetch(t->rel, run.first, run.end - run.first, deadline_ms, keep, why, sizeof why);
    if (pages && apply_fixups(lock_fd, run, (uint8_t *) pages)) return pages;
    if (pages) snprintf(why, sizeof why, "could not read the fixups in their map: %s", strerror(errno));
    int err = !pages && errno == HISTORY_GONE ? HISTORY_GONE : EIO;
    complain("%s: blocks %u..%u: %s", t->rel, run.first, run.end - 1, why);
    errno = err;
    return NULL;
}

/*
 * Writes absent pages to the file. The caller holds their lock. On failure logs a line, and returns -1 with
 * errno.
 */
static int put(const struct tracked *t, int fd, int lock_fd, const char *pages, struct range run)
{
    if (write_fetched(t, fd, pages, run) == 0) return mark(t, lock_fd, run, PRESENT);
    int err = errno == ENOSPC || errno == EDQUOT ? ENOSPC : EIO;
    complain("%s: blocks %u..%u: could not write them: %s", t->rel, run.first, run.end - 1, strerror(errno));
    errno = err;
    return -1;
}

/*
 * Makes every existing block of `r` PRESENT. The caller holds the lock. On ENOSPC PostgreSQL fails the
 * statement with "disk full".
 */
static int fill(const struct tracked *t, int fd, int lock_fd, struct range r, int64_t deadline_ms)
{
    if (all_present(t, r)) return 0;
    uint32_t length = length_of(t, fd);
    if (r.end > length) r.end = length;
    for (struct range run = remote_run(t, r); run.first < run.end; run = remote_run(t, r)) {
        bool keep;
        agent_lock();
        const char *pages = template_pages(t, run);
        if (!pages) pages = fetch(t, lock_fd, run, deadline_ms, &keep);
        int result = pages ? put(t, fd, lock_fd, pages, run) : -1, err = errno;
        agent_unlock();
        errno = err;
        if (result < 0) return -1;
        r.first = run.end;
    }
    return 0;
}

/* ---- reading ---- */

/* A reader's request: `size` bytes from `offset` on, into `iov`. */
struct read_request {
    const struct iovec *iov;
    off_t offset;
    size_t size;
    /* Fetched blocks go only to the reader. */
    bool keeps_none;
};

/* Copies the reader's part of the blocks `run` from `pages`, which start at the first of them. */
static void deliver(const struct read_request *read_request, struct range run, const char *pages)
{
    off_t first = (off_t) run.first * BLOCK_SIZE, end = (off_t) run.end * BLOCK_SIZE,
          wish_end = read_request->offset + (off_t) read_request->size;
    off_t from = first > read_request->offset ? first : read_request->offset,
          to = end < wish_end ? end : wish_end;
    const struct iovec *part = read_request->iov;
    for (off_t part_at = read_request->offset; part_at < to; part_at += (off_t) part++->iov_len) {
        off_t part_end = part_at + (off_t) part->iov_len;
        off_t a = part_at > from ? part_at : from, b = part_end < to ? part_end : to;
        if (a < b) memcpy((char *) part->iov_base + (a - part_at), pages + (a - first), (size_t) (b - a));
    }
}

/* Like deliver(), from the file. The caller holds the lock on the blocks. */
static int deliver_present(const struct tracked *t, int fd, int lock_fd,
                           const struct read_request *read_request, struct range run, int64_t deadline_ms)
{
    char page[BLOCK_SIZE] IO_ALIGNED;
    for (uint32_t b = run.first; b < run.end; b++) {
        if (read_verified(t, fd, lock_fd, b, page, deadline_ms) < 0) return -1;
        deliver(read_request, (struct range){b, b + 1}, page);
    }
    return 0;
}

/*
 * Keeps fetched pages that no reader needs in the file. If that fails, they stay REMOTE and will be fetched
 * again. The caller holds their lock.
 */
static bool keep_pages(const struct tracked *t, int fd, int lock_fd, const char *pages, struct range run)
{
    if (write_fetched(t, fd, pages, run) == 0) return mark(t, lock_fd, run, PRESENT) == 0;
    if (errno != ENOSPC && errno != EDQUOT)
        complain("%s: blocks %u..%u: could not keep them: %s", t->rel, run.first, run.end - 1,
                 strerror(errno));
    return false;
}

/*
 * Blocks that are not worth caching go only to the reader and stay REMOTE, which is safe because no process
 * has changed them in the file. When the disk is full, all blocks are treated that way.
 */
static int read_run(const struct tracked *t, int fd, int lock_fd, const struct read_request *read_request,
                    struct range run, int64_t deadline_ms)
{
    agent_lock();
    /* A scan of a copy leaves nothing on the disk while the template has its pages. */
    const char *copied = template_pages(t, run);
    bool keep = run.end - run.first < SCAN_BLOCKS && sweeps() == 0;
    const char *pages = copied ? copied : fetch(t, lock_fd, run, deadline_ms, &keep);
    int result = pages ? 0 : -1, err = errno;
    if (pages) deliver(read_request, run, pages);
    if (pages && keep && !read_request->keeps_none) keep_pages(t, fd, lock_fd, pages, run);
    else if (pages && !copied && (read_request->keeps_none || pool_is_in_use() || hints_are_always_dropped()))
        hints_note(t, run, pages);
    agent_unlock();
    errno = err;
    return result;
}

/*
 * Reads one REMOTE block, which the caller has locked, and keeps it and its absent neighbours. Returns false
 * if the block must be fetched alone, so that no reader fails because of a block that it does not want.
 */
static bool read_with_neighbours(const struct tracked *t, int fd, int lock_fd,
                                 const struct read_request *read_request, uint32_t block, struct range group,
                                 int64_t deadline_ms)
{
    if (group.first == group.end || pool_has(t->rel, block, 1) ||
        template_has(t, (struct range){block, block + 1}) || !try_lock_more(lock_fd, group))
        return false;
    struct range r = neighbours_in(t, block, group);
    if (r.first == r.end) return false;
    agent_lock();
    char *pages = agent_fetch_group(t->rel, r.first, r.end - r.first, deadline_ms);
    bool is_read = pages && apply_fixups(lock_fd, r, (uint8_t *) pages);
    if (is_read) deliver(read_request, r, pages);
    /* PRESENT blocks among them are left alone: they are read without the lock. */
    for (struct range run = remote_run(t, r); is_read && run.first < run.end;
         run = remote_run(t, (struct range){run.end, r.end}))
        if (!keep_pages(t, fd, lock_fd, pages + (size_t) (run.first - r.first) * BLOCK_SIZE, run)) break;
    agent_unlock();
    return is_read;
}

/* Reads blocks in all states. The caller holds the lock on them. */
static ssize_t read_mixed(const struct tracked *t, int fd, int lock_fd, struct read_request read_request,
                          int64_t deadline_ms)
{
    struct stat st;
    if (examine(t, fd, &st) < 0) return -1;
    if (read_request.offset >= st.st_size) return 0;
    if (read_request.size > (size_t) (st.st_size - read_request.offset))
        read_request.size = (size_t) (st.st_size - read_request.offset);
    struct range r = blocks_of(t, read_request.offset, read_request.size);
    bool is_one_block = read_request.size == BLOCK_SIZE && read_request.offset % BLOCK_SIZE == 0;
    if (is_one_block && !read_request.keeps_none && !all_present(t, r)) {
        struct range group = group_of(t, r.first, blocks_of(t, 0, (size_t) st.st_size).end);
        if (read_with_neighbours(t, fd, lock_fd, &read_request, r.first, group, deadline_ms))
            return BLOCK_SIZE;
        /* The block alone may take a minute, and a wait for the lock cannot be cancelled. */
        if (group.first < group.end) unlock_around(lock_fd, r);
    }
    for (struct range run = remote_run(t, r); run.first < run.end; run = remote_run(t, r)) {
        if (deliver_present(t, fd, lock_fd, &read_request, (struct range){r.first, run.first}, deadline_ms) <
                0 ||
            read_run(t, fd, lock_fd, &read_request, run, deadline_ms) < 0)
            return -1;
        r.first = run.end;
    }
    /* Past the mapped part, everything is in the file. */
    r.end = (uint32_t) (((size_t) read_request.offset + read_request.size + BLOCK_SIZE - 1) / BLOCK_SIZE);
    return deliver_present(t, fd, lock_fd, &read_request, r, deadline_ms) < 0 ? -1
                                                                              : (ssize_t) read_request.size;
}

static ssize_t lock_and_read(const struct tracked *t, int fd, const struct iovec *iov, int count,
                             off_t offset, bool keeps_none)
{
    struct read_request read_request = {iov, offset, total_size(iov, count), keeps_none};
    struct range r = blocks_of(t, offset, read_request.size);
    int64_t deadline_ms = agent_deadline();
    int64_t since = trace_clock();
    int lock_fd = r.first < r.end ? lock_blocks(t, fd, r) : LOCK_DROPPED;
    trace_spent(TRACE_LOCK, since);
    if (lock_fd == LOCK_DROPPED) return real.preadv(fd, iov, count, offset);
    if (lock_fd < 0) return -1;
    ssize_t n = read_mixed(t, fd, lock_fd, read_request, deadline_ms);
    return unlock(lock_fd, n < 0 || map_is_whole(t, lock_fd) ? n : -1);
}

ssize_t read_locked(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    return lock_and_read(t, fd, iov, count, offset, false);
}

/* Finds the place of each page. False unless the read is of at most RUN_MAX whole pages. */
static bool find_pages(const struct iovec *iov, int count, char **pages)
{
    uint32_t found = 0;
    for (const struct iovec *part = iov; part < iov + count; part++) {
        if (part->iov_len % BLOCK_SIZE != 0 || found + part->iov_len / BLOCK_SIZE > RUN_MAX) return false;
        for (size_t at = 0; at < part->iov_len; at += BLOCK_SIZE)
            pages[found++] = (char *) part->iov_base + at;
    }
    return true;
}

/* Like keep_pages(), for those of the blocks `r` that were borrowed. */
static void keep_borrowed(const struct tracked *t, int fd, int lock_fd, struct range r, char *const *pages,
                          const bool *is_borrowed)
{
    for (uint32_t i = 0, end; i < r.end - r.first; i = end) {
        end = i + 1;
        if (!is_borrowed[i]) continue;
        while (end < r.end - r.first && is_borrowed[end] && pages[end] == pages[end - 1] + BLOCK_SIZE) end++;
        if (!keep_pages(t, fd, lock_fd, pages[i], (struct range){r.first + i, r.first + end})) return;
    }
}

/* Returns whether any page was borrowed. Blocks that are to be kept are locked, so that they stay absent. */
static bool take_lent(const struct tracked *t, int fd, struct range r, char *const *pages, bool *is_borrowed,
                      bool keeps)
{
    int lock_fd = keeps ? lock_blocks(t, fd, r) : -1;
    if (keeps && lock_fd < 0) return false;
    /* Without the lock, its descriptor cannot show a map that is cut short. */
    bool has_any = r.end <= length_of(t, fd) && borrow(t, r, pages, is_borrowed) > 0 &&
                   map_is_whole(t, lock_fd) && borrowed_accept(t, r, pages, is_borrowed);
    if (!keeps) return has_any;
    if (has_any) keep_borrowed(t, fd, lock_fd, r, pages, is_borrowed);
    return unlock(lock_fd, has_any);
}

ssize_t read_borrowing(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    char *pages[RUN_MAX];
    bool is_borrowed[RUN_MAX];
    struct iovec rest[RUN_MAX];
    size_t size = total_size(iov, count);
    struct range r = blocks_of(t, offset, size);
    if (!may_borrow(t) || offset % BLOCK_SIZE != 0 || !find_pages(iov, count, pages)) return 0;
    if (size == 0 || r.end - r.first != size / BLOCK_SIZE) return 0;
    bool keeps = borrowing_keeps();
    if (!take_lent(t, fd, r, pages, is_borrowed, keeps)) return 0;
    bool is_scan = !keeps && r.end - r.first >= SCAN_BLOCKS;
    for (uint32_t i = 0, end; i < r.end - r.first; i = end + 1) {
        for (end = i; end < r.end - r.first && !is_borrowed[end]; end++)
            rest[end] = (struct iovec){pages[end], BLOCK_SIZE};
        if (end < r.end - r.first && !keeps) hints_note_borrowed(t, r.first + end, pages[end]);
        if (end == i) continue;
        bool keeps_none = is_scan && is_first_miss(t, r.first + i);
        ssize_t n =
            lock_and_read(t, fd, rest + i, (int) (end - i), offset + (off_t) i * BLOCK_SIZE, keeps_none);
        if (n < (ssize_t) (end - i) * BLOCK_SIZE) return n < 0 ? n : (ssize_t) i * BLOCK_SIZE + n;
    }
    /* Otherwise each branch would log, and then keep, every page that its parent has lately changed. */
    for (uint32_t b = r.first; is_scan && b < r.end; b++)
        if (state_of(t, b) == REMOTE) defer_pruning((uint8_t *) pages[b - r.first]);
    return (ssize_t) size;
}

int hold_whole(const struct tracked *t, int fd)
{
    struct range whole = {0, t->nblocks};
    int64_t deadline_ms = agent_deadline();
    int lock_fd = lock_blocks(t, fd, whole);
    if (lock_fd == LOCK_DROPPED) {
        errno = ENOENT;
        return -1;
    }
    if (lock_fd < 0 || fill(t, fd, lock_fd, whole, deadline_ms) == 0) return lock_fd;
    return (int) unlock(lock_fd, -1);
}

/* ---- changing ---- */

/* Returns `r`, extended by some more blocks if the file grows to its end. */
static struct range with_marks_ahead(const struct tracked *t, struct range r, uint32_t length)
{
    if (r.end <= length) return r;
    uint32_t end = (r.end + MARKS_AHEAD - 1) / MARKS_AHEAD * MARKS_AHEAD;
    return (struct range){r.first < length ? r.first : length, end < t->nblocks ? end : t->nblocks};
}

/* Our truncations remove stamps. After another's, the WAL would initialize blocks in which storage has rows.
 */
static bool has_lost_end(const struct tracked *t, uint32_t length)
{
    if (!file_may_leave(t->rel) || !was_filled(t, length)) return false;
    complain("%s: the file has lost its blocks from %u on", t->rel, length);
    agent_damaged(t->rel, length, "its file has been cut short");
    return true;
}

/* Reads a block of which a part is about to change. The caller holds its lock. */
static int read_for_change(const struct tracked *t, int fd, int lock_fd, uint32_t block, char *page,
                           int64_t deadline_ms)
{
    memset(page, 0, BLOCK_SIZE);
    if (block < t->nblocks && block >= length_of(t, fd)) return 0;
    if (fill(t, fd, lock_fd, blocks_of(t, (off_t) block * BLOCK_SIZE, BLOCK_SIZE), deadline_ms) < 0)
        return -1;
    return read_verified(t, fd, lock_fd, block, page, deadline_ms);
}

/* The caller holds the lock on the blocks. */
static int write_vectors(const struct tracked *t, int fd, int lock_fd, const struct iovec *iov, off_t offset,
                         size_t size, int64_t deadline_ms)
{
    char page[BLOCK_SIZE] IO_ALIGNED;
    for (size_t done = 0, step; done < size; done += step) {
        size_t at = (size_t) offset + done, within = at % BLOCK_SIZE, left = size - done;
        uint32_t block = (uint32_t) (at / BLOCK_SIZE),
                 whole = within == 0 ? (uint32_t) (left / BLOCK_SIZE) : 0;
        if (whole > 0) {
            step = (size_t) whole * BLOCK_SIZE;
            if (write_whole(t, fd, iov, done, (struct range){block, block + whole}) < 0) return -1;
            continue;
        }
        step = left < BLOCK_SIZE - within ? left : BLOCK_SIZE - within;
        if (read_for_change(t, fd, lock_fd, block, page, deadline_ms) < 0) return -1;
        gather(page + within, iov, done, step);
        if (write_part(t, fd, page, block, within + step) < 0) return -1;
    }
    return 0;
}

/*
 * The checked mode: whether a read would return this page, except for its hints, if its write were dropped.
 * The agent is told the result. False also if storage cannot be asked now.
 */
static bool is_drop_right(const struct tracked *t, int fd, struct range r, const char *page)
{
    char why[512];
    int lock_fd = lock_blocks(t, fd, r);
    if (lock_fd < 0) return false;
    bool keep, is_known = state_of(t, r.first) == REMOTE, is_right = false;
    /* A borrowed page differs from storage's in more than hints, so it needs the agent's proofs. */
    if (is_known && hints_was_borrowed(t, r.first)) {
        char plain[BLOCK_SIZE];
        clear_heap_hints(memcpy(plain, page, sizeof plain));
        return unlock(lock_fd, agent_check_borrowed(t->rel, r.first, plain, why, sizeof why) == 0);
    }
    agent_lock();
    if (is_known && r.first < length_of(t, fd)) {
        char *stored = agent_fetch(t->rel, r.first, 1, agent_deadline(), &keep, why, sizeof why);
        is_known = stored && apply_fixups(lock_fd, r, (uint8_t *) stored);
        is_right = is_known && hints_alone_differ(page, stored);
    }
    if (is_known && agent_dropped(t->rel, r.first, is_right, why, sizeof why) < 0)
        complain("%s: block %u: %s", t->rel, r.first, why);
    agent_unlock();
    return unlock(lock_fd, is_right);
}

ssize_t write_locked(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset)
{
    size_t size = total_size(iov, count);
    struct range r = blocks_of(t, offset, size);
    if (r.first == r.end) return real.pwritev(fd, iov, count, offset);
    /* If this write extends the file, no other process does meanwhile: PostgreSQL has a lock for that. */
    uint32_t length = length_of(t, fd);
    if (r.end > length && has_lost_end(t, length)) return io_error();
    if (count == 1 && size == BLOCK_SIZE && offset % BLOCK_SIZE == 0 &&
        hints_drop(t, length, r.first, iov->iov_base) &&
        (!(pool_is_checked() || borrowing_is_checked()) || is_drop_right(t, fd, r, iov->iov_base)))
        return BLOCK_SIZE;
    int64_t deadline_ms = agent_deadline();
    struct range changed = with_marks_ahead(t, r, length);
    int lock_fd = lock_blocks(t, fd, changed);
    if (lock_fd == LOCK_DROPPED) return real.pwritev(fd, iov, count, offset);
    if (lock_fd < 0) return -1;
    bool done = stamp_zeros(t, (struct range){length, r.first}) == 0 &&
                write_vectors(t, fd, lock_fd, iov, offset, size, deadline_ms) == 0 &&
                mark(t, lock_fd, changed, CHANGED) == 0;
    return unlock(lock_fd, done ? (ssize_t) size : -1);
}

int truncate_locked(const struct tracked *t, int fd, off_t size)
{
    uint32_t length = length_of(t, fd), cut = (uint32_t) (size / BLOCK_SIZE);
    uint32_t end = (uint32_t) ((size + BLOCK_SIZE - 1) / BLOCK_SIZE);
    /* The cut may fall inside the last remaining block. */
    struct range behind = {cut < length ? cut : length, t->nblocks};
    int64_t deadline_ms = agent_deadline();
    int lock_fd =
        behind.first < behind.end && (length > 0 || size > 0) ? lock_blocks(t, fd, behind) : LOCK_DROPPED;
    if (lock_fd == LOCK_DROPPED) return real.ftruncate(fd, size);
    if (lock_fd < 0) return -1;
    char page[BLOCK_SIZE] IO_ALIGNED;
    size_t kept = (size_t) (size % BLOCK_SIZE);
    int result = kept > 0 ? read_for_change(t, fd, lock_fd, cut, page, deadline_ms) : 0;
    memset(page + kept, 0, BLOCK_SIZE - kept);
    if (result == 0) result = stamp_zeros(t, (struct range){length, end});
    if (result == 0) result = real.ftruncate(fd, size);
    if (result == 0 && kept > 0) result = write_part(t, fd, page, cut, kept);
    if (result == 0) result = remove_stamps(t, lock_fd, (struct range){end, length});
    if (result == 0)
        result = mark(t, lock_fd, (struct range){behind.first, end < length ? length : end}, CHANGED);
    return (int) unlock(lock_fd, result);
}

int allocate(const struct tracked *t, int fd, off_t offset, off_t size)
{
    struct range r = blocks_of(t, offset, size > 0 ? (size_t) size : 0);
    uint32_t length = length_of(t, fd);
    struct range added = {length, r.end};
    if (r.end > length && has_lost_end(t, length)) return EIO;
    if (stamp_zeros(t, added) < 0) return errno;
    if (r.end <= length || all_changed(t, added)) return real.posix_fallocate(fd, offset, size);
    added = with_marks_ahead(t, added, length);
    int lock_fd = lock_blocks(t, fd, added);
    if (lock_fd == LOCK_DROPPED) return real.posix_fallocate(fd, offset, size);
    if (lock_fd < 0) return errno;
    int result = mark(t, lock_fd, added, CHANGED) < 0 ? errno : real.posix_fallocate(fd, offset, size);
    return (int) unlock(lock_fd, result);
}
