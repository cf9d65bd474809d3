/*
 * The state that the sweeper shares with PostgreSQL's processes: a mark and a fixup for each block of each
 * map, and one counter of sweeps. Marks and fixups change only under the lock on the block's byte in the map.
 */
#ifndef OPENAURORA_PAGEIN_MARKS_H
#define OPENAURORA_PAGEIN_MARKS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "../base/layouts.h"
#include "../layers.h"
#include "page-rule.h"
#include "stamps.h"

#pragma GCC visibility push(hidden)

/*
 * Marks, one byte per block. Only a PRESENT block may be evicted: the page agent can supply the same page,
 * apart from its fixup. A CHANGED block has been written since, or was never in storage. It is SETTLING while
 * the daemon checks whether storage has caught up. Marks past the end of the file are meaningless.
 */
enum { REMOTE = 0, SETTLING = 1, PRESENT = 2, CHANGED = 3 };

/*
 * A growing file is marked ahead, up to the next multiple of this. That needs no more space in the map, and
 * the next blocks can be written without the lock.
 */
#define MARKS_AHEAD 4096

/* The stamps follow the marks of a whole segment. A shorter map has only marks. */
#define STAMP_AT(block) ((off_t) SEGMENT_BLOCKS + (off_t) (block) * (off_t) sizeof(struct stamp))
#define STAMPS_END STAMP_AT(SEGMENT_BLOCKS)
/*
 * A new map ends after the stamps that fill the largest memory page, since not every program that copies a
 * directory keeps holes. It grows when the unused byte at STAMPS_END is written, which needs no lock.
 */
#define STAMPED_MAP_BYTES STAMP_AT(4096)

/*
 * The fixups follow the stamps, one per block. The map is sparse, and most blocks have none. The fixup of a
 * CHANGED or SETTLING block is meaningless.
 */
#define FIXUPS_AT (STAMPS_END + (off_t) sizeof(struct fixup))

/*
 * Read and write the fixups of a range of blocks, which the caller has locked. False, with errno, on failure.
 */
bool read_fixups(int map_fd, struct range r, struct fixup *fixups);
bool write_fixups(int map_fd, struct range r, const struct fixup *fixups);
/* Applies the fixups to pages that came from storage. Fails like read_fixups(). */
bool apply_fixups(int map_fd, struct range r, uint8_t *pages);

/*
 * The sweep counter. It is incremented after marks have changed and before anything relies on them, such as
 * freeing space or asking storage for its progress. A process that sees the same count before and after an
 * unlocked read or write has therefore acted on valid marks.
 */
struct sweep_state {
    uint64_t count;
};
extern struct sweep_state *sweep_state;

/* Maps the counter's file, which all processes share. Returns 0, or -1 with errno. */
int sweeps_configure(const char *path, bool writable);
bool sweeps_active(void);
/* Increments the counter. Only the sweeper does this. */
void count_sweep(void);

static inline uint64_t sweeps(void) { return __atomic_load_n(&sweep_state->count, __ATOMIC_ACQUIRE); }

static inline bool swept_since(uint64_t count)
{
    /* A full fence, which also covers a write: either the sweeper sees its bytes, or we see the new count. */
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
    return __atomic_load_n(&sweep_state->count, __ATOMIC_RELAXED) != count;
}

#pragma GCC visibility pop
#endif
