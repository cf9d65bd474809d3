/*
 * Makes directory listings include the files and directories that are created lazily. PostgreSQL lists a
 * database's directory to copy, measure or remove it (late.c), and a tablespace's to measure it
 * (databases.c).
 *
 * The pending entries are recorded before the directory is opened, returned at the end, and skipped where the
 * real directory has them. So an entry that is created during the listing appears exactly once.
 */
#define _GNU_SOURCE
#undef _FILE_OFFSET_BITS
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../files/databases.h"
#include "../files/late.h"
#include "../files/small-maps.h"
#include "../wal/init-forks.h"
#include "../wal/slots.h"
#include "copied-files.h"
#include "copies.h"
#include "names.h"
#include "refusals.h"

struct listing {
    struct listing *next;
    DIR *dir;
    const struct late_list *files; /* NULL in a listing of directories */
    struct places directories;
    struct names
        left; /* if it has any, the listing is of these alone: a template's files that PostgreSQL must copy */
    size_t at, count;
    bool ended; /* the real directory; asking again would cost a system call for each pending file */
    struct dirent entry;
    bool waited[];
};

static struct listing *listings;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

/* Leaves `pending` NULL if the directory has no pending entries. Returns 0, or -1 with errno. */
static int record_pending(const char *path, struct listing **pending)
{
    const char *rel = maps_active ? below_data_dir(path) : NULL;
    const struct late_list *files = NULL;
    if (!rel || late_directory(rel, &files) < 0) return rel ? -1 : 0;
    struct places directories = files ? (struct places){0, 0} : databases_below(rel);
    size_t count = files ? late_count(files) : directories.end - directories.first;
    if (count == 0) return 0;
    struct listing *found = calloc(1, sizeof *found + count * sizeof found->waited[0]);
    if (!found) return -1;
    found->files = files;
    found->directories = directories;
    found->count = count;
    for (size_t i = 0; i < count; i++)
        found->waited[i] = files ? late_waits(files, i) : database_waits(directories.first + i);
    *pending = found;
    return 0;
}

/* `found` is freed with the listing, or if there is none. */
static DIR *open_with(const char *path, struct listing *found)
{
    DIR *dir = real.opendir(path);
    if (!found) return dir;
    if (!dir) {
        int saved = errno;
        free(found);
        errno = saved;
        return NULL;
    }
    found->dir = dir;
    pthread_mutex_lock(&mutex);
    found->next = listings;
    listings = found;
    pthread_mutex_unlock(&mutex);
    return dir;
}

/* Copies the names, because errors may be raised while they are used. */
static int read_names(DIR *dir, struct names *names)
{
    size_t capacity = 0;
    errno = 0;
    for (struct dirent *entry; (entry = readdir(dir)); errno = 0) {
        if (names->count == capacity) {
            const char **more = server.palloc((capacity = 2 * capacity + 1024) * sizeof *more);
            names->at = names->count > 0 ? memcpy(more, names->at, names->count * sizeof *more) : more;
        }
        names->at[names->count++] = strcpy(server.palloc(strlen(entry->d_name) + 1), entry->d_name);
    }
    int failure = errno;
    closedir(dir);
    errno = failure;
    return failure == 0 ? 0 : -1;
}

/* Shares what it can of a template's files, and lists the others, among which is always ".". */
static DIR *open_template(const char *path, DIR *all)
{
    struct names files = {0};
    if (read_names(all, &files) < 0 || share_files(below_data_dir(path), copy_target(), &files) < 0)
        return NULL;
    struct listing *found = calloc(1, sizeof *found);
    if (!found) return NULL;
    found->left = files;
    found->ended = true;
    return open_with(path, found);
}

DIR *opendir(const char *path)
{
    ready();
    slots_listing(path);
    init_forks_listing(path);
    small_maps_listing(path);
    refuse_masked_backup();
    struct listing *found = NULL;
    enum listing_use use = listing_use_of(path);
    if (use != LISTS_TO_TEST && check_directory(path) < 0) return NULL;
    if (use == LISTS_TO_DROP) late_drop_waiting(below_data_dir(path));
    if (record_pending(path, &found) < 0) return NULL;
    DIR *dir = open_with(path, found);
    return dir && use == LISTS_TO_COPY ? open_template(path, dir) : dir;
}

/* Returns the link to a directory's listing, which is NULL if it has none. The caller holds the mutex. */
static struct listing **listing_at(DIR *dir)
{
    struct listing **at = &listings;
    while (*at && (*at)->dir != dir) at = &(*at)->next;
    return at;
}

static struct listing *listing_of(DIR *dir)
{
    if (!__atomic_load_n(&listings, __ATOMIC_ACQUIRE)) return NULL;
    pthread_mutex_lock(&mutex);
    struct listing *found = *listing_at(dir);
    pthread_mutex_unlock(&mutex);
    return found;
}

static bool waited(const struct listing *listing, const char *name)
{
    size_t i = listing->files ? late_named(listing->files, name) : database_named(listing->directories, name);
    if (i == SIZE_MAX) return false;
    if (!listing->files) i -= listing->directories.first;
    return i < listing->count && listing->waited[i];
}

static struct dirent *next_waiting(struct listing *listing)
{
    while (listing->at < listing->count && !listing->waited[listing->at]) listing->at++;
    if (listing->at == listing->count) return NULL;
    struct dirent *entry = &listing->entry;
    size_t i = listing->at++;
    if (listing->files) late_name(listing->files, i, entry->d_name, sizeof entry->d_name);
    else database_name(listing->directories.first + i, entry->d_name, sizeof entry->d_name);
    entry->d_ino = 1; /* 0 would mean an unused entry */
    entry->d_type = listing->files ? DT_REG : DT_DIR;
    entry->d_reclen = sizeof *entry;
    return entry;
}

static struct dirent *next_left(struct listing *listing)
{
    if (listing->at == listing->left.count) return NULL;
    listing->entry = (struct dirent){.d_ino = 1, .d_type = DT_UNKNOWN, .d_reclen = sizeof(struct dirent)};
    strcpy(listing->entry.d_name, listing->left.at[listing->at++]);
    return &listing->entry;
}

struct dirent *readdir(DIR *dir)
{
    ready();
    struct listing *listing = listing_of(dir);
    if (!listing) return real.readdir(dir);
    int saved = errno;
    while (!listing->ended) {
        errno = 0;
        struct dirent *entry = real.readdir(dir);
        if (!entry && errno != 0) return NULL;
        if (!entry) listing->ended = true;
        else if (!waited(listing, entry->d_name)) {
            errno = saved;
            return entry;
        }
    }
    errno = saved;
    return listing->left.count > 0 ? next_left(listing) : next_waiting(listing);
}

int closedir(DIR *dir)
{
    ready();
    if (listing_of(dir)) {
        pthread_mutex_lock(&mutex);
        struct listing **at = listing_at(dir), *found = *at;
        *at = found->next;
        pthread_mutex_unlock(&mutex);
        free(found);
    }
    return real.closedir(dir);
}

#if defined(__GLIBC__) && defined(__LP64__)
/* struct dirent64 is struct dirent here. */
struct dirent64 *readdir64(DIR *dir) { return (struct dirent64 *) readdir(dir); }
#endif
