/*
 * A block's stamp and checksum, as its file's map has them. docs/architecture/stamps.md explains both, and
 * stamps.ts reads the same format.
 */
#ifndef OPENAURORA_PAGEIN_STAMPS_H
#define OPENAURORA_PAGEIN_STAMPS_H

#include <stdbool.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

struct stamp {
    /* The page depends on no WAL after this. */
    uint64_t lsn;
    uint32_t checksum;
    /* The flags below, and above them a count of writes. */
    uint32_t state;
};

/* In the place of an LSN: never written; storage's page, as of an unknown LSN; written by a process that
 * knows no position. */
#define STAMP_NONE 0
#define STAMP_FETCHED 1
#define STAMP_UNKNOWN UINT64_MAX

/* BUSY: a write has begun. LOCAL: storage's page cannot replace this one (page_is_replaceable()). */
enum { STAMP_BUSY = 1, STAMP_LOCAL = 2, STAMP_FLAGS = 3 };

/* Whether a file gets a map with stamps, by its path below the data directory. */
bool file_has_stamps(const char *rel);

/* In both, NULL stands for a page of zeros. */
uint32_t checksum_of(const void *page, uint32_t block, uint64_t lsn);
bool stamp_matches(struct stamp stamp, const void *page, uint32_t block);

#pragma GCC visibility pop
#endif
