/*
 * Reads the absent blocks of a database that this run has copied from the files of its template, as a branch
 * borrows its parent's. The copy began with a checkpoint, so the template's files had all its changes. A
 * later write gets a stamp after the copy's point, and so does a later fetch, because the daemon raises the
 * read LSN for each copy. So a present block with a stamp of at most that point is still the page that was
 * copied.
 */
#ifndef OPENAURORA_PAGEIN_TEMPLATES_H
#define OPENAURORA_PAGEIN_TEMPLATES_H

#include "maps.h"

#pragma GCC visibility push(hidden)

/*
 * Returns the pages of the REMOTE blocks `r`, at most RUN_MAX, if the template has them all; otherwise NULL.
 * The caller holds agent_lock() for as long as it uses them.
 */
const char *template_pages(const struct tracked *t, struct range r);
/* Whether that would probably succeed. */
bool template_has(const struct tracked *t, struct range r);

#pragma GCC visibility pop
#endif
