/*
 * Intercepts renames: of postgresql.auto.conf and replication slots, which are stored in the volume first,
 * and of files that have a map.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../files/blocks.h"
#include "../files/late.h"
#include "../wal/slots.h"
#include "names.h"

#define PUT_FILE_MAX (16u << 20)
#define IO_ERROR "58030"

/* For ALTER SYSTEM: stores the new settings in the volume before the file is replaced. */
static int put_file(const char *path, const char *name)
{
    char why[512] = "too large", message[600];
    struct stat st;
    char *content = NULL;
    bool refused = false;
    int result = -1, fd = real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -1;
    if (fstat(fd, &st) < 0) goto out;
    if (st.st_size <= PUT_FILE_MAX && (content = malloc((size_t) st.st_size + 1))) {
        ssize_t n = real.pread(fd, content, (size_t) st.st_size, 0);
        if (n == st.st_size) result = agent_put_file(name, content, (uint32_t) n, why, sizeof why);
        else snprintf(why, sizeof why, "could not read %s", path);
    }
    if (result < 0) {
        int reason = errno == EROFS ? EROFS : EIO; /* EROFS on a replica */
        snprintf(message, sizeof message, "%s: not stored in the volume: %s", name, why);
        complain("%s", message);
        refused = reason != EROFS;
        errno = reason;
    }
out:;
    int saved = errno;
    free(content);
    real.close(fd);
    if (refused)
        raise_error(LEVEL_ERROR, IO_ERROR, message,
                    NULL); /* PostgreSQL would only report that it could not rename a file */
    errno = saved;
    return result;
}

/*
 * Storage knows a file's blocks only by its name, so all of them are fetched and pinned before a rename.
 * PostgreSQL itself never renames such a file. Returns a descriptor that pins them, -1 if there is nothing to
 * pin, or -2 with errno.
 */
static int settle(const char *path, const char *rel)
{
    char map[PATH_MAX];
    struct stat st;
    if (map_path(map, rel) < 0) return -2;
    if (stat(map, &st) < 0) return errno == ENOENT || errno == ENOTDIR ? -1 : -2;
    if (S_ISDIR(st.st_mode)) {
        complain("%s: a directory with blocks in storage cannot be renamed", rel);
        errno = EXDEV;
        return -2;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -2;
    int held = map_marks(fd) == 0 && tracked(fd) ? hold_whole(tracked(fd), fd) : -1, saved = errno;
    int result = tracked(fd) && held < 0 ? -2 : held;
    close(fd);
    errno = saved;
    return result;
}

static int rename_local(const char *from, const char *to)
{
    const char *from_rel = mappable(from), *to_rel = mappable(to);
    if ((from_rel && late_make(from_rel) < 0) || (to_rel && late_make(to_rel) < 0)) return -1;
    int held = from_rel ? settle(from, from_rel) : -1;
    if (held == -2) return -1;
    int result = expect_removal(from) < 0 || expect_removal(to) < 0 ? -1 : real.rename(from, to),
        saved = errno;
    if (result == 0 && from_rel) remove_map(from_rel);
    if (result == 0 && to_rel) remove_map(to_rel);
    if (held >= 0) real.close(held);
    errno = saved;
    return result;
}

int rename(const char *from, const char *to)
{
    static const char settings[] = "postgresql.auto.conf";
    ready();
    if (!maps_active) return real.rename(from, to);
    if (slots_concern(from, to)) return slots_rename(from, to);
    const char *rel = below_data_dir(to);
    if (rel && strcmp(rel, settings) == 0 && put_file(from, settings) < 0) return -1;
    return rename_local(from, to);
}
