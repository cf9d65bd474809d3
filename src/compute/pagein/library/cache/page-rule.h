/*
 * The rule that keeps a page right. A block may leave the disk only if the page that comes back from storage, with its note put in, serves
 * PostgreSQL as the local one would. A block that was fetched and not written since may always leave again. A written one may when all of this holds:
 *
 *   1. It is in a main fork. Other forks and the SLRUs are not logged exactly.
 *   2. Storage has every change: the block was not written since it became SETTLING, storage has applied the log up to a later LSN and has a block
 *      at this place there, and reads are as of that LSN or later. (disk-cache.ts and keep_settled() in sweep.c establish this.)
 *   3. The page is logged: it is all zeros, or has a real LSN. That excludes indexes in the making and pages that were only prepared; unlogged
 *      relations, whose pages may have the LSN of their init fork, fail rule 2. A sequence stays too: the log has its value up to 32 ahead.
 *   4. Each field that redo does not restore is noted, or not needed. PostgreSQL's list of them is bufmask.c and the *_mask functions. A promoted
 *      standby works with such pages, so only work that is under way can miss one:
 *
 *      Noted, and put back by restore_page()
 *        heap: t_cid, HEAP_COMBOCID              A transaction tells its earlier rows from later ones by them. Noted while it may run; a page
 *                                                with more than CID_RUNS runs of them stays.
 *        B-tree: btpo_cycleid, BTP_SPLIT_END     VACUUM finds pages that split behind it by them. An old id that comes back with a page image
 *                                                costs it a second visit, no more.
 *      The page stays
 *        heap: token of a speculative insertion  Sessions that insert the same key wait for it; it lasts for a moment.
 *      Restored by redo after all
 *        heap: lock bits, freezing               They are logged, and masked only along with the hints.
 *        PD_ALL_VISIBLE                          Writers clear the visibility map by it. Storage skips no record that sets it.
 *        page LSN; GiST: NSN, F_FOLLOW_RIGHT     Scans notice a change or a split by them. Masked because they are set after the record's image
 *                                                is taken. Where a hint alone raised the LSN, the older one is as true.
 *        GIN: pd_prune_xid, link of a deleted    The transaction id says when the page may be reused; scans step over the page by the link.
 *          tree page
 *      Not needed
 *        heap: commit status bits                pg_xact has the same.
 *        heap: pd_prune_xid, PD_PAGE_FULL,       Hints for pruning and for finding a free item.
 *          PD_HAS_FREE_LINES
 *        B-tree, hash, GiST: dead items, and     The heap says the same.
 *          the page's flag for them
 *        GIN: deleted pages of the pending list  A scan locks the next page before it lets go of the last, so it never reaches one.
 *        hash: unused pages                      Initialised again when they are used.
 *        BRIN_EVACUATE_PAGE                      The page is pinned while it is emptied, so it is not read from the file meanwhile.
 *        SP-GiST: last used pages                Checked at each use.
 *        free space, padding, checksum           Never read; data checksums are off. This is all that generic records and sequences mask.
 *
 * With a new major version of PostgreSQL, go through its list again. docs/architecture/compute.md has the argument for rule 2.
 */
#ifndef OPENAURORA_PAGEIN_PAGE_RULE_H
#define OPENAURORA_PAGEIN_PAGE_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "../base/layouts.h"
#include "../layers.h"

#pragma GCC visibility push(hidden)

/* Command ids of neighbouring tuples: those of a loop go up by the same step. */
struct cid_run {
    uint16_t first, count;
    uint32_t cid;
    int16_t step;
    uint16_t combo;
};

#define CID_RUNS 10

/* All zeros: storage's page is the same. */
struct note {
    uint32_t runs;
    uint16_t cycle_id, split_end;
    struct cid_run run[CID_RUNS];
};

/* The end of the log after the blocks became SETTLING, which storage has applied, and the oldest transaction that ran then; 0: none. */
struct moment {
    uint64_t lsn;
    uint32_t oldest_xid;
};

/* Whether the first page of a main fork is that of a sequence. */
bool page_is_sequence(const uint8_t *page);
/* Rule 1, by the file's path below the data directory. */
bool file_may_leave(const char *rel);
/* Rules 3 and 4, for a page that rule 2 has let pass. Fills `note`. */
bool page_may_leave(const uint8_t *page, uint32_t file_blocks, struct moment then, struct note *note);
/* Puts the noted fields back into the page that came from storage. */
void restore_page(const struct note *note, uint8_t *page);

#pragma GCC visibility pop
#endif
