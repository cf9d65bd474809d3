/*
 * Ordinary standbys need full-page images to repair the pages that a crash has torn. So the WAL has them
 * while such a client may exist. The daemon decides that at each checkpoint (slots/standbys.ts).
 */
#ifndef OPENAURORA_PAGEIN_STANDBYS_H
#define OPENAURORA_PAGEIN_STANDBYS_H

#include <stdint.h>

#pragma GCC visibility push(hidden)

/* 0, or -1 with errno. */
int standbys_join(void);

/* A WAL sender calls it before each piece of physical WAL. Ends the session if that WAL would not be safe. */
void standbys_stream(void);

/* Reports a file that this process is about to open. Raises an error if a base backup would not be safe. */
void standbys_opening(const char *path);

/*
 * For the checkpointer of a primary. `report` tells the daemon where the WAL ended when a client was last
 * served, and whether images are logged. It returns 0 once the gate has the answer.
 */
void standbys_checkpoint(int (*report)(uint64_t served, uint64_t has_images));

#pragma GCC visibility pop
#endif
