#define _GNU_SOURCE
#include "stamped.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../base/pages.h"
#include "../base/real.h"
#include "read-lsn.h"

/* The stamps in the smallest memory page. */
#define PIECE_STAMPS ((uint32_t) (4096 / sizeof(struct stamp)))
/* A write is copied in pieces of this many blocks. */
#define COPY_BLOCKS 8

const struct wal_positions *wal_positions;

static uint64_t present_stamp(void) { return wal_positions ? wal_positions->stamp() : STAMP_UNKNOWN; }

static bool is_stamped(const struct tracked *t, uint32_t block)
{
    return t->has_stamps && block < t->nblocks;
}

bool is_writable(void *word)
{
    static uint32_t no_waiters;
    return syscall(SYS_futex, &no_waiters, FUTEX_WAKE_OP_PRIVATE, 0, NULL, word,
                   FUTEX_OP(FUTEX_OP_OR, 0, FUTEX_OP_CMP_EQ, 0)) >= 0 ||
           errno != EFAULT;
}

static int reserve(const struct tracked *t, struct range r)
{
    for (uint32_t b = r.first; b < r.end && is_stamped(t, b); b += PIECE_STAMPS - b % PIECE_STAMPS) {
        if (is_writable(&t->stamps[b])) continue;
        if (grow_map(t) < 0) return -1;
        if (is_writable(&t->stamps[b])) continue;
        errno = ENOSPC;
        return -1;
    }
    return 0;
}

struct stamp stamp_of(const struct tracked *t, uint32_t block)
{
    const struct stamp *at = &t->stamps[block];
    uint32_t state = __atomic_load_n(&at->state, __ATOMIC_ACQUIRE);
    return (struct stamp){__atomic_load_n(&at->lsn, __ATOMIC_RELAXED),
                          __atomic_load_n(&at->checksum, __ATOMIC_RELAXED), state};
}

static bool is_of_contents(struct stamp stamp, uint32_t block)
{
    return stamp.lsn != STAMP_NONE && !stamp_matches(stamp, NULL, block);
}

bool was_filled(const struct tracked *t, uint32_t block)
{
    return is_stamped(t, block) && is_writable(&t->stamps[block]) &&
           is_of_contents(stamp_of(t, block), block);
}

/* Marks a stamp as busy. False if it was already. */
static bool begin_write(const struct tracked *t, uint32_t block)
{
    uint32_t state = __atomic_fetch_or(&t->stamps[block].state, STAMP_BUSY, __ATOMIC_SEQ_CST);
    __atomic_thread_fence(__ATOMIC_SEQ_CST); /* on arm64 the kernel's stores could overtake it */
    return !(state & STAMP_BUSY);
}

static void end_write(const struct tracked *t, uint32_t block, struct stamp stamp)
{
    struct stamp *at = &t->stamps[block];
    uint32_t count = (__atomic_load_n(&at->state, __ATOMIC_RELAXED) | STAMP_FLAGS) + 1;
    __atomic_store_n(&at->lsn, stamp.lsn, __ATOMIC_RELAXED);
    __atomic_store_n(&at->checksum, stamp.checksum, __ATOMIC_RELAXED);
    __atomic_store_n(&at->state, count | (stamp.state & STAMP_LOCAL), __ATOMIC_RELEASE);
}

static struct stamp stamp_for(const char *page, uint32_t block, uint64_t lsn)
{
    bool is_replaceable = page && page_is_replaceable((const uint8_t *) page);
    return (struct stamp){lsn, checksum_of(page, block, lsn), is_replaceable ? 0 : STAMP_LOCAL};
}

/* After a write that has failed. If that was to add the block, it reads as zeros once the file has grown. */
static void cancel_write(const struct tracked *t, uint32_t block)
{
    struct stamp old = stamp_of(t, block);
    end_write(t, block, old.lsn == STAMP_NONE ? stamp_for(NULL, block, STAMP_UNKNOWN) : old);
}

