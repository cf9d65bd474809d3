/* The list of a directory's files that are created on first use (late.h). */
#ifndef OPENAURORA_PAGEIN_LATE_LIST_H
#define OPENAURORA_PAGEIN_LATE_LIST_H

#include <stdint.h>
#include <sys/stat.h>

#include "databases.h"

/* The sorted list as storage sends it (packed-forks.ts). It is followed by one state byte per entry. */
struct late_file {
    uint32_t spc, db, rel;
    uint8_t fork;
    uint32_t nblocks;
} __attribute__((packed));
struct late_contents {
    uint32_t magic, count;
    struct late_file files[];
};

/*
 * A waiting file exists only in the list. Once it is done the list is irrelevant: the file exists like any
 * other, or has been removed.
 */
enum { FILE_WAITS = 0, FILE_DONE = 1 };

struct late_list {
    struct late_list *next;
    struct place place;
    struct late_contents *contents;
    uint8_t *states;
    /* What stat() reports of a waiting file, apart from its length. */
    struct stat st;
    /* The file that is mapped; NULL for the list of a copy (copy-table.h). */
    const char *path;
};

#endif
