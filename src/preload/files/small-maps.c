#define _GNU_SOURCE
#include "small-maps.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "../agent/agent.h"
#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../base/shared.h"
#include "../cache/marks.h"

#define LOCKS 64

struct small_map {
    /* Zeroed once the map is on the disk. It lapses when the file is removed. */
    struct expected file;
    struct stamp stamps[SMALL_BLOCKS];
};

/* A map has the number of its file's entry. Only those in use take memory. */
static struct {
    pthread_mutex_t locks[LOCKS];
    struct small_map maps[ENTRIES_MAX];
} *table;

int small_maps_join(void)
{
    if (!(table = map_shared("openaurora-maps", sizeof *table))) return -1;
    for (int i = 0; i < LOCKS; i++) init_shared_mutex(&table->locks[i]);
    return 0;
}

static struct small_map *map_of(struct expected file) { return &table->maps[expected_number(file)]; }

static void lock(struct expected file) { lock_shared_mutex(&table->locks[expected_number(file) % LOCKS]); }

void small_map_unlock(struct expected file)
{
    pthread_mutex_unlock(&table->locks[expected_number(file) % LOCKS]);
}

struct stamp *small_map_lock(struct expected file)
{
    if (!file.entry) return NULL;
    struct small_map *map = map_of(file);
    lock(file);
    if (map->file.entry && map->file.generation == file.generation && expected_is_current(file))
        return map->stamps;
    small_map_unlock(file);
    return NULL;
}

bool has_small_map(struct expected file)
{
    /* Most files need no lock, whose holder may be waiting for the disk. */
    if (!file.entry || !__atomic_load_n(&map_of(file)->file.entry, __ATOMIC_ACQUIRE)) return false;
    if (!small_map_lock(file)) return false;
    small_map_unlock(file);
    return true;
}

/*
 * A clean stop stores unlogged relations, and needs their maps for that even if the disk is full by then. An
 * init fork may be created before or after its main fork.
 */
int small_map_create(const char *rel, struct expected file)
{
    char main_fork[PATH_MAX];
    if (!file.entry) return 0;
    const char *init = strstr(basename(rel), "_init");
    if (init) {
        snprintf(main_fork, sizeof main_fork, "%.*s", (int) (init - rel), rel);
        return small_map_write(expected_find(main_fork, NULL));
    }
    /* A later segment is not going to stay small. */
    if (!file_may_leave(rel) || strchr(basename(rel), '.') || file_is_unlogged(rel)) return 0;
    lock(file);
    if (expected_is_current(file)) *map_of(file) = (struct small_map){.file = file};
    small_map_unlock(file);
    return 1;
}

void small_map_removing(struct expected file)
{
    if (!file.entry) return;
    lock(file);
    small_map_unlock(file);
}

static bool write_at(int fd, const void *bytes, size_t size, off_t offset)
{
    ssize_t n = real.pwrite(fd, bytes, size, offset);
    if (n >= 0 && (size_t) n < size) errno = ENOSPC;
    return n == (ssize_t) size;
}

/* Writes a map under another name, since a reader would take missing marks for absent blocks. */
static int write_map(struct expected file, const char *rel, const struct stamp *stamps)
{
    char path[PATH_MAX], fresh[PATH_MAX + 4], marks[MARKS_AHEAD];
    struct stat st;
    if (map_path(path, rel) < 0) return -1;
    stpcpy(stpcpy(fresh, path), ".new");
    int fd = open_sparse(fresh, STAMPED_MAP_BYTES);
    memset(marks, CHANGED, sizeof marks);
    bool is_written = fd >= 0 && write_at(fd, marks, sizeof marks, 0) &&
                      write_at(fd, stamps, SMALL_BLOCKS * sizeof *stamps, STAMP_AT(0)) &&
                      fstat(fd, &st) == 0 && real.rename(fresh, path) == 0;
    int saved = errno;
    if (fd >= 0) real.close(fd);
    if (!is_written) real.unlink(fresh);
    errno = saved;
    /* From now on, the map's loss is noticed. */
    struct expectation before = expectation_of(file);
    return is_written ? check_map(&before, &st) : -1;
}

int small_map_write(struct expected file)
{
    char rel[PATH_MAX];
    const struct stamp *stamps = small_map_lock(file);
    if (!stamps) return 0;
    int result = expected_path(file, rel) ? write_map(file, rel, stamps) : 0;
    if (result == 0) __atomic_store_n(&map_of(file)->file.entry, NULL, __ATOMIC_RELEASE);
    small_map_unlock(file);
    return result;
}

void small_maps_write(int64_t deadline_ms)
{
    for (uint32_t number = 1; number <= expected_last_number() && !files_are_lost(); number++) {
        /* This is only a filter: small_map_write() looks again under the lock. */
        const struct small_map *map = &table->maps[number];
        struct expected file = {__atomic_load_n(&map->file.entry, __ATOMIC_ACQUIRE), map->file.generation};
        if (!expected_is_current(file) || map->stamps[0].lsn == STAMP_NONE) continue;
        if (agent_now_ms() >= deadline_ms) return;
        if (small_map_write(file) == 0) continue;
        complain("could not write the maps of new files, which stay in memory: %s", strerror(errno));
        return;
    }
}

/* The checkpointer lists pg_wal after it has written the buffers. */
void small_maps_listing(const char *path)
{
    if (server_joined && *server.MyBackendType == server_major->checkpointer && strcmp(path, "pg_wal") == 0)
        small_maps_write(INT64_MAX);
}