bool read_is_intact(const struct tracked *t, const struct iovec *iov, off_t offset, size_t size)
{
    if (!t->has_stamps) return true;
    if (offset % BLOCK_SIZE != 0 || size % BLOCK_SIZE != 0) return false;
    uint32_t block = (uint32_t) (offset / BLOCK_SIZE);
    for (size_t at = 0; size > 0 && is_stamped(t, block); size -= BLOCK_SIZE, at += BLOCK_SIZE, block++) {
        for (; at == iov->iov_len; at = 0) iov++;
        if (iov->iov_len - at < BLOCK_SIZE ||
            !stamp_matches(stamp_of(t, block), (const char *) iov->iov_base + at, block))
            return false;
    }
    return true;
}

void gather(char *into, const struct iovec *iov, size_t skipped, size_t size)
{
    for (; size > 0; iov++, skipped = 0) {
        while (skipped >= iov->iov_len) skipped -= iov++->iov_len;
        size_t step = iov->iov_len - skipped < size ? iov->iov_len - skipped : size;
        into = mempcpy(into, (const char *) iov->iov_base + skipped, step);
        size -= step;
    }
}

/* Returns the number of bytes written; if that is not all, with errno. */
static size_t write_bytes(int fd, const char *from, size_t size, off_t offset)
{
    size_t done = 0;
    while (done < size) {
        ssize_t n = real.pwrite(fd, from + done, size - done, offset + (off_t) done);
        if (n < 0 && errno == EINTR) continue;
        if (n == 0) errno = ENOSPC;
        if (n <= 0) break;
        done += (size_t) n;
    }
    return done;
}

int write_fully(int fd, const char *from, size_t size, off_t offset)
{
    return write_bytes(fd, from, size, offset) == size ? 0 : -1;
}

/* Writes `size` bytes of pages that no other process can change, to blocks whose stamps are reserved. */
static int write_pages(const struct tracked *t, int fd, const char *pages, struct range r, size_t size,
                       uint64_t lsn, bool has_lock)
{
    uint32_t begun = r.first;
    while (begun < r.end && (!is_stamped(t, begun) || begin_write(t, begun) || has_lock)) begun++;
    size_t done = begun == r.end ? write_bytes(fd, pages, size, (off_t) r.first * BLOCK_SIZE) : 0;
    for (uint32_t b = r.first; b < begun && is_stamped(t, b); b++) {
        size_t at = (size_t) (b - r.first) * BLOCK_SIZE;
        if (done == size || done >= at + BLOCK_SIZE) end_write(t, b, stamp_for(pages + at, b, lsn));
        else cancel_write(t, b);
    }
    return done == size ? 0 : -1;
}

/* PostgreSQL writes straight from a shared buffer, in which other processes may still set hints. */
static int write_copies(const struct tracked *t, int fd, const struct iovec *iov, size_t skipped,
                        struct range r, bool has_lock)
{
    char copy[COPY_BLOCKS * BLOCK_SIZE] IO_ALIGNED;
    for (; r.first < r.end; r.first += COPY_BLOCKS, skipped += sizeof copy) {
        struct range piece = {r.first, r.end - r.first < COPY_BLOCKS ? r.end : r.first + COPY_BLOCKS};
        size_t size = (size_t) (piece.end - piece.first) * BLOCK_SIZE;
        gather(copy, iov, skipped, size);
        __atomic_thread_fence(__ATOMIC_ACQUIRE); /* the stamp must not be read before the page */
        if (write_pages(t, fd, copy, piece, size, present_stamp(), has_lock) < 0) return -1;
    }
    return 0;
}

