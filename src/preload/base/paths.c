#define _GNU_SOURCE
#include "paths.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "layouts.h"
#include "real.h"

bool maps_active;
static char maps_dir[PATH_MAX], data_dir[PATH_MAX];
static size_t data_dir_size;

int paths_configure(const char *maps, const char *data)
{
    int m = snprintf(maps_dir, sizeof maps_dir, "%s", maps),
        d = snprintf(data_dir, sizeof data_dir, "%s", data);
    if (m >= (int) sizeof maps_dir || d >= (int) sizeof data_dir) return -1;
    while (d > 1 && data_dir[d - 1] == '/') data_dir[--d] = '\0';
    data_dir_size = (size_t) d;
    maps_active = true;
    return 0;
}

const char *below_data_dir(const char *path)
{
    if (path[0] == '/') {
        if (strncmp(path, data_dir, data_dir_size) != 0 || path[data_dir_size] != '/') return NULL;
        path += data_dir_size + 1;
    }
    for (;;) {
        if (path[0] == '.' && path[1] == '/') path += 2;
        else if (path[0] == '/') path++;
        else return path;
    }
}

const char *mappable(const char *path)
{
    static const char *const roots[] = {"base/",    "global/",       "pg_tblspc/",
                                        "pg_xact/", "pg_multixact/", "pg_commit_ts/"};
    if (!maps_active) return NULL;
    const char *rel = below_data_dir(path);
    if (rel)
        for (size_t i = 0; i < sizeof roots / sizeof roots[0]; i++)
            if (strncmp(rel, roots[i], strlen(roots[i])) == 0) return rel;
    return NULL;
}

static int join_path(char *out, const char *dir, const char *rel)
{
    if (snprintf(out, PATH_MAX, "%s/%s", dir, rel) < PATH_MAX) return 0;
    errno = ENAMETOOLONG;
    return -1;
}

int map_path(char *out, const char *rel) { return join_path(out, maps_dir, rel); }
int data_path(char *out, const char *rel) { return join_path(out, data_dir, rel); }

/* Creates the parent directories of a path in the maps directory. */
static int make_directories(char *path)
{
    for (char *at = path + strlen(maps_dir) + 1; (at = strchr(at, '/')); at++) {
        *at = '\0';
        int result = real.mkdir(path, 0700);
        *at = '/';
        if (result < 0 && errno != EEXIST) return -1;
    }
    return 0;
}

int open_sparse(char *path, off_t size)
{
    int fd = real.open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 && errno == ENOENT && make_directories(path) == 0)
        fd = real.open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || real.ftruncate(fd, size) == 0) return fd;
    int saved = errno;
    real.close(fd);
    errno = saved;
    return -1;
}

int make_sparse(char *path, off_t size)
{
    int fd = open_sparse(path, size);
    if (fd < 0) return -1;
    real.close(fd);
    return 0;
}

/* Much faster than sscanf(), since every borrowed block needs it. */
static uint32_t next_number(const char **at)
{
    uint32_t number = 0;
    for (; **at >= '0' && **at <= '9'; ++*at) number = number * 10 + (uint32_t) (**at - '0');
    return number;
}

bool parse_main_fork(const char *rel, struct block_range *blocks)
{
    *blocks = (struct block_range){.tablespace = DEFAULT_TABLESPACE};
    if (strncmp(rel, "base/", 5) == 0) rel += 5;
    else if (strncmp(rel, "pg_tblspc/", 10) == 0) {
        rel += 10;
        blocks->tablespace = next_number(&rel);
        if (*rel != '/' || !(rel = strchr(rel + 1, '/'))) return false;
        rel++;
    } else return false;
    blocks->database = next_number(&rel);
    if (*rel++ != '/') return false;
    blocks->relation = next_number(&rel);
    if (*rel == '.') {
        rel++;
        blocks->first = next_number(&rel) * SEGMENT_BLOCKS;
    }
    blocks->last = blocks->first + SEGMENT_BLOCKS - 1;
    return *rel == '\0' && blocks->relation != 0;
}
