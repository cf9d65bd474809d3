/*
 * A primary's WAL passes through the files in pg_wal on its way to storage, which trusts it. So WAL that
 * storage lacks is written and read only in a segment that is whole, and always in the same file.
 */
#ifndef OPENAURORA_PAGEIN_SEGMENTS_H
#define OPENAURORA_PAGEIN_SEGMENTS_H

#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* Call this in the postmaster. Returns 0, or -1 with errno. */
int segments_join(void);

/* Call this before a write to any descriptor. It does not return if that is a segment, and files are lost. */
void segments_before_write(int fd);
/* Call this after a read from any descriptor that was to end at `end`. Returns `result`, or file_lost(). */
ssize_t segments_after_read(int fd, off_t end, ssize_t result);
/* Call this after any open() that has failed. It preserves errno unless it finds a loss. */
void segments_open_failed(const char *path);

#pragma GCC visibility pop
#endif
