/*
 * Writes blocks together with their stamps, and verifies what was read. A file whose map has no stamps is
 * written as it is, and passes every check.
 *
 * A write marks the stamp as busy, writes the page, and then replaces the stamp. PostgreSQL lets one process
 * write a block at a time, but a base backup may read, and so repair, it meanwhile. So a writer without the
 * block's lock gives way to a busy stamp, and a repair to one that has changed.
 */
#ifndef OPENAURORA_PAGEIN_STAMPED_H
#define OPENAURORA_PAGEIN_STAMPED_H

#include <sys/uio.h>

#include "maps.h"

#pragma GCC visibility push(hidden)

/* For pages in memory, since a descriptor may use direct I/O. */
#define IO_ALIGNED __attribute__((aligned(4096)))

/* What this layer must know about the WAL. wal/positions.c sets it; NULL outside a server. */
extern const struct wal_positions {
    /* The stamp for a page that has just been copied. */
    uint64_t (*stamp)(void);
    /* Waits for a moment as of which storage has a block with this stamp. Its LSN is 0 if there is none. */
    struct moment (*stored)(uint64_t stamp, int64_t deadline_ms);
} *wal_positions;

/*
 * Lets the kernel write to a word in a mapping, without changing it. That fails where our own store would
 * raise SIGBUS: beyond the end of the file, or on a full disk.
 */
bool is_writable(void *word);

/* The stamp of a block that is in the file. It may be half changed, and then matches no page. */
struct stamp stamp_of(const struct tracked *t, uint32_t block);

/* Whether the block's stamp is that of a page with contents. It need not be in the file. */
bool was_filled(const struct tracked *t, uint32_t block);

/* Whether the `size` bytes that were read are whole blocks, and match their stamps. */
bool read_is_intact(const struct tracked *t, const struct iovec *iov, off_t offset, size_t size);

/* Copies `size` bytes of `iov`, after its first `skipped`. */
void gather(char *into, const struct iovec *iov, size_t skipped, size_t size);

/* Writes CHANGED blocks without their lock. After false, the write must be repeated with it. */
bool write_unlocked(const struct tracked *t, int fd, const struct iovec *iov, off_t offset, size_t size);

/* The functions below return 0, or -1 with errno. */

int write_fully(int fd, const char *from, size_t size, off_t offset);

/* Writes whole blocks from `iov`, after its first `skipped` bytes. The caller holds their lock. */
int write_whole(const struct tracked *t, int fd, const struct iovec *iov, size_t skipped, struct range r);

/* Writes the first `size` bytes of a block, which then reads as `page`. The caller holds its lock. */
int write_part(const struct tracked *t, int fd, const char *page, uint32_t block, size_t size);

/* Writes pages that came from storage, also through a read-only descriptor. The caller holds their lock. */
int write_fetched(const struct tracked *t, int fd, const char *pages, struct range r);

/* Like write_fetched(), in the place of a damaged page. EAGAIN if the stamp is not `damaged` any more. */
int write_repaired(const struct tracked *t, int fd, const char *page, uint32_t block, struct stamp damaged);

/* Stamps blocks of zeros that are about to be added to the file. */
int stamp_zeros(const struct tracked *t, struct range r);

/* Removes the stamps of blocks that were cut off. It needs no free space. */
int remove_stamps(const struct tracked *t, int lock_fd, struct range r);

#pragma GCC visibility pop
#endif