bool write_unlocked(const struct tracked *t, int fd, const struct iovec *iov, off_t offset, size_t size)
{
    if (offset < 0 || offset % BLOCK_SIZE != 0 || size % BLOCK_SIZE != 0) return false;
    struct range r = {(uint32_t) (offset / BLOCK_SIZE), (uint32_t) (((size_t) offset + size) / BLOCK_SIZE)};
    if (size == 0 || reserve(t, r) < 0) return false;
    /* A write beyond the file's end may leave a gap, whose blocks need stamps too. */
    if (is_stamped(t, r.first) && stamp_of(t, r.first).lsn == STAMP_NONE &&
        (r.first % PIECE_STAMPS == 0 || stamp_of(t, r.first - 1).lsn == STAMP_NONE))
        return false;
    /* An empty page extends the file, which must have lost its end if the block had contents. */
    if (is_stamped(t, r.first) && iov->iov_len >= BLOCK_SIZE &&
        u16_at((const uint8_t *) iov->iov_base + PD_UPPER) == 0 &&
        is_of_contents(stamp_of(t, r.first), r.first))
        return false;
    return write_copies(t, fd, iov, 0, r, false) == 0;
}

int write_whole(const struct tracked *t, int fd, const struct iovec *iov, size_t skipped, struct range r)
{
    return reserve(t, r) < 0 ? -1 : write_copies(t, fd, iov, skipped, r, true);
}

int write_part(const struct tracked *t, int fd, const char *page, uint32_t block, size_t size)
{
    struct range r = {block, block + 1};
    return reserve(t, r) < 0 ? -1 : write_pages(t, fd, page, r, size, present_stamp(), true);
}

/* With `damaged`, only if that is still the first block's stamp. */
static int store(const struct tracked *t, int fd, const char *pages, struct range r, uint64_t lsn,
                 struct stamp *damaged)
{
    if (reserve(t, r) < 0) return -1;
    int to = fd, result = -1;
    if (!t->writable) {
        char self[32];
        snprintf(self, sizeof self, "/proc/self/fd/%d", fd);
        to = real.open(self, O_WRONLY | O_CLOEXEC);
        if (to < 0) return -1;
    }
    if (damaged &&
        !__atomic_compare_exchange_n(&t->stamps[r.first].state, &damaged->state, damaged->state | STAMP_BUSY,
                                     false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST))
        errno = EAGAIN;
    else result = write_pages(t, to, pages, r, (size_t) (r.end - r.first) * BLOCK_SIZE, lsn, true);
    int saved = errno;
    if (to != fd) real.close(to);
    errno = saved;
    return result;
}

int write_fetched(const struct tracked *t, int fd, const char *pages, struct range r)
{
    return store(t, fd, pages, r, read_lsn(), NULL);
}

int write_repaired(const struct tracked *t, int fd, const char *page, uint32_t block, struct stamp damaged)
{
    uint64_t lsn = state_of(t, block) == PRESENT ? read_lsn() : present_stamp();
    return store(t, fd, page, (struct range){block, block + 1}, lsn, &damaged);
}

int stamp_zeros(const struct tracked *t, struct range r)
{
    if (r.first >= r.end) return 0;
    if (reserve(t, r) < 0) return -1;
    uint64_t lsn = present_stamp();
    for (uint32_t b = r.first; b < r.end && is_stamped(t, b); b++) end_write(t, b, stamp_for(NULL, b, lsn));
    return 0;
}

int remove_stamps(const struct tracked *t, int lock_fd, struct range r)
{
    static const char none[PIECE_STAMPS * sizeof(struct stamp)];
    char found[sizeof none];
    /* One piece more, since an extension that has failed leaves stamps beyond the file's end. */
    for (uint32_t b = r.first, count; b < r.end + PIECE_STAMPS && is_stamped(t, b); b += count) {
        count = PIECE_STAMPS - b % PIECE_STAMPS;
        size_t size = count * sizeof(struct stamp);
        ssize_t n = real.pread(lock_fd, found, size, STAMP_AT(b));
        if (n <= 0) return (int) n;
        if (memcmp(found, none, (size_t) n) != 0 && write_fully(lock_fd, none, size, STAMP_AT(b)) < 0)
            return -1;
    }
    return 0;
}
