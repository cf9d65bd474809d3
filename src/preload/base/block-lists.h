/* Sorted lists of ranges of blocks in main forks. src/engine/pages/block-list.ts has the same format. */
#ifndef OPENAURORA_PAGEIN_BLOCK_LISTS_H
#define OPENAURORA_PAGEIN_BLOCK_LISTS_H

#include <stdint.h>

/* With tablespace and relation 0, it stands for a whole database. */
struct block_range {
    uint32_t tablespace, database, relation, first, last;
};

/* The order of a list, for qsort() and bsearch(). Ranges that overlap are equal. */
static inline int compare_ranges(const void *one, const void *other)
{
    const struct block_range *a = one, *b = other;
    if (a->tablespace != b->tablespace) return a->tablespace < b->tablespace ? -1 : 1;
    if (a->database != b->database) return a->database < b->database ? -1 : 1;
    if (a->relation != b->relation) return a->relation < b->relation ? -1 : 1;
    return (a->first > b->last) - (a->last < b->first);
}

#endif
