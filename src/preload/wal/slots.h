/*
 * Stores replication slots in the volume. Every save and drop of a slot becomes a WAL record before it takes
 * effect on disk, so it is ordered with the VACUUM that it permits. The page agent builds the records
 * (slots/slot-keeper.ts). The process that changes the slot writes them, and replies to its client only once
 * a write quorum has them.
 */
#ifndef OPENAURORA_PAGEIN_SLOTS_H
#define OPENAURORA_PAGEIN_SLOTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

/* 0, or -1 with errno. */
int slots_join(void);

/*
 * Logs the records with which the agent answers an action that names no slot. During a shutdown checkpoint it
 * does nothing, and the daemon appends them afterwards. 0, or -1 with the reason in `why`.
 */
int slots_log(uint32_t action, char *why, size_t why_size);

/* Whether a rename saves, creates or drops a slot that is stored in the volume. */
bool slots_concern(const char *from, const char *to);
/* As rename, for such paths. */
int slots_rename(const char *from, const char *to);

/*
 * Reports a file that this process has created. The mappings of a rewritten catalog are logged before its
 * transaction commits.
 */
void slots_created(const char *path);

/*
 * Reports a directory that this process is about to list. Every checkpoint lists that of the logical
 * snapshots, and then invalidates the slots whose WAL the disks have no space for, and turns full-page images
 * on or off.
 */
void slots_listing(const char *path);

/*
 * Fetches an absent WAL segment from storage. Returns true if the caller should try to open it again, or
 * false with errno (ENOENT if storage does not have it).
 */
bool slots_fetch_segment(const char *path);

#pragma GCC visibility pop
#endif
