/*
 * PostgreSQL sets hint bits in nearly every heap page that it reads from storage, and so writes it. That
 * would put the blocks on the disk that were to stay in the pool. So the write of an absent block is dropped
 * if it has nothing but new hints, which the page rule does not need.
 *
 * Setting the hints again takes time. So while the disk has room, only a block's first such write is dropped.
 */
#ifndef OPENAURORA_PAGEIN_HINTS_H
#define OPENAURORA_PAGEIN_HINTS_H

#include "maps.h"

#pragma GCC visibility push(hidden)

/* Without this call, before the first fork, no write is dropped. */
void hints_configure(void);

/* Notes pages that a reader has got, and that stay REMOTE. */
void hints_note(const struct tracked *t, struct range run, const char *pages);

/* Whether the write of this page to a block of the mapped part can be dropped. It needs no lock. */
bool hints_drop(const struct tracked *t, uint32_t block, const char *page);

#pragma GCC visibility pop
#endif
