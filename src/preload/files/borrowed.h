/*
 * The borrower's side of a loan: which of its own blocks may come from a lender. Nothing here takes a lock
 * on a block, or changes its mark.
 */
#ifndef OPENAURORA_PAGEIN_BORROWED_H
#define OPENAURORA_PAGEIN_BORROWED_H

#include "maps.h"

#pragma GCC visibility push(hidden)

/* Call it before the first fork. Returns whether this compute borrows. */
bool borrowing_configure(void);
bool borrowing_is_checked(void);
bool may_borrow(const struct tracked *t);
/* Whether the next borrowed blocks are to be written to this compute's files, as a replica's are. */
bool borrowing_keeps(void);

/*
 * Reads what it can of the blocks `r`, at most RUN_MAX, sets `is_borrowed` for each, and returns their
 * number. With `pages` NULL it reads none, as loans_read().
 */
uint32_t borrow(const struct tracked *t, struct range r, char *const *pages, bool *is_borrowed);
/* How many of these blocks, at most RUN_MAX, a lender seems to have. */
uint32_t count_lent(const struct tracked *t, struct range r);

/* Counts borrowed pages that a reader gets. False if the checked mode has refused one. */
bool borrowed_accept(const struct tracked *t, struct range r, char *const *pages, const bool *is_borrowed);

/* Records that a scan could not borrow this block, and returns whether that is the first time. */
bool is_first_miss(const struct tracked *t, uint32_t block);

/* Clears the places in `wanted` of those absent blocks that this run has had, and so may have changed. */
void refuse_evicted(const struct tracked *t, struct range r, bool *wanted);

/* Call it before a new database gets absent blocks. They are not those of a lender's files of those names. */
void borrowing_exclude_database(uint32_t database);

#pragma GCC visibility pop
#endif
