/* Compares the files that PostgreSQL asks for by name with what the server expects of them (expected.h). */
#ifndef OPENAURORA_PAGEIN_NAMES_H
#define OPENAURORA_PAGEIN_NAMES_H

#include "../files/expected.h"

#pragma GCC visibility push(hidden)

/* Finds the entry of a file, which a start may have listed. `rel`: see expected_name(). 0, or -1 with errno.
 */
int find_expected(const char *rel, struct expected *file);

/* Call this before the server removes any file, or renames it. 0, or -1 with errno. */
int expect_removal(const char *path);

/* Checks all files of a database's directory, since a listing shows only those that are left. 0, or -1. */
int check_directory(const char *path);

/*
 * For a path without an entry: a session's own database has a directory, a PG_VERSION and a pg_filenode.map
 * for as long as it lasts. `fd` is -1 after a call that failed with errno. Returns 0, or file_lost().
 */
int check_own_database(const char *path, int fd);

#pragma GCC visibility pop
#endif
