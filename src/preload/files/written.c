#define _GNU_SOURCE
#include "written.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../cache/page-rule.h"
#include "../layers.h"

char *written_names[WRITTEN_FD_MAX];

/* 1259, 1259_fsm, 1259_init.1; not t3_1259_fsm, which is a temporary table's. */
static bool is_recorded(const char *rel)
{
    const char *name = strrchr(rel, '/');
    if (!name || *++name < '1' || *name > '9') return false;
    name += strspn(name, "0123456789");
    return *name == '\0' || strncmp(name, "_fsm", 4) == 0 || strncmp(name, "_init", 5) == 0;
}

static bool is_main_fork(const char *rel) { return !strchr(strrchr(rel, '/'), '_'); }

void written_opened(int fd, const char *rel)
{
    written_closed(fd); /* left over only if the descriptor was closed without our close() */
    if (fd >= 0 && fd < WRITTEN_FD_MAX && is_recorded(rel)) written_names[fd] = strdup(rel);
}

void written_forget(int fd)
{
    int saved = errno;
    free(written_names[fd]);
    written_names[fd] = NULL;
    errno = saved;
}

/*
 * The daemon replaces the file with a new one and then reads the old one. A process that had already opened
 * the old one may be too late, so it records the write again.
 */
void written_record(int fd, const void *bytes, off_t offset, size_t size)
{
    if (is_main_fork(written_names[fd]) &&
        !(bytes && offset == 0 && size == BLOCK_SIZE && page_is_sequence(bytes)))
        return;
    char path[PATH_MAX], line[PATH_MAX + 32];
    struct stat opened, now;
    int saved = errno;
    off_t first = offset / BLOCK_SIZE, end = (offset + (off_t) size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    int length = snprintf(line, sizeof line, "%s %lld %lld\n", written_names[fd], (long long) first,
                          (long long) (end - first));
    bool again = map_path(path, "written") == 0;
    while (again) {
        int list_fd = real.open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
        if (list_fd < 0) break; /* no daemon collects the writes, as on a replica */
        if (real.write(list_fd, line, (size_t) length) != length)
            complain("%s: could not record a write: %s", written_names[fd], strerror(errno));
        again = fstat(list_fd, &opened) == 0 && fstatat(AT_FDCWD, path, &now, 0) == 0 &&
                (opened.st_ino != now.st_ino || opened.st_dev != now.st_dev);
        real.close(list_fd);
    }
    errno = saved;
}
