#define _GNU_SOURCE
#include "page-rule.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../base/pages.h"
#include "../base/paths.h"

_Static_assert(sizeof(struct fixup) == 128, "fixups are addressed by block number");

/*
 * Every cluster's WAL begins after this LSN. Pages that are not logged yet have no LSN, or a small fake one.
 * Those of unlogged indexes grow without limit, so unlogged relations are told by their init forks.
 */
#define FIRST_LSN 0x1000000u
#define SEQUENCE_MAGIC 0x1717u

/* Returns the offset of an item's tuple, or 0 if it has none. */
static uint32_t tuple_at(const uint8_t *page, uint32_t item)
{
    uint32_t at = item_offset(page, item);
    return item_flags(page, item) == LP_NORMAL && at >= ITEMS_AT && at + TUPLE_HEADER <= BLOCK_SIZE ? at : 0;
}

/* TransactionIdFollowsOrEquals */
static bool may_run(uint32_t xid, uint32_t oldest)
{
    return xid >= FIRST_NORMAL_XID && (int32_t) (xid - oldest) >= 0;
}

static bool may_be_inserting(const uint8_t *tuple, uint32_t oldest_xid)
{
    return !(u16_at(tuple + T_INFOMASK) & XMIN_ENDED) && may_run(u32_at(tuple + T_XMIN), oldest_xid);
}

static bool may_be_changing(const uint8_t *tuple, uint32_t oldest_xid)
{
    uint32_t mask = u16_at(tuple + T_INFOMASK);
    /* The members of a multixact are not on the page. */
    return !(mask & (XMAX_ENDED | HEAP_XMAX_LOCK_ONLY)) &&
           (mask & HEAP_XMAX_IS_MULTI || may_run(u32_at(tuple + T_XMAX), oldest_xid));
}

/* Returns false if the tuple does not continue the run. */
static bool extend_run(struct cid_run *run, uint32_t item, uint32_t cid, bool combo)
{
    int64_t step = (int64_t) cid - run->cid - (int64_t) run->step * (run->count - 1);
    if (item != (uint32_t) run->first + run->count || combo != run->combo) return false;
    if (run->count == 1 && step >= INT16_MIN && step <= INT16_MAX) run->step = (int16_t) step;
    else if (step != run->step) return false;
    run->count++;
    return true;
}

static bool save_cids(const uint8_t *page, uint32_t oldest_xid, struct fixup *fixup)
{
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        uint32_t at = tuple_at(page, item);
        if (at == 0) continue;
        const uint8_t *tuple = page + at;
        uint32_t mask = u16_at(tuple + T_INFOMASK), cid = u32_at(tuple + T_CID);
        bool inserts = may_be_inserting(tuple, oldest_xid), changes = may_be_changing(tuple, oldest_xid);
        if (inserts && u16_at(tuple + T_CTID_OFFSET) == SPECULATIVE) return false;
        if (!(inserts || changes) || (cid == 0 && !(mask & HEAP_COMBOCID))) continue;
        bool combo = mask & HEAP_COMBOCID;
        if (fixup->runs > 0 && extend_run(&fixup->run[fixup->runs - 1], item, cid, combo)) continue;
        if (fixup->runs == CID_RUNS) return false;
        fixup->run[fixup->runs++] = (struct cid_run){(uint16_t) item, 1, cid, 0, combo};
    }
    return true;
}

/* Fills `fixup`, which is empty. Returns false if the page needs more than a fixup can hold. */
static bool save_fields(const uint8_t *page, uint32_t oldest_xid, struct fixup *fixup)
{
    uint32_t special = u16_at(page + PD_SPECIAL), cycle = u16_at(page + BTPO_CYCLEID);
    if (special == BLOCK_SIZE) return oldest_xid == 0 || save_cids(page, oldest_xid, fixup);
    if (special == BLOCK_SIZE - BTREE_SPECIAL && cycle != 0 && cycle <= MAX_BT_CYCLE_ID) {
        fixup->cycle_id = (uint16_t) cycle;
        fixup->split_end = u16_at(page + BTPO_FLAGS) & BTP_SPLIT_END;
    }
    return true;
}

bool page_is_replaceable(const uint8_t *page)
{
    struct fixup fixup = {0};
    return page_lsn(page) >= FIRST_LSN && save_fields(page, 0, &fixup) && fixup.cycle_id == 0;
}

bool page_may_lack_cids(const uint8_t *page, uint32_t oldest_xid)
{
    if (oldest_xid == 0 || u16_at(page + PD_SPECIAL) != BLOCK_SIZE) return false;
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        uint32_t at = tuple_at(page, item);
        if (at != 0 && (may_be_inserting(page + at, oldest_xid) || may_be_changing(page + at, oldest_xid)))
            return true;
    }
    return false;
}

bool file_is_slru(const char *rel)
{
    return strncmp(rel, "pg_", 3) == 0 && strncmp(rel, "pg_tblspc/", 10) != 0;
}

/* An init fork is never created on first use, so the disk can be asked. */
bool file_is_unlogged(const char *rel)
{
    char init[PATH_MAX], path[PATH_MAX];
    const char *name = basename(rel);
    snprintf(init, sizeof init, "%.*s_init", (int) (name + strspn(name, "0123456789") - rel), rel);
    return data_path(path, init) < 0 || faccessat(AT_FDCWD, path, F_OK, 0) == 0 || errno != ENOENT;
}

