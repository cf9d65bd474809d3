/*
 * Writes to free space maps and init forks: PostgreSQL does not log them, so the daemon puts them into the log itself (unlogged-blocks.ts). Each write is
 * noted in the file MAPS/written, if there is one, as a line: path below the data directory, first block, blocks. So are writes of sequences, whose
 * exact values a clean stop logs (sequences.ts).
 */
#ifndef OPENAURORA_PAGEIN_WRITTEN_H
#define OPENAURORA_PAGEIN_WRITTEN_H

#include <stddef.h>
#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* Names of the open files whose writes may be noted, by descriptor; NULL for any other. */
extern char *written_names[];
#define WRITTEN_FD_MAX 65536

/* `rel` has just been opened as `fd`. */
void written_opened(int fd, const char *rel);
void written_forget(int fd);
void written_note(int fd, const void *bytes, off_t offset, size_t size);

static inline void written_closed(int fd)
{
    if (fd >= 0 && fd < WRITTEN_FD_MAX && written_names[fd]) written_forget(fd);
}

/* To be called for each write when it is done. Returns its result, and leaves errno as it is. `bytes`: NULL unless they are in one piece. */
static inline ssize_t written(int fd, const void *bytes, off_t offset, ssize_t result)
{
    if (result > 0 && fd >= 0 && fd < WRITTEN_FD_MAX && written_names[fd]) written_note(fd, bytes, offset, (size_t) result);
    return result;
}

#pragma GCC visibility pop
#endif
