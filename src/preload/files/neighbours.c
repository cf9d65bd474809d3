#define _GNU_SOURCE
#include "neighbours.h"

#include "../cache/page-rule.h"
#include "borrowed.h"

#define GROUP_BLOCKS 32
/* Large enough that sparse reads of a big table do not fill an eighth of a region by chance. */
#define REGION_BLOCKS 512
#define DENSE_BLOCKS (REGION_BLOCKS / 8)

static const struct range none = {0, 0};
static bool is_disabled;
static struct range given;

void neighbours_disable(void) { is_disabled = true; }

void neighbours_are(struct range group) { given = group; }

uint32_t count_remote(const struct tracked *t, struct range r)
{
    uint32_t count = 0;
    for (uint32_t b = r.first; b < r.end; b++) count += state_of(t, b) == REMOTE;
    return count;
}

struct range group_of(const struct tracked *t, uint32_t block, uint32_t length)
{
    if (given.first < given.end) return (struct range){given.first, given.end < length ? given.end : length};
    if (is_disabled || length < REGION_BLOCKS) return none;
    /* A block that follows a present one may be part of a scan, which the page agent reads ahead of. */
    if (block == 0 || state_of(t, block - 1) != REMOTE) return none;
    uint32_t region = block / REGION_BLOCKS * REGION_BLOCKS, first = block / GROUP_BLOCKS * GROUP_BLOCKS;
    if (region > length - REGION_BLOCKS) region = length - REGION_BLOCKS;
    uint32_t present = REGION_BLOCKS - count_remote(t, (struct range){region, region + REGION_BLOCKS});
    if (present < DENSE_BLOCKS || !file_may_leave(t->rel)) return none;
    struct range group = {first, first + GROUP_BLOCKS < length ? first + GROUP_BLOCKS : length};
    /* Blocks that can be borrowed are not worth fetching. */
    return 2 * count_lent(t, group) > count_remote(t, group) ? none : group;
}

/* Storage may not have a changed block as of the LSN at which absent ones are read. */
static bool is_stored(const struct tracked *t, uint32_t block)
{
    int state = state_of(t, block);
    return state == REMOTE || state == PRESENT;
}

struct range neighbours_in(const struct tracked *t, uint32_t block, struct range group)
{
    struct range r = {block, block + 1};
    for (uint32_t b = block; b > group.first && is_stored(t, b - 1); b--)
        if (state_of(t, b - 1) == REMOTE) r.first = b - 1;
    for (uint32_t b = block + 1; b < group.end && is_stored(t, b); b++)
        if (state_of(t, b) == REMOTE) r.end = b + 1;
    uint32_t absent = count_remote(t, r);
    return absent > 1 && 2 * absent >= r.end - r.first ? r : none;
}
