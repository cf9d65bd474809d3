/*
 * The WAL gate limits how far PostgreSQL may write ahead of the WAL that the daemon has received. Commits
 * wait for storage anyway, but WAL written without a commit, as in a bulk load, would otherwise fill the
 * local disk while storage is slow or unavailable.
 */
#ifndef OPENAURORA_PAGEIN_WALGATE_H
#define OPENAURORA_PAGEIN_WALGATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* By descriptor: the LSN at which its WAL segment begins, plus one; 0 for any other file. */
extern uint64_t wal_begin[];
/* By descriptor, where wal_begin[] is not 0: the timeline of that segment. */
extern uint32_t wal_timeline[];
#define WAL_FD_MAX 65536

/*
 * `keeper`: the daemon that writes the file, 0 if unknown. 0, or -1 with errno when the file cannot be used.
 */
int walgate_configure(const char *path, pid_t keeper);
/* The name of the WAL segment that this path leads to; NULL for other files, and without a gate. */
const char *walgate_segment_name(const char *path);
/* One more than the LSN at which that segment begins; 0 for any other path. */
uint64_t walgate_segment_begin(const char *path);
/* The timeline of that segment; 0 for any other path. */
uint32_t walgate_segment_timeline(const char *path);
void walgate_opened(int fd, const char *path);
void walgate_wait(uint64_t end);

bool walgate_active(void);
uint64_t walgate_segment_size(void);
/* The daemon's process id, or 0. */
pid_t walgate_keeper(void);
/* WAL bytes per second for all bulk loads together; 0 means no limit. See bulk-load-limit.h. */
uint64_t walgate_rate(void);
/* Bytes by which a bulk load's WAL may be ahead of the durable LSN; 0 means no limit. */
uint64_t walgate_window(void);
/* Whether the WAL is to have full-page images, and the oldest WAL that an ordinary standby may ask for. */
bool walgate_wants_images(void);
uint64_t walgate_standbys_from(void);
/* Replication slots that need WAL from before this LSN are to be invalidated. */
uint64_t walgate_slots_from(void);
/* The LSN up to which a write quorum of storage nodes has the WAL: always the end of a record. */
uint64_t walgate_durable(void);
/* Whether a write quorum of storage nodes has the WAL up to here. */
bool walgate_is_durable(uint64_t lsn);

static inline void walgate_closed(int fd)
{
    if (fd >= 0 && fd < WAL_FD_MAX && wal_begin[fd]) wal_begin[fd] = 0;
}

/* Returns when `size` bytes at `offset` may be written. */
static inline void walgate_pass(int fd, off_t offset, size_t size)
{
    if (fd >= 0 && fd < WAL_FD_MAX && wal_begin[fd])
        walgate_wait(wal_begin[fd] - 1 + (uint64_t) offset + size);
}

#pragma GCC visibility pop
#endif
