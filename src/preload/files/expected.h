/*
 * What the server expects of its relation files, their maps and its SLRU files: which exist, their inodes,
 * and their least lengths. That is kept in shared memory, where nothing that happens to the disk can change
 * it. Only the server's own calls remove an entry or lower a length, and they do so before they touch the
 * file. So a file that falls short of its entry was changed by something else, and the run ends (lost.h).
 *
 * Nothing is expected in other programs than the server, and a zeroed `struct expected` passes every check.
 */
#ifndef OPENAURORA_PAGEIN_EXPECTED_H
#define OPENAURORA_PAGEIN_EXPECTED_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

#pragma GCC visibility push(hidden)

/* Only the entries in use take memory. */
#define ENTRIES_MAX (4u << 20)

/* A reference to an entry. It lapses when the server removes the file. */
struct expected {
    struct entry *entry;
    uint32_t generation;
};

/* The entry as it was before a system call, whose result is to be compared with it. */
struct expectation {
    struct expected file;
    uint32_t truncations;
    bool exists;
    off_t bytes, map_bytes;
};

/* What a start has put into the data directory. */
struct first_lengths {
    off_t bytes, map_bytes; /* 0: it needs no map */
};

/* Enters the SLRU files that exist. Call this in the postmaster. Returns 0, or -1 with errno. */
int expected_join(void);

/* The path below the data directory, if such a file gets an entry; else NULL. */
const char *expected_name(const char *path);
/* Finds a file's entry. If it has never had one, `first` (which may be NULL) makes it one. */
struct expected expected_find(const char *rel, const struct first_lengths *first);
/* Calls `check` for the name of each entry in a directory, until one returns -1, which is then returned. */
int expected_each(const char *directory, int (*check)(const char *rel));

/* The number of a file's entry, and the highest that has been used. A later file may get the same. */
uint32_t expected_number(struct expected file);
uint32_t expected_last_number(void);
/* Copies a file's path below the data directory. False if the server has removed the file. */
bool expected_path(struct expected file, char *rel);

/* Call these around the creation of a file. The first returns false if the file has an entry already. */
bool expected_creating(const char *rel, struct expected *file);
void expected_created(struct expected file);
/* Enters a copy's file, which the library has just created. Unlike a start's, it leaves no entry at its
 * removal. */
void expected_made(const char *rel, struct first_lengths lengths);
/* Call these before the server removes or shortens a file, and after it has written up to `end`. */
void expected_removing(struct expected file);
void expected_truncating(struct expected file, off_t bytes);
void expected_grown(struct expected file, off_t end);

struct expectation expectation_of(struct expected file);
/* Whether the server has yet to open the file in this run. */
bool expected_is_unopened(struct expected file);
/* Whether the server has not removed the file. */
bool expected_is_current(struct expected file);

/*
 * These compare, and return 0 or else file_lost(). For check_found() and check_map(), `st` is NULL after a
 * call that failed with errno, which is kept if it is no loss. The last two are for open files: the first
 * inode that they see becomes the expected one.
 */
int check_length(const struct expectation *before, off_t bytes);
int check_found(const struct expectation *before, const struct stat *st);
int check_file(const struct expectation *before, const struct stat *st);
int check_map(const struct expectation *before, const struct stat *st);
/* Like check_file(), with a system call of its own. */
int check_descriptor(int fd);

/* The entry of an open file. */
struct expected expected_of(int fd);
void expected_set(int fd, struct expected file);

#pragma GCC visibility pop
#endif
