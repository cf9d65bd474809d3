/*
 * The calls that look up a file by name, for its existence or size. Lazily created files (late.c) always
 * appear to exist, and the file that would promote a standby (promote.c) never does.
 */
#define _GNU_SOURCE
#undef _FILE_OFFSET_BITS
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../files/late.h"
#include "names.h"
#include "promote.h"

/* fstatat and faccessat are not intercepted. */
static int look_up(const char *path, struct stat *st, int flags)
{
    struct expected file = {0};
    const char *name = expected_name(path);
    if (name && find_expected(name, &file) < 0) return -1;
    struct expectation before = expectation_of(file);
    int result = fstatat(AT_FDCWD, path, st, flags);
    const char *rel = result < 0 && errno == ENOENT ? mappable(path) : NULL;
    int late = rel ? late_stat(rel, st) : 0;
    if (late == 1 || late < 0) return late < 0 ? -1 : 0;
    if (late == 2) result = fstatat(AT_FDCWD, path, st, flags);
    return check_found(&before, result == 0 ? st : NULL) < 0 ? -1 : result;
}

static int stat_file(const char *path, struct stat *st)
{
    ready();
    if (!takes_promotion(path)) return look_up(path, st, 0);
    errno = ENOENT;
    return -1;
}

static int lstat_file(const char *path, struct stat *st)
{
    ready();
    return look_up(path, st, AT_SYMLINK_NOFOLLOW);
}

int access(const char *path, int mode)
{
    struct stat st;
    ready();
    int result = faccessat(AT_FDCWD, path, mode, 0);
    const char *rel = result < 0 && errno == ENOENT ? mappable(path) : NULL;
    int late = rel ? late_stat(rel, &st) : 0;
    if (late == 1) return 0;
    if (late == 2) result = faccessat(AT_FDCWD, path, mode, 0);
    if (result < 0 && mode == F_OK) check_own_database(path, -1);
    return result;
}

int stat(const char *path, struct stat *st) { return stat_file(path, st); }
int lstat(const char *path, struct stat *st) { return lstat_file(path, st); }
#if defined(__GLIBC__) && defined(__LP64__)
/*
 * The names that programs built for 64-bit offsets, or before glibc 2.33, call; struct stat64 is struct stat
 * here.
 */
int stat64(const char *path, struct stat64 *st) { return stat_file(path, (struct stat *) st); }
int lstat64(const char *path, struct stat64 *st) { return lstat_file(path, (struct stat *) st); }
int __xstat(int version, const char *path, struct stat *st) { return (void) version, stat_file(path, st); }
int __xstat64(int version, const char *path, struct stat64 *st)
{
    return (void) version, stat_file(path, (struct stat *) st);
}
int __lxstat(int version, const char *path, struct stat *st) { return (void) version, lstat_file(path, st); }
int __lxstat64(int version, const char *path, struct stat64 *st)
{
    return (void) version, lstat_file(path, (struct stat *) st);
}
#endif
