/*
 * Chooses the absent blocks to fetch along with one that is read at random. A request costs about as much as
 * eight more pages in it. So once an eighth of a region has been read, its requests have cost as much as the
 * whole region would have, and the rest is fetched in groups. If the reads stop just then, that at most
 * doubles their cost; if they continue, the region is complete after a fraction of the requests.
 */
#ifndef OPENAURORA_PAGEIN_NEIGHBOURS_H
#define OPENAURORA_PAGEIN_NEIGHBOURS_H

#include "maps.h"

#pragma GCC visibility push(hidden)

/* From now on this process fetches only the blocks that it reads. */
void neighbours_disable(void);
/* Gives the group of this process's next reads, which must lie within it. An empty one ends that. */
void neighbours_are(struct range group);

uint32_t count_remote(const struct tracked *t, struct range r);

/*
 * The group of an absent block, in a file of `length` mapped blocks. Empty if the block should be fetched
 * alone. This is only advice, so it needs no lock.
 */
struct range group_of(const struct tracked *t, uint32_t block, uint32_t length);

/*
 * The part of the group to fetch in one request. It contains `block`, and only REMOTE and PRESENT blocks.
 * Empty if too few of them are absent. The caller holds the lock on the group.
 */
struct range neighbours_in(const struct tracked *t, uint32_t block, struct range group);

#pragma GCC visibility pop
#endif
