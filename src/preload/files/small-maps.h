/*
 * The maps of small new files, which wait in shared memory. A map on the disk costs about as much as its
 * file, and many new files stay empty, or are emptied again before the next checkpoint.
 *
 * All blocks of such a file count as CHANGED, so its map is only their stamps. Other programs than the server
 * find no map, and so neither evict, borrow nor adopt its blocks. A map that has been written to the disk
 * never returns to memory.
 */
#ifndef OPENAURORA_PAGEIN_SMALL_MAPS_H
#define OPENAURORA_PAGEIN_SMALL_MAPS_H

#include "../cache/stamps.h"
#include "expected.h"

#pragma GCC visibility push(hidden)

/* Enough for a new index of each built-in type, with its first entries. */
#define SMALL_BLOCKS 4

/* Call this in the postmaster. Returns 0, or -1 with errno. */
int small_maps_join(void);

/*
 * Call this before a file is created. Returns 1 if its map is in memory now, 0 if it is to be on the disk,
 * and -1 with errno if the file must not be created.
 */
int small_map_create(const char *rel, struct expected file);
/* Call this after expected_removing(), and before the file is removed. Its map is not written afterwards. */
void small_map_removing(struct expected file);
bool has_small_map(struct expected file);

/* Locks a map, and returns its SMALL_BLOCKS stamps; or NULL, without a lock, if it is not in memory. */
struct stamp *small_map_lock(struct expected file);
/* Preserves errno. */
void small_map_unlock(struct expected file);

/* Moves a map to the disk, if it is in memory. Returns 0, or -1 with errno. */
int small_map_write(struct expected file);
/* Does so for the files that have blocks, until a time of agent_now_ms(). Logs a line after a failure. */
void small_maps_write(int64_t deadline_ms);
/* Call this when a directory is listed. It does the same at the end of a checkpoint or a restartpoint. */
void small_maps_listing(const char *path);

#pragma GCC visibility pop
#endif
