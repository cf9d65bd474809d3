/* Finds the shared buffers whose blocks in the files may lack a change. */
#ifndef OPENAURORA_PAGEIN_UNWRITTEN_H
#define OPENAURORA_PAGEIN_UNWRITTEN_H

#include "../base/block-lists.h"
#include "../base/layouts.h"

#pragma GCC visibility push(hidden)

struct buffer {
    struct buffer_tag tag;
    /* -1 if its page may be half changed. */
    int id;
};

static inline struct block_range range_of(const struct buffer_tag *tag)
{
    return (struct block_range) {tag->tablespace, tag->database, tag->relation, tag->block, tag->block};
}

/*
 * Finds the buffers of main forks that are dirty or pinned, and sorts them. An update in place is logged
 * before its buffer is marked dirty, but not before it is pinned. Returns their number; -1 if the descriptors
 * are damaged. It takes no lock: a buffer whose tag changes meanwhile has been written or discarded.
 */
int find_unwritten(struct buffer *found);

#pragma GCC visibility pop
#endif
