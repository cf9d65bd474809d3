/*
 * Replication slots in the volume. Each save and drop of a slot becomes a record in the log before it takes effect on the disk, so it is in order
 * with the vacuum that it allows. The page agent makes the records (slots/slot-keeper.ts); the process that changes the slot writes them, and
 * answers its client only when a write quorum has them.
 */
#ifndef OPENAURORA_PAGEIN_SLOTS_H
#define OPENAURORA_PAGEIN_SLOTS_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/* 0, or -1 with errno. */
int slots_join(void);

/* Whether a rename saves, makes or drops a slot that the volume keeps. */
bool slots_concern(const char *from, const char *to);
/* As rename, for such paths. */
int slots_rename(const char *from, const char *to);

/* Notes a file that this process has created: the mappings of a rewritten catalog are logged before its transaction commits. */
void slots_created(const char *path);

/* Has an absent WAL segment fetched from storage. True: it is worth opening again. False, with errno: ENOENT when storage has none such. */
bool slots_fetch_segment(const char *path);

#pragma GCC visibility pop
#endif
