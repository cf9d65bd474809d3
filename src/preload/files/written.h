/*
 * Tracks writes to free space maps and init forks. PostgreSQL does not log them, so the daemon adds them to
 * the WAL itself (unlogged-blocks.ts). If the file MAPS/written exists, each write appends a line to it: the
 * relative path, the first block and the number of blocks. Writes of sequences are recorded too, because a
 * clean stop logs their exact values (sequences.ts).
 */
#ifndef OPENAURORA_PAGEIN_WRITTEN_H
#define OPENAURORA_PAGEIN_WRITTEN_H

#include <stddef.h>
#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* The names of the open files whose writes may be recorded, by descriptor; NULL for all others. */
extern char *written_names[];
#define WRITTEN_FD_MAX 65536

/* `rel` has just been opened as `fd`. */
void written_opened(int fd, const char *rel);
void written_forget(int fd);
void written_record(int fd, const void *bytes, off_t offset, size_t size);

static inline const char *written_name(int fd)
{
    return fd >= 0 && fd < WRITTEN_FD_MAX ? written_names[fd] : NULL;
}

static inline void written_closed(int fd)
{
    if (written_name(fd)) written_forget(fd);
}

/*
 * Call this after each write. Returns its result and preserves errno. `bytes` is NULL unless they are
 * contiguous.
 */
static inline ssize_t written(int fd, const void *bytes, off_t offset, ssize_t result)
{
    if (result > 0 && written_name(fd)) written_record(fd, bytes, offset, (size_t) result);
    return result;
}

#pragma GCC visibility pop
#endif
