/*
 * The loans of a compute, which its daemon publishes in MAPS/loans (PROTOCOL.md), and the reading of
 * a lender's files. docs/architecture/borrowing.md gives the reason for each check.
 */
#ifndef OPENAURORA_PAGEIN_LOAN_H
#define OPENAURORA_PAGEIN_LOAN_H

#include <stdbool.h>

#include "../cache/stamps.h"
#include "../layers.h"

#pragma GCC visibility push(hidden)

/* Has PostgreSQL count the descriptors that each process keeps open for loans. Call it in the postmaster. */
void loans_join(void);

/* Takes the daemon's newest loans. Returns whether they are others than before. */
bool loans_refresh(void);

/*
 * Reads the stamps of the blocks `r` from another file's map, and clears the places in `wanted` of those that
 * are absent there, or may depend on WAL after `point`. False if the map cannot be read.
 */
bool find_unchanged(int map_fd, uint64_t point, struct range r, bool *wanted, struct stamp *stamps);

/*
 * Reads those of the blocks `r`, at most RUN_MAX, that are `wanted` and that a lender has as of the branch
 * point. Clears their places in `wanted`, and returns their number. The other wanted pages may be
 * overwritten. If `pages` is NULL, it only says which blocks a read would probably get.
 */
uint32_t loans_read(const char *rel, struct range r, bool *wanted, char *const *pages);

#pragma GCC visibility pop
#endif
