/* Gives a new database the relations of its template, as far as storage has them exactly (copies.h). */
#ifndef OPENAURORA_PAGEIN_COPIED_FILES_H
#define OPENAURORA_PAGEIN_COPIED_FILES_H

#include <stddef.h>

#pragma GCC visibility push(hidden)

/* Names of files. The memory is the current statement's. */
struct names {
    size_t count;
    const char **at;
};

/*
 * `files`: all that the directory `template` has. Removes those from them that `target` has now, so that
 * PostgreSQL copies only the others. Returns 0, or -1 with errno, or raises an error.
 */
int share_files(const char *template, const char *target, struct names *files);

#pragma GCC visibility pop
#endif
