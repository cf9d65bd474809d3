/*
 * Remote maps, which show the blocks of a file that exist only in storage. A map is mapped, and marks are
 * read without a lock. Only the holder of the file lock on a block's byte changes it (blocks.c, sweep.c).
 */
#ifndef OPENAURORA_PAGEIN_MAPS_H
#define OPENAURORA_PAGEIN_MAPS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "../cache/marks.h"
#include "expected.h"

#pragma GCC visibility push(hidden)

/* The number of marks in the smallest memory page. */
#define PIECE_MARKS 4096

/* The state of an open file that has a map. Shared by duplicates of the descriptor. */
struct tracked {
    const uint8_t *map;   /* NULL until map_marks() */
    struct stamp *stamps; /* in the same mapping */
    bool has_stamps;
    bool is_small; /* its map was in memory when this process last looked (small-maps.h) */
    uint32_t nblocks;
    int refs;
    bool writable;
    dev_t map_dev;
    ino_t map_ino;
    uint32_t backed; /* a bit for each PIECE_MARKS of the mapping that can be read without a SIGBUS */
    struct expected expected;
    char rel[]; /* path below the data directory */
};

/*
 * Creates the map for a file that is about to be created, if it is to have stamps. 0, or -1 with errno.
 */
int create_map(const char *rel, struct expected file);
void remove_map(const char *rel);

/* The state of a descriptor, or NULL for a local file. */
struct tracked *tracked(int fd);
static inline bool is_small(int fd) { return tracked(fd) && tracked(fd)->is_small; }
/*
 * Finds the map of a file that was just opened, after expected_set(). Returns 0 whether or not it has one.
 * After -1, with errno, the file must not be used.
 */
int track(int fd, const char *rel, int flags);
/*
 * Call this before a descriptor's marks or stamps are used. PostgreSQL opens many files only to create,
 * measure or empty them, and a mapping would double that cost. A map in memory moves to the disk. A file that
 * has been dropped is no longer tracked afterwards. Returns 0, also for a local file, or -1 with errno.
 */
int map_marks(int fd);
/* Whether PostgreSQL has dropped the file while it was open, so that its contents no longer matter. */
bool is_dropped(const struct tracked *t, int fd);
/* Lets `to` stand for the same file as `from`. -1 with errno when it cannot. */
int track_duplicate(int from, int to);
void forget(int fd);
/*
 * Opens the map again. Returns the descriptor, or -1 with errno, which is ENOENT if PostgreSQL has dropped
 * the file or this is not the server.
 */
int open_map(const struct tracked *t, int flags);
/*
 * Whether the map is still whole. If it is not, its marks may have read as REMOTE, and the run ends. `map_fd`
 * is -1 if it is not open.
 */
bool map_is_whole(const struct tracked *t, int map_fd);
/* Makes a map with stamps long enough for all of them. 0, or -1 with errno. */
int grow_map(const struct tracked *t);

/* As state_of(), for a piece of the mapping that this process has not read yet. */
int first_state_of(const struct tracked *t, uint32_t block);

/* The mark of a block. */
static inline int state_of(const struct tracked *t, uint32_t block)
{
    bool is_backed = __atomic_load_n(&t->backed, __ATOMIC_RELAXED) >> (block / PIECE_MARKS) & 1;
    return is_backed ? __atomic_load_n(&t->map[block], __ATOMIC_ACQUIRE) : first_state_of(t, block);
}

#pragma GCC visibility pop
#endif
