/*
 * Keeps a primary's marks on dead B-tree entries (LP_DEAD) out of base backups. They are not logged, and the
 * primary loses them at an eviction, a cold start or a change of role. It may then add a live row to such an
 * entry's posting list. A server that replays this keeps the mark, and misses the row once it is promoted.
 * PostgreSQL's own primary prevents that with a full-page image after each checkpoint.
 */
#ifndef OPENAURORA_PAGEIN_DEAD_ENTRIES_H
#define OPENAURORA_PAGEIN_DEAD_ENTRIES_H

#include <stdbool.h>
#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* Whether this process is reading a file for a base backup. */
bool reads_for_backup(void);

/* Clears the marks in the whole pages among `size` bytes that were read at `offset`. 0, or -1 with errno. */
int unmark_dead_entries(int fd, void *bytes, size_t size, off_t offset);

#pragma GCC visibility pop
#endif
