#define _GNU_SOURCE
#include "names.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/server.h"
#include "../files/databases.h"
#include "../files/late.h"
#include "../files/small-maps.h"

/* Two digits; 64 pairs of OIDs. */
#define VERSION_BYTES_MIN 2
#define RELMAP_BYTES_MIN 512

int find_expected(const char *rel, struct expected *file)
{
    struct first_lengths first;
    *file = expected_find(rel, NULL);
    int listed = file->entry ? 0 : late_lengths(rel, &first);
    if (listed > 0) *file = expected_find(rel, &first);
    return listed < 0 ? -1 : 0;
}

int expect_removal(const char *path)
{
    struct expected file = {0};
    const char *rel = expected_name(path);
    if (rel && find_expected(rel, &file) < 0) return -1;
    expected_removing(file);
    small_map_removing(file);
    return 0;
}

static int check_named(const char *rel)
{
    struct stat st;
    struct expectation before = expectation_of(expected_find(rel, NULL));
    bool is_there = fstatat(AT_FDCWD, rel, &st, 0) == 0;
    if (!is_there && errno == ENOENT) {
        int late = late_stat(rel, &st);
        if (late == 1 || late < 0) return late < 0 ? -1 : 0;
        is_there = fstatat(AT_FDCWD, rel, &st, 0) == 0;
    }
    return check_found(&before, is_there ? &st : NULL);
}

/* Gives entries to all segments of the listed forks that have files. */
static int enter_listed(const char *directory, const struct late_list *list)
{
    char name[32], rel[PATH_MAX];
    struct expected file;
    for (size_t i = 0; i < late_count(list); i++) {
        if (late_waits(list, i)) continue;
        late_name(list, i, name, sizeof name);
        for (uint32_t segment = 0; segment < late_segments(list, i); segment++) {
            snprintf(rel, sizeof rel, segment > 0 ? "%s/%s.%u" : "%s/%s", directory, name, segment);
            if (expected_name(rel) && find_expected(rel, &file) < 0) return -1;
        }
    }
    return 0;
}

int check_directory(const char *path)
{
    struct place place;
    const struct late_list *list;
    const char *rel = server_joined ? below_data_dir(path) : NULL;
    size_t length = rel ? place_of(rel, &place) : 0;
    if (length == 0 || rel[length] != '\0') return 0;
    if (late_directory(rel, &list) < 0 || (list && enter_listed(rel, list) < 0)) return -1;
    return expected_each(rel, check_named);
}

int check_own_database(const char *path, int fd)
{
    struct place place;
    struct stat st;
    const char *rel = server_joined ? mappable(path) : NULL;
    size_t length = rel ? place_of(rel, &place) : 0;
    if (length == 0) return 0;
    const char *name = rel + length;
    bool is_own = place.db == *server.MyDatabaseId && place.spc == *server.MyDatabaseTableSpace;
    bool is_map = strcmp(name, "/pg_filenode.map") == 0 && (is_own || place.spc == GLOBAL_TABLESPACE);
    if (!is_map && !(is_own && (strcmp(name, "/PG_VERSION") == 0 || *name == '\0'))) return 0;
    if (fd < 0) return lost_if_gone(rel);
    if (*name == '\0' || fstat(fd, &st) < 0) return 0;
    return st.st_size < (is_map ? RELMAP_BYTES_MIN : VERSION_BYTES_MIN) ? file_lost(rel, "has been cut short")
                                                                        : 0;
}
