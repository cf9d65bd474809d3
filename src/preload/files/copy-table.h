/*
 * The database directories that this run has copied without their files. Each has a list of its files, like a
 * directory of the start, and names its template. The table is in shared memory, so that a drop frees a list
 * in all processes at once.
 *
 * A process that uses a list without its lock may get a wrong answer, but only about a database that has been
 * dropped meanwhile.
 */
#ifndef OPENAURORA_PAGEIN_COPY_TABLE_H
#define OPENAURORA_PAGEIN_COPY_TABLE_H

#include <pthread.h>
#include <stdbool.h>

#include "late-list.h"

#pragma GCC visibility push(hidden)

/* Enough for a database's directory in a tablespace. */
#define DIRECTORY_BYTES 64

struct copy {
    struct late_list list;
    /* The template's directory, and the end of the WAL at the copy. With 0, no block comes from the template.
     */
    char template[DIRECTORY_BYTES];
    uint64_t point;
    pthread_mutex_t mutex;
};

/* Call it in the postmaster. Without the table, no copy gets a list. */
void copy_table_join(void);

/* NULL if that directory is no such copy. */
struct copy *copy_at(struct place place);

/*
 * Enters a copy whose `files` are sorted, and have one segment each. `st`: see struct late_list. False if the
 * table has no space for it.
 */
bool copy_add(struct place place, const char *template, uint64_t point, const struct late_file *files,
              uint32_t count, const struct stat *st);
/* Call it when the directory has been removed. */
void copy_remove(struct place place);

/* Locks the states of a copy's list. False, without the lock, if it is no longer the list of that place. */
bool copy_lock(struct late_list *list, struct place place);
void copy_unlock(struct late_list *list);

#pragma GCC visibility pop
#endif
