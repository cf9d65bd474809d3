/*
 * Relation files that are created on first use. A database's directory starts with only a list of them
 * (files.ts), and a process that asks for one finds it as if it had always existed. Forks with several
 * segments, and unlogged relations, are listed as created already. The directory itself is created lazily too
 * (databases.h). A database that this run has copied has such a list too (copy-table.h).
 */
#ifndef OPENAURORA_PAGEIN_LATE_H
#define OPENAURORA_PAGEIN_LATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include "expected.h"
#include "late-list.h"

#pragma GCC visibility push(hidden)

/*
 * Call this for a path that was not found. Returns 1 if it may exist now and should be looked up again, 0 if
 * it does not (errno is preserved), and -1 with errno.
 */
int late_make(const char *rel);

/*
 * Call this before removing a file. Returns 1 if it existed only in the list and is now gone, 0 if not, and
 * -1 with errno.
 */
int late_drop(const char *rel);

/* Like late_make, but creates no file. After 1, `st` describes the file; after 2, look it up again. */
int late_stat(const char *rel, struct stat *st);

/* Finds the lengths with which a file began the run. Returns 1, 0 if it is not listed, or -1 with errno. */
int late_lengths(const char *rel, struct first_lengths *first);

/* Call this before removing all files of a directory. If it is a copy's, those that wait are gone at once. */
void late_drop_waiting(const char *directory);

/* Creates all segments of a copy's fork that is on no list. Returns 0, or -1 with errno. */
int make_copied_fork(const char *directory, const struct late_file *fork);

/* False unless this is the name of a permanent or unlogged relation's file. */
bool parse_file_name(const char *name, uint32_t *rel, uint32_t *fork, uint32_t *segment);

/*
 * Ensures that the directory with this relative path exists, and finds its list (NULL if it has none).
 * Returns 0, or -1 with errno.
 */
int late_directory(const char *rel, const struct late_list **list);
size_t late_count(const struct late_list *list);
uint32_t late_segments(const struct late_list *list, size_t i);
/* Whether the file has been neither created nor removed. */
bool late_waits(const struct late_list *list, size_t i);
/* Returns the index of the file with this name, or SIZE_MAX. */
size_t late_named(const struct late_list *list, const char *name);
void late_name(const struct late_list *list, size_t i, char *out, size_t size);

#pragma GCC visibility pop
#endif
