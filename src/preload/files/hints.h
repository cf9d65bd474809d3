/*
 * PostgreSQL sets hint bits in nearly every heap page that it reads from storage, and so writes it. That
 * would put the blocks on the disk that were to stay in the pool, or in a lender's files. So the write of an
 * absent block is dropped if it has nothing but new hints, which the page rule does not need.
 *
 * A note of what was read proves that: every change raises the page's LSN. Only a copy of a database brings a
 * page back with its old LSN, perhaps under a name that a noted file had. A copy extends its files, and a new
 * file's map says REMOTE beyond its end too. So a write that extends a file is never dropped.
 *
 * Setting the hints again takes time. So while the disk has room, only a block's first such write is dropped.
 */
#ifndef OPENAURORA_PAGEIN_HINTS_H
#define OPENAURORA_PAGEIN_HINTS_H

#include "maps.h"

#pragma GCC visibility push(hidden)

/* Without this call, before the first fork, no write is dropped. `always`: also while the disk has room. */
void hints_configure(bool always);
bool hints_are_always_dropped(void);

/* Notes pages that a reader has got, and that stay REMOTE. */
void hints_note(const struct tracked *t, struct range run, const char *pages);
void hints_note_borrowed(const struct tracked *t, uint32_t block, const char *page);
bool hints_was_borrowed(const struct tracked *t, uint32_t block);

/* Whether the write of this page can be dropped. The file has `length` blocks. It needs no lock. */
bool hints_drop(const struct tracked *t, uint32_t length, uint32_t block, const char *page);

/* Whether two heap pages are the same except for their hints. */
bool hints_alone_differ(const char *page, const char *other);

#pragma GCC visibility pop
#endif
