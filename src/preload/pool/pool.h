/*
 * Reads absent blocks from the page pool, by the names that the page agent has left in MAPS/pool
 * (PROTOCOL.md). The agent removes all names before any of them can become wrong, so the caller must hold the
 * lock on the blocks, and must have seen that they are REMOTE.
 */
#ifndef OPENAURORA_PAGEIN_POOL_H
#define OPENAURORA_PAGEIN_POOL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

/* Call it before the first fork. False without MAPS/pool, or after an error: all blocks then come from the
 * agent. */
bool pool_configure(const char *maps);

/* Whether hits and dropped writes are compared with storage, for tests. */
bool pool_is_checked(void);
/* Whether a storage node has offered a pool in this run. */
bool pool_is_in_use(void);
/* Whether blocks have been evicted from the disk in this run. */
bool pool_disk_is_short(void);

/* Like agent_fetch(), which it calls for the blocks that the pool lacks. */
char *pool_fetch(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms, bool *keep, char *why,
                 size_t why_size);

/* Whether the pool probably has these blocks. It needs no lock. */
bool pool_has(const char *rel, uint32_t first, uint32_t count);

#pragma GCC visibility pop
#endif
