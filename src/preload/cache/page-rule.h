/*
 * The rule for evicting a block. A block may leave the disk only if the page that comes back from storage,
 * with its fixup applied, is as good for PostgreSQL as the local one. A block that has not been written since
 * it was fetched can always be evicted. A written block can be when all of the following hold:
 *
 *   1. It belongs to a main fork. Other forks and the SLRUs are not logged exactly.
 *   2. Storage has every change: the block has not been written since it became SETTLING, storage has applied
 *      the WAL up to a later LSN and has this block there, and reads use that LSN or a later one.
 *      (disk-cache.ts and keep_settled() in sweep.c establish this.)
 *   3. The page is logged: it is all zeros or has a real LSN. That excludes indexes under construction and
 *      pages that were only initialized. Unlogged relations, whose pages may carry the LSN of their init
 *      fork, fail rule 2. A sequence stays too, because its value in the WAL is up to 32 ahead.
 *   4. Every field that redo does not restore is either saved in the fixup or not needed. PostgreSQL lists
 *      these fields in bufmask.c and the *_mask functions. A promoted standby works with such pages, so only
 *      operations in progress can miss one.
 *
 * Saved in the fixup, and put back by restore_page():
 *   - heap: t_cid, HEAP_COMBOCID. A transaction uses them to tell its earlier rows from later ones. They are
 *     saved while it may be running. A page with more than CID_RUNS runs of them stays.
 *   - B-tree: btpo_cycleid, BTP_SPLIT_END. VACUUM uses them to find pages that split behind it. An old id
 *     that comes back with a page image only costs a second visit.
 *
 * The page stays:
 *   - heap: the token of a speculative insertion. Sessions that insert the same key wait for it, and it lasts
 *     only a moment.
 *
 * Restored by redo after all:
 *   - heap: lock bits, freezing. They are logged, and only masked along with the hint bits.
 *   - PD_ALL_VISIBLE. Writers rely on it to clear the visibility map. Storage skips no record that sets it.
 *   - the page LSN; GiST: NSN, F_FOLLOW_RIGHT. Scans use them to notice a change or a split. They are masked
 *     because they are set after the record's image is taken. If only a hint raised the LSN, the older one is
 *     just as valid.
 *   - GIN: pd_prune_xid and the link of a deleted tree page. The transaction id says when the page may be
 *     reused, and scans follow the link past the page.
 *
 * Not needed:
 *   - heap: commit status bits. pg_xact has the same information.
 *   - heap: pd_prune_xid, PD_PAGE_FULL, PD_HAS_FREE_LINES. Hints for pruning and for finding a free item.
 *   - B-tree, hash, GiST: dead items, and the page's flag for them. The heap has the same information.
 *     Other servers may keep marks that this one loses: see posting-splits.h.
 *   - GIN: deleted pages of the pending list. A scan locks the next page before it releases the previous one,
 *     so it never reaches them.
 *   - hash: unused pages. They are initialized again before use.
 *   - BRIN_EVACUATE_PAGE. The page is pinned while it is emptied, so it is not read from the file meanwhile.
 *   - SP-GiST: last used pages. Their free space is checked at each use, and the file keeps its length.
 *   - free space, padding, the checksum. They are never read, as data checksums are off. Generic records and
 *     sequences mask nothing else.
 *
 * Review PostgreSQL's list for every new major version. docs/architecture/compute.md argues for rule 2.
 */
#ifndef OPENAURORA_PAGEIN_PAGE_RULE_H
#define OPENAURORA_PAGEIN_PAGE_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "../base/layouts.h"
#include "../layers.h"

#pragma GCC visibility push(hidden)

/* Command ids of adjacent tuples. Those written by a loop increase by a constant step. */
struct cid_run {
    uint16_t first, count;
    uint32_t cid;
    int16_t step;
    uint16_t combo;
};

#define CID_RUNS 10

/* The fields that redo does not restore. All zeros if storage's page needs no correction. */
struct fixup {
    uint32_t runs;
    uint16_t cycle_id, split_end;
    struct cid_run run[CID_RUNS];
};

/*
 * The end of the WAL after the blocks became SETTLING, which storage has applied, and the oldest transaction
 * that was running then (0 if none).
 */
struct moment {
    uint64_t lsn;
    uint32_t oldest_xid;
};

/* Whether the first page of a main fork is that of a sequence. */
bool page_is_sequence(const uint8_t *page);
/* Rule 1, by the file's path below the data directory. */
bool file_may_leave(const char *rel);
bool file_is_slru(const char *rel);
/* Whether the file's relation has an init fork. */
bool file_is_unlogged(const char *rel);
/*
 * Rules 3 and 4 for a damaged block, which gets no fixup. The first is asked when a page is written, and the
 * second of the page that storage has in its place.
 */
bool page_is_replaceable(const uint8_t *page);
bool page_may_lack_cids(const uint8_t *page, uint32_t oldest_xid);
/* Checks rules 3 and 4 for a page that has passed rule 2. Fills `fixup`. */
bool page_may_leave(const uint8_t *page, uint32_t file_blocks, struct moment then, struct fixup *fixup);
/* Clears the commit status bits and the hints for pruning in a logged heap page. False for any other page. */
bool clear_heap_hints(uint8_t *page);
/* Clears a heap page's pd_prune_xid, so that only VACUUM prunes it, until its next change. */
void defer_pruning(uint8_t *page);
/* Whether a reader may set a commit status bit in this page. */
bool page_may_get_hints(const uint8_t *page);
/*
 * Whether a lender's page may stand for storage's (docs/architecture/borrowing.md). `block` counts within the
 * relation. It clears a B-tree's dead marks.
 */
bool take_borrowed(uint8_t *page, uint32_t block, bool is_of_primary);
/* Puts the saved fields back into a page that came from storage. */
void restore_page(const struct fixup *fixup, uint8_t *page);

#pragma GCC visibility pop
#endif
