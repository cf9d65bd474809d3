/*
 * Reads, writes and truncates files whose maps are in memory (small-maps.h), under the map's lock. Only the
 * plain cases are handled here. Each function returns false if the call needs the map on the disk, as does
 * the repair of a block. After true, the last argument has the call's result, with errno.
 */
#ifndef OPENAURORA_PAGEIN_SMALL_FILES_H
#define OPENAURORA_PAGEIN_SMALL_FILES_H

#include <sys/uio.h>

#include "maps.h"

#pragma GCC visibility push(hidden)

bool small_read(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset,
                ssize_t *done);
bool small_write(const struct tracked *t, int fd, const struct iovec *iov, int count, off_t offset,
                 ssize_t *done);
bool small_truncate(const struct tracked *t, int fd, off_t size, int *result);

#pragma GCC visibility pop
#endif
