#define _GNU_SOURCE
#include "posting-splits.h"

#include <stdlib.h>
#include <string.h>

#include "../base/builtins.h"
#include "../base/pages.h"
#include "../base/server.h"

/* Of the two flag bits of a line pointer, the one that tells LP_DEAD from LP_NORMAL is in this byte. */
#define DEAD_BIT_AT 2

typedef bool (*index_insert)(struct relation *index, uint64_t *values, bool *nulls, const uint8_t *tid,
                             void *table, int unique_check, bool is_unchanged, void *info);

static sql_function btree_handler;
static index_insert btree_insert;
static char *own_functions;

/*
 * PostgreSQL does not tell whether it has split a posting list, but the WAL that it wrote rules that out for
 * nearly all insertions. The size of an index tuple is a multiple of 8, and the record of a split is two
 * bytes longer than that of a plain insertion.
 */
static bool may_have_split(struct wal_usage before)
{
    const volatile struct wal_usage *now = server.pgWalUsage;
    if (now->records == before.records) return false;
    if (now->records > before.records + 1 || now->images != before.images) return true;
    uint64_t excess = (now->bytes - before.bytes - BTREE_INSERT_SIZE) % 8;
    return excess != 0 && excess != RECORD_ORIGIN_SIZE;
}

static bool is_list(const uint8_t *tuple)
{
    return u16_at(tuple + INDEX_INFO) & INDEX_ALT_TID && u16_at(tuple + INDEX_TID_OFFSET) & BT_IS_POSTING;
}

static bool has_row(const uint8_t *tuple, const uint8_t *tid)
{
    if (!is_list(tuple))
        return !(u16_at(tuple + INDEX_INFO) & INDEX_ALT_TID) && !memcmp(tuple, tid, TID_SIZE);
    const uint8_t *list = tuple + u16_at(tuple + INDEX_TID_BLOCK_LOW);
    for (uint32_t i = 0; i < (u16_at(tuple + INDEX_TID_OFFSET) & BT_OFFSET_MASK); i++)
        if (!memcmp(list + i * TID_SIZE, tid, TID_SIZE)) return true;
    return false;
}

/*
 * Returns the item that has this row, if another server may have a mark on it, or else 0. A row that has an
 * item of its own may have been in a list only if the page has changed since: VACUUM can leave it as the last
 * one.
 */
static uint32_t doubtful_item(const uint8_t *page, const uint8_t *tid, uint64_t inserted_at)
{
    for (uint32_t item = 1, items = item_count(page); item <= items; item++) {
        const uint8_t *tuple = page + item_offset(page, item);
        if (has_row(tuple, tid)) return is_list(tuple) || page_lsn(page) > inserted_at ? item : 0;
    }
    return 0;
}

/* Writes a generic record, which every PostgreSQL can replay. The caller has the buffer's exclusive lock. */
static void log_mark(int buffer, uint8_t *page, uint32_t item)
{
    uint16_t fragment[] = {(uint16_t) (ITEMS_AT + (item - 1) * 4 + DEAD_BIT_AT), 1};
    /* The check of generic records would report the other marks, unless replay takes the whole page. */
    bool needs_image = (*server.wal_consistency_checking)[RM_GENERIC];
    server.MarkBufferDirty(buffer);
    server.XLogBeginInsert();
    server.XLogRegisterBuffer(0, buffer, REGBUF_STANDARD | (needs_image ? REGBUF_FORCE_IMAGE : 0));
    server.XLogRegisterBufData(0, fragment, sizeof fragment);
    server.XLogRegisterBufData(0, page + fragment[0], 1);
    set_page_lsn(page, server.XLogInsert(RM_GENERIC, 0));
}

/* PostgreSQL has released the page, so the row's entry is searched for again. */
static void unmark_everywhere(struct relation *index, uint64_t *values, bool *nulls, const uint8_t *tid,
                              void *table)
{
    uint64_t inserted_at = *server.XactLastRecEnd;
    uint8_t *tuple = server.index_form_tuple(index->columns, values, nulls);
    memcpy(tuple, tid, TID_SIZE);
    void *key = server._bt_mkscankey(index, tuple);
    int buffer;
    void *stack = server._bt_search(index, table, key, &buffer, server_major->buffer_exclusive, false);
    if (stack) server._bt_freestack(stack);
    uint8_t *page = (uint8_t *) *server.BufferBlocks + (size_t) (buffer - 1) * BLOCK_SIZE;
    uint32_t item = doubtful_item(page, tid, inserted_at);
    if (item != 0) log_mark(buffer, page, item);
    server._bt_relbuf(index, buffer);
    server.pfree(key);
    server.pfree(tuple);
}

/* An error between the two steps aborts the transaction. Its row is then as dead as a mark says. */
static bool insert(struct relation *index, uint64_t *values, bool *nulls, const uint8_t *tid, void *table,
                   int unique_check, bool is_unchanged, void *info)
{
    struct wal_usage before = *server.pgWalUsage;
    bool is_unique = btree_insert(index, values, nulls, tid, table, unique_check, is_unchanged, info);
    if (may_have_split(before) && index->class_row[server_major->persistence_at] == PERMANENT_RELATION)
        unmark_everywhere(index, values, nulls, tid, table);
    return is_unique;
}

/* PostgreSQL's handler returns a new table of functions at each call, or else a read-only one. */
static uint64_t handler(struct call *call)
{
    char *functions = (char *) (uintptr_t) btree_handler(call);
    if (own_functions) functions = memcpy(own_functions, functions, server_major->constant_routine_size);
    index_insert *place = (index_insert *) (functions + server_major->insert_at);
    btree_insert = *place;
    *place = insert;
    return (uintptr_t) functions;
}

int posting_splits_join(void)
{
    size_t size = server_major->constant_routine_size;
    if (size > 0 && !(own_functions = malloc(size))) return -1;
    return replace_builtin("bthandler", handler, &btree_handler);
}
