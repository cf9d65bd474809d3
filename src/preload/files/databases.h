/*
 * Database directories, which are created on first use. A data directory starts with only a list of them
 * (database-directories.ts), and a process that opens a path in one finds it as if it had always existed. The
 * page agent creates the directory together with the list of its files (late.h).
 */
#ifndef OPENAURORA_PAGEIN_DATABASES_H
#define OPENAURORA_PAGEIN_DATABASES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

/* A database in a tablespace. */
struct place {
    uint32_t spc, db;
};

/* Opens the list in the directory of maps, if there is one. 0, or -1 with errno. */
int databases_configure(const char *maps);

/* Parses the database directory, or "global", that a relative path starts with. Returns its length, or 0. */
size_t place_of(const char *rel, struct place *place);

/*
 * Returns 1 if the directory now exists and was present or listed when this data directory was created, 0 if
 * it was not, and -1 with errno.
 */
int database_ready(const char *rel, size_t length, struct place place);

/*
 * The list indexes of the pending database directories within a parent directory. Empty for other paths, and
 * while the server starts.
 */
struct places {
    size_t first, end;
};
struct places databases_below(const char *rel);
bool database_waits(size_t i);
/* Returns the index of the directory with this name among them, or SIZE_MAX. */
size_t database_named(struct places among, const char *name);
void database_name(size_t i, char *out, size_t size);

#pragma GCC visibility pop
#endif
