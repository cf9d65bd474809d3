/*
 * Streams on files that have a map, which stdio would read without calling our read(), as
 * pg_read_binary_file() does; and streams on what stands in for a settings file.
 */
#define _GNU_SOURCE
#undef _FILE_OFFSET_BITS /* fopen64 is defined here as a function of its own */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/types.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../clients/settings-files.h"
#include "../files/maps.h"
#include "promote.h"

/* The descriptor is the cookie; read() and close() are those of io.c. */
static ssize_t read_on(void *cookie, char *buf, size_t size)
{
    return read((int) (intptr_t) cookie, buf, size);
}

static int seek_to(void *cookie, off64_t *offset, int whence)
{
    off_t at = lseek((int) (intptr_t) cookie, *offset, whence);
    if (at < 0) return -1;
    *offset = at;
    return 0;
}

static int end(void *cookie) { return close((int) (intptr_t) cookie); }

/* Creates a read-only stream that owns the descriptor. On failure closes it, and returns NULL with errno. */
static FILE *stream_of(int fd)
{
    FILE *stream = fopencookie((void *) (intptr_t) fd, "r",
                               (cookie_io_functions_t){.read = read_on, .seek = seek_to, .close = end});
    if (stream) return stream;
    int saved = errno;
    close(fd);
    errno = saved;
    return NULL;
}

static FILE *open_stream(const char *path, const char *mode)
{
    ready();
    if (mode[0] != 'r') return refuses_promotion(path) ? NULL : real.fopen(path, mode);
    char *rules = access_rules_for(path);
    if (rules) return fmemopen(rules, strlen(rules), "r");
    FILE *copy = settings_copy_for(path);
    if (copy) return copy;
    int fd = mappable(path) ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (tracked(fd)) return stream_of(fd);
    if (fd >= 0) close(fd);
    return real.fopen(path, mode);
}

FILE *fopen(const char *path, const char *mode) { return open_stream(path, mode); }
FILE *fopen64(const char *path, const char *mode) { return open_stream(path, mode); }
