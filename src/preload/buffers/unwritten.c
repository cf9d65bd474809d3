#include "unwritten.h"

#include <stdlib.h>

#include "../base/server.h"

static int by_block(const void *one, const void *other)
{
    struct block_range a = range_of(one), b = range_of(other);
    return compare_ranges(&a, &b);
}

int find_unwritten(struct buffer *found)
{
    int count = 0;
    for (int id = 0; id < *server.NBuffers; id++) {
        const struct buffer_descriptor *descriptor = &(*server.BufferDescriptors)[id];
        uint32_t state = __atomic_load_n(&descriptor->state, __ATOMIC_ACQUIRE);
        bool is_in_use = (state & (BUFFER_PINS | BUFFER_LOCKED)) != 0;
        if (descriptor->id != id) return -1;
        if ((state & BUFFER_HAS_TAG) && (state & BUFFER_PERMANENT) && descriptor->tag.fork == MAIN_FORK &&
            (is_in_use || (state & BUFFER_DIRTY)))
            found[count++] = (struct buffer){descriptor->tag, is_in_use || !(state & BUFFER_VALID) ? -1 : id};
    }
    qsort(found, (size_t) count, sizeof *found, by_block);
    return count;
}
