/*
 * Clears the dead mark (LP_DEAD) of a B-tree posting list on every server, when a row is added to that list.
 *
 * Such marks are not logged, so a server that replays our WAL may have one that this primary lacks. This
 * primary may then add a live row to the list, and PostgreSQL's redo keeps the mark, which hides the row
 * after a promotion. PostgreSQL's own primary prevents that with full-page images. We log the one byte that
 * has the mark instead, before the row can be committed. docs/architecture/changes-without-wal.md has the
 * whole rule.
 */
#ifndef OPENAURORA_PAGEIN_POSTING_SPLITS_H
#define OPENAURORA_PAGEIN_POSTING_SPLITS_H

#pragma GCC visibility push(hidden)

/* Wraps the insertion into B-trees. Returns as replace_builtin(). */
int posting_splits_join(void);

#pragma GCC visibility pop
#endif
