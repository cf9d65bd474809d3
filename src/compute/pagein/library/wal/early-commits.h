/*
 * Commits that become visible before a write quorum has them: those with synchronous_commit = off, and
 * autovacuum's. A crash may undo one, and its hint bits and dead index entries would then be false. No WAL
 * names the pages that have them, so every block that is written while such a commit is not durable is noted.
 */
#ifndef OPENAURORA_PAGEIN_EARLY_COMMITS_H
#define OPENAURORA_PAGEIN_EARLY_COMMITS_H

#include <stdbool.h>
#include <stdint.h>

#include "../layers.h"

#pragma GCC visibility push(hidden)

/* A block's place is its number plus the CRC-32C of its file's path, modulo this. */
#define WRITE_PLACES 65536u

/* Call this before the first fork. Without it, or if it returns false, nothing is noted. */
bool early_commits_join(void);

/* Call these before such a commit can become visible, and at the end of every transaction. */
void early_commit_begins(void);
void early_commit_ends(void);

/* Whether every commit that has become visible lies before this LSN. */
bool early_commits_before(uint64_t lsn);

/* Call this after a write, while the buffer is still pinned: hints are also set during the write. */
void early_commits_written(const char *rel, struct range r);

/* Whether a block in this place may have been written with a hint from the WAL after this LSN. */
bool early_commits_marked(uint32_t place, uint64_t lsn);

#pragma GCC visibility pop
#endif
