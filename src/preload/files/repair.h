/* Reads a block that may be damaged, and repairs it from storage. docs/architecture/stamps.md has the cases.
 */
#ifndef OPENAURORA_PAGEIN_REPAIR_H
#define OPENAURORA_PAGEIN_REPAIR_H

#include "maps.h"

#pragma GCC visibility push(hidden)

/*
 * Fills `page` with a block that is in the file, and with zeros beyond the file's end. The caller holds the
 * block's lock, but not agent_lock(). Returns 0, or -1 with errno.
 */
int read_verified(const struct tracked *t, int fd, int lock_fd, uint32_t block, char *page,
                  int64_t deadline_ms);

#pragma GCC visibility pop
#endif
