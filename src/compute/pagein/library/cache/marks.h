/*
 * The state that the sweeper shares with PostgreSQL's processes: in each map a mark and a note for every block, and one count of sweeps.
 * Marks and notes are changed only under the lock on that block's byte in the map.
 */
#ifndef OPENAURORA_PAGEIN_MARKS_H
#define OPENAURORA_PAGEIN_MARKS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "../base/layouts.h"
#include "../layers.h"
#include "page-rule.h"

#pragma GCC visibility push(hidden)

/*
 * Marks, a byte for each block. Only a PRESENT block may be given up: the page agent has the same page, but for its note. A CHANGED one was written
 * since, or never was in storage; it is SETTLING while the daemon finds out whether storage has caught up. Marks behind the file's end mean nothing.
 */
enum { REMOTE = 0, SETTLING = 1, PRESENT = 2, CHANGED = 3 };

/* Notes lie behind the marks, one for each block: the map is sparse, and most blocks have none. The note of a CHANGED or SETTLING block means nothing. */
#define NOTES_AT ((off_t) SEGMENT_BLOCKS)

/* Read and write the notes of a run of blocks, for the holder of the lock on them. False, with errno, on failure. */
bool read_notes(int map_fd, struct range r, struct note *notes);
bool write_notes(int map_fd, struct range r, const struct note *notes);
/* Puts the notes into storage's pages of these blocks. False as read_notes(). */
bool apply_notes(int map_fd, struct range r, uint8_t *pages);

/*
 * The count of sweeps. It goes up after marks have changed, and before anything is done that rests on them: space is returned, or storage is asked
 * how far it is. A process that finds the same count before and after a read or write without the lock has acted on valid marks.
 */
struct sweep_state {
    uint64_t count;
};
extern struct sweep_state *sweep_state;

/* Maps the file with the count, which all processes share. 0, or -1 with errno when it cannot be used. */
int sweeps_configure(const char *path, bool writable);
bool sweeps_active(void);
/* Raises the count; for the sweeper only. */
void count_sweep(void);

static inline uint64_t sweeps(void) { return __atomic_load_n(&sweep_state->count, __ATOMIC_ACQUIRE); }

static inline bool swept_since(uint64_t count)
{
    /* A full fence, for a write too: either the sweeper sees its bytes, or this sees the count. */
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
    return __atomic_load_n(&sweep_state->count, __ATOMIC_RELAXED) != count;
}

#pragma GCC visibility pop
#endif
