#define _GNU_SOURCE
#include "templates.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "borrowed.h"
#include "copy-table.h"
#include "loan.h"

static bool is_all(const bool *flags, struct range r) { return !memchr(flags, false, r.end - r.first); }

/* A free space map has no stamps, and may have no map. It holds only hints, so any version will do. */
static bool has_free_space_map(const char *rel, int map_fd, struct range r)
{
    uint8_t marks[RUN_MAX];
    if (!strstr(rel, "_fsm")) return false;
    if (map_fd < 0) return errno == ENOENT;
    ssize_t count = real.pread(map_fd, marks, r.end - r.first, r.first);
    return count >= 0 && !memchr(marks, REMOTE, (size_t) count);
}

/* Sets `rel` to the template's file, and `stamps` if the file has any. */
static bool find_blocks(const struct tracked *t, struct range r, char rel[PATH_MAX], struct stamp *stamps)
{
    struct place place;
    size_t length = place_of(t->rel, &place);
    const struct copy *copy = length > 0 ? copy_at(place) : NULL;
    char path[PATH_MAX];
    bool is_there[RUN_MAX];
    if (!copy) return false;
    uint64_t point = copy->point;
    snprintf(rel, PATH_MAX, "%.*s%s", DIRECTORY_BYTES, copy->template, t->rel + length);
    if (point == 0 || copy_at(place) != copy || map_path(path, rel) < 0) return false;
    memset(is_there, true, sizeof is_there);
    if (t->has_stamps) refuse_evicted(t, r, is_there);
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    bool has_all = !t->has_stamps
                       ? has_free_space_map(rel, fd, r)
                       : fd >= 0 && find_unchanged(fd, point, r, is_there, stamps) && is_all(is_there, r);
    if (fd >= 0) real.close(fd);
    return has_all;
}

bool template_has(const struct tracked *t, struct range r)
{
    char rel[PATH_MAX];
    struct stamp stamps[RUN_MAX];
    return find_blocks(t, r, rel, stamps);
}

const char *template_pages(const struct tracked *t, struct range r)
{
    static char pages[RUN_MAX * BLOCK_SIZE] __attribute__((aligned(4096)));
    char rel[PATH_MAX], path[PATH_MAX];
    struct stamp stamps[RUN_MAX];
    if (!find_blocks(t, r, rel, stamps) || data_path(path, rel) < 0) return NULL;
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return NULL;
    size_t size = (size_t) (r.end - r.first) * BLOCK_SIZE;
    bool is_read = real.pread(fd, pages, size, (off_t) r.first * BLOCK_SIZE) == (ssize_t) size;
    real.close(fd);
    /* The checksum also finds a page that was overwritten or evicted after its stamp was read. */
    for (uint32_t i = 0; is_read && t->has_stamps && i < r.end - r.first; i++)
        is_read = stamp_matches(stamps[i], pages + (size_t) i * BLOCK_SIZE, r.first + i);
    return is_read ? pages : NULL;
}