/* 1259 and 1259.1; not 1259_vm, nor t3_1259, which is a temporary table's. */
bool file_may_leave(const char *rel)
{
    const char *name = strrchr(rel, '/');
    if (file_is_slru(rel)) return false;
    if (!name || *++name < '1' || *name > '9') return false;
    name += strspn(name, "0123456789");
    return *name == '\0' || (*name == '.' && name[1 + strspn(name + 1, "0123456789")] == '\0');
}

bool page_is_sequence(const uint8_t *page)
{
    return u16_at(page + PD_SPECIAL) == BLOCK_SIZE - 8 && u32_at(page + BLOCK_SIZE - 8) == SEQUENCE_MAGIC;
}

bool page_may_leave(const uint8_t *page, uint32_t file_blocks, struct moment then, struct fixup *fixup)
{
    uint64_t lsn = page_lsn(page);
    memset(fixup, 0, sizeof *fixup);
    if (u16_at(page + PD_UPPER) == 0) return lsn == 0; /* a new page, all zeros */
    if (lsn < FIRST_LSN || lsn > then.lsn) return false;
    if (file_blocks == 1 && page_is_sequence(page)) return false;
    return save_fields(page, then.oldest_xid, fixup);
}

bool clear_heap_hints(uint8_t *page)
{
    if (u16_at(page + PD_SPECIAL) != BLOCK_SIZE || page_lsn(page) < FIRST_LSN) return false;
    put_bits(page + PD_FLAGS, PD_PAGE_FULL, 0);
    memset(page + PD_PRUNE_XID, 0, sizeof(uint32_t));
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        uint32_t at = tuple_at(page, item);
        if (at == 0) continue;
        bool is_frozen = (u16_at(page + at + T_INFOMASK) & XMIN_ENDED) == XMIN_ENDED;
        put_bits(page + at + T_INFOMASK, XMIN_ENDED | XMAX_ENDED, is_frozen ? XMIN_ENDED : 0);
    }
    return true;
}

void defer_pruning(uint8_t *page)
{
    uint32_t xid = u32_at(page + PD_PRUNE_XID);
    if (xid == 0 || u16_at(page + PD_SPECIAL) != BLOCK_SIZE) return;
    /* Another access method may keep data in that field. In a heap it is an xmax or a member of one,
     * or since PostgreSQL 19 an xmin. */
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        uint32_t at = tuple_at(page, item);
        if (at == 0) continue;
        if (u32_at(page + at + T_XMIN) == xid || u32_at(page + at + T_XMAX) == xid ||
            u16_at(page + at + T_INFOMASK) & HEAP_XMAX_IS_MULTI)
            memset(page + PD_PRUNE_XID, 0, sizeof xid);
    }
}

bool page_may_get_hints(const uint8_t *page)
{
    if (u16_at(page + PD_SPECIAL) != BLOCK_SIZE) return false;
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        uint32_t at = tuple_at(page, item), mask = at != 0 ? u16_at(page + at + T_INFOMASK) : UINT16_MAX;
        if (!(mask & XMIN_ENDED) || !(mask & XMAX_ENDED)) return true;
    }
    return false;
}

/* An extension's index may have a B-tree's special space by chance, and other data in the place of items. */
static bool has_index_tuples(const uint8_t *page)
{
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        uint32_t at = item_offset(page, item), size = item_id(page, item) >> 17;
        if (at < u16_at(page + PD_UPPER) || at + size > BLOCK_SIZE - BTREE_SPECIAL ||
            (u16_at(page + at + INDEX_INFO) & INDEX_SIZE_MASK) != size)
            return false;
    }
    return true;
}

/* Like unmarkDeadEntries(). False if the page has such marks, but may not be a B-tree's. */
static bool unmark_dead_entries(uint8_t *page)
{
    if ((u16_at(page + BTPO_FLAGS) & (BTP_LEAF | BTP_DELETED)) != BTP_LEAF) return true;
    bool has_marks = false;
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        if (item_flags(page, item) != LP_DEAD) continue;
        uint32_t id = item_id(page, item) ^ (LP_DEAD ^ LP_NORMAL) << 15;
        memcpy(page + ITEMS_AT + (item - 1) * sizeof id, &id, sizeof id);
        has_marks = true;
    }
    return !has_marks || has_index_tuples(page);
}

bool take_borrowed(uint8_t *page, uint32_t block, bool is_of_primary)
{
    uint32_t special = u16_at(page + PD_SPECIAL);
    if (page_lsn(page) < FIRST_LSN) return false;
    if (special == BLOCK_SIZE) return true;
    if (block == 0) return false;
    if (special == BLOCK_SIZE - BTREE_SPECIAL && u16_at(page + BTPO_CYCLEID) <= MAX_BT_CYCLE_ID)
        return unmark_dead_entries(page);
    return is_of_primary;
}

/*
 * A base backup bypasses shared buffers and may get a page that is newer than its fixup. Items may be gone
 * then, and no other field is touched.
 */
void restore_page(const struct fixup *fixup, uint8_t *page)
{
    if (fixup->cycle_id != 0) {
        put_bits(page + BTPO_CYCLEID, UINT16_MAX, fixup->cycle_id);
        put_bits(page + BTPO_FLAGS, BTP_SPLIT_END, fixup->split_end);
    }
    for (const struct cid_run *run = fixup->run; run < fixup->run + fixup->runs; run++)
        for (uint32_t i = 0; i < run->count && run->first + i <= item_count(page); i++) {
            uint32_t at = tuple_at(page, run->first + i),
                     cid = run->cid + (uint32_t) (run->step * (int32_t) i);
            if (at == 0) continue;
            memcpy(page + at + T_CID, &cid, sizeof cid);
            put_bits(page + at + T_INFOMASK, HEAP_COMBOCID, run->combo ? HEAP_COMBOCID : 0);
        }
}
