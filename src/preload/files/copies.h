/* How databases are copied; see copies.c. */
#ifndef OPENAURORA_PAGEIN_COPIES_H
#define OPENAURORA_PAGEIN_COPIES_H

#include <sys/types.h>

#pragma GCC visibility push(hidden)

/* To be called when the server is joined. */
void copies_join(void);

/* Reports a file that PostgreSQL has just created, which may be the target of a copy. */
void copy_created(int fd);
/*
 * While CREATE DATABASE copies a tracked file, skips the next blocks that storage has, in source and target.
 * Returns how many of `size` bytes remain to be read (all, for any other read), or -1 with errno.
 */
ssize_t copy_skip(int fd, size_t size);

#pragma GCC visibility pop
#endif
