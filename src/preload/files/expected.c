#define _GNU_SOURCE
#include "expected.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../base/shared.h"

#define FD_MAX 65536
#define BUCKETS 16384
/* Enough for a later segment of a temporary table in a tablespace. */
#define NAME_BYTES 84

/* The entry of a REMOVED file stays only if the start had made the file, which is then not to be missed. */
enum { REMOVED, CREATING, EXISTS };

struct entry {
    off_t bytes, map_bytes;
    ino_t inode, map_inode; /* 0 until it is known */
    uint32_t next, generation, truncations;
    uint8_t state;
    bool is_from_start;
    char name[NAME_BYTES];
};

/* Entries are linked by their numbers, and entry 0 is not used. The mutex covers the links and the names. */
static struct {
    pthread_mutex_t mutex;
    uint32_t used, unused, buckets[BUCKETS];
    bool was_full;
    struct entry entries[ENTRIES_MAX];
} *table;

static struct expected descriptors[FD_MAX];

#define LOAD(field) __atomic_load_n(&(field), __ATOMIC_SEQ_CST)
#define STORE(field, value) __atomic_store_n(&(field), value, __ATOMIC_SEQ_CST)

/* ---- the table ---- */

static void lock(void) { lock_shared_mutex(&table->mutex); }

static void unlock(void) { pthread_mutex_unlock(&table->mutex); }

/* Returns the link to a name's entry, which is 0 if it has none. */
static uint32_t *link_to(const char *rel)
{
    uint32_t hash = 0;
    for (const char *at = rel; *at; at++) hash = hash * 31 + (uint8_t) *at;
    uint32_t *link = &table->buckets[hash % BUCKETS];
    while (*link && strcmp(table->entries[*link].name, rel) != 0) link = &table->entries[*link].next;
    return link;
}

static struct entry *add(uint32_t *link, const char *rel)
{
    uint32_t number = table->unused;
    if (number) table->unused = table->entries[number].next;
    else if (table->used + 1 < ENTRIES_MAX) number = ++table->used;
    else {
        if (!table->was_full) complain("the loss of more than %u files would go unnoticed", ENTRIES_MAX);
        table->was_full = true;
        return NULL;
    }
    struct entry *entry = &table->entries[number];
    entry->next = 0;
    strcpy(entry->name, rel);
    *link = number;
    return entry;
}

static void begin(struct entry *entry, struct first_lengths lengths, uint8_t state)
{
    STORE(entry->bytes, lengths.bytes);
    STORE(entry->map_bytes, lengths.map_bytes);
    STORE(entry->inode, 0);
    STORE(entry->map_inode, 0);
    STORE(entry->state, state);
}

static struct expected reference(struct entry *entry)
{
    return entry && entry->state != REMOVED ? (struct expected){entry, entry->generation}
                                            : (struct expected){0};
}

const char *expected_name(const char *path)
{
    static const char *const others[] = {"pg_subtrans/", "pg_twophase/", "pg_serial/", "pg_notify/"};
    const char *rel = table ? below_data_dir(path) : NULL;
    if (!rel) return NULL;
    bool is_inside = mappable(rel) != NULL;
    for (size_t i = 0; !is_inside && i < sizeof others / sizeof *others; i++)
        is_inside = strncmp(rel, others[i], strlen(others[i])) == 0;
    if (!is_inside || strlen(rel) >= NAME_BYTES || strstr(rel, "pgsql_tmp")) return NULL;
    const char *name = strrchr(rel, '/') + 1;
    return *name && strchr("0123456789ABCDEFt", *name) ? rel : NULL;
}

struct expected expected_find(const char *rel, const struct first_lengths *first)
{
    lock();
    uint32_t *link = link_to(rel);
    struct entry *entry = *link ? &table->entries[*link] : NULL;
    if (!entry && first && (entry = add(link, rel))) {
        entry->is_from_start = true;
        begin(entry, *first, EXISTS);
    }
    struct expected found = reference(entry);
    unlock();
    return found;
}

int expected_each(const char *directory, int (*check)(const char *rel))
{
    char rel[NAME_BYTES];
    size_t length = strlen(directory);
    for (uint32_t number = 1; table && number <= LOAD(table->used); number++) {
        /* The name may be changing, so this is only a filter: `check` looks it up under the mutex. */
        const char *name = table->entries[number].name;
        if (length >= NAME_BYTES || name[length] != '/' || memcmp(name, directory, length) != 0) continue;
        memcpy(rel, name, sizeof rel);
        rel[sizeof rel - 1] = '\0';
        if (check(rel) < 0) return -1;
    }
    return 0;
}

uint32_t expected_number(struct expected file) { return (uint32_t) (file.entry - table->entries); }

uint32_t expected_last_number(void) { return LOAD(table->used); }

bool expected_path(struct expected file, char *rel)
{
    lock();
    bool is_current = expected_is_current(file);
    if (is_current) strcpy(rel, file.entry->name);
    unlock();
    return is_current;
}

/* ---- the server's own changes ---- */

static void raise_to(off_t *length, off_t end)
{
    off_t known = LOAD(*length);
    while (known < end &&
           !__atomic_compare_exchange_n(length, &known, end, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST))
        continue;
}

bool expected_is_current(struct expected file)
{
    return file.entry && LOAD(file.entry->generation) == file.generation;
}

bool expected_is_unopened(struct expected file) { return file.entry && LOAD(file.entry->inode) == 0; }

bool expected_creating(const char *rel, struct expected *file)
{
    lock();
    uint32_t *link = link_to(rel);
    struct entry *entry = *link ? &table->entries[*link] : add(link, rel);
    bool is_new = entry && entry->state == REMOVED;
    if (is_new) begin(entry, (struct first_lengths){0, 0}, CREATING);
    *file = reference(entry);
    unlock();
    return is_new;
}

void expected_created(struct expected file)
{
    lock();
    if (expected_is_current(file)) STORE(file.entry->state, EXISTS);
    unlock();
}

void expected_made(const char *rel, struct first_lengths lengths)
{
    struct expected file;
    if (!expected_name(rel)) return;
    expected_creating(rel, &file);
    lock();
    if (expected_is_current(file)) {
        raise_to(&file.entry->bytes, lengths.bytes);
        raise_to(&file.entry->map_bytes, lengths.map_bytes);
        STORE(file.entry->state, EXISTS);
    }
    unlock();
}

void expected_removing(struct expected file)
{
    if (!file.entry) return;
    struct entry *entry = file.entry;
    lock();
    if (expected_is_current(file)) {
        STORE(entry->generation, file.generation + 1);
        STORE(entry->state, REMOVED);
        if (!entry->is_from_start) {
            *link_to(entry->name) = entry->next;
            entry->name[0] = '\0';
            entry->next = table->unused;
            table->unused = expected_number(file);
        }
    }
    unlock();
}

/* A process that has read the former length sees another count after its system call. */
void expected_truncating(struct expected file, off_t bytes)
{
    if (!expected_is_current(file) || bytes >= LOAD(file.entry->bytes)) return;
    STORE(file.entry->bytes, bytes);
    __atomic_add_fetch(&file.entry->truncations, 1, __ATOMIC_SEQ_CST);
}

void expected_grown(struct expected file, off_t end)
{
    if (expected_is_current(file)) raise_to(&file.entry->bytes, end);
}

/* ---- checks ---- */

struct expectation expectation_of(struct expected file)
{
    struct expectation now = {.file = file};
    if (!file.entry) return now;
    now.truncations = LOAD(file.entry->truncations);
    now.exists = LOAD(file.entry->state) == EXISTS;
    now.bytes = LOAD(file.entry->bytes);
    now.map_bytes = LOAD(file.entry->map_bytes);
    return now;
}

static bool is_other_inode(ino_t *expected, ino_t found)
{
    ino_t known = LOAD(*expected);
    if (known == 0 &&
        __atomic_compare_exchange_n(expected, &known, found, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST))
        return false;
    return known != found;
}

int check_length(const struct expectation *before, off_t bytes)
{
    const struct entry *entry = before->file.entry;
    if (bytes >= before->bytes || LOAD(entry->truncations) != before->truncations) return 0;
    return expected_is_current(before->file) ? file_lost(entry->name, "has been cut short") : 0;
}

int check_found(const struct expectation *before, const struct stat *st)
{
    if (st) return check_length(before, st->st_size);
    if (!expected_is_current(before->file) || (!before->exists && errno == ENOENT)) return 0;
    return lost_if_gone(before->file.entry->name);
}

int check_file(const struct expectation *before, const struct stat *st)
{
    struct entry *entry = before->file.entry;
    if (expected_is_current(before->file) && is_other_inode(&entry->inode, st->st_ino))
        return file_lost(entry->name, "has been replaced");
    return check_length(before, st->st_size);
}

int check_map(const struct expectation *before, const struct stat *st)
{
    char name[NAME_BYTES + 16];
    struct entry *entry = before->file.entry;
    if (!expected_is_current(before->file) || (!st && errno == ENOENT && before->map_bytes == 0)) return 0;
    bool is_replaced = st && is_other_inode(&entry->map_inode, st->st_ino);
    if (st && !is_replaced && st->st_size >= before->map_bytes) {
        raise_to(&entry->map_bytes, st->st_size); /* a map never shrinks */
        return 0;
    }
    stpcpy(stpcpy(name, "the map of "), entry->name);
    return !st ? lost_if_gone(name)
               : file_lost(name, is_replaced ? "has been replaced" : "has been cut short");
}

int check_descriptor(int fd)
{
    struct stat st;
    struct expectation before = expectation_of(expected_of(fd));
    return before.file.entry && fstat(fd, &st) == 0 ? check_file(&before, &st) : 0;
}

struct expected expected_of(int fd)
{
    return (unsigned) fd < FD_MAX ? descriptors[fd] : (struct expected){0};
}

void expected_set(int fd, struct expected file)
{
    if ((unsigned) fd < FD_MAX && (file.entry || descriptors[fd].entry)) descriptors[fd] = file;
}

/* ---- the start ---- */

static int enter_directory(const char *directory)
{
    char rel[PATH_MAX], map[PATH_MAX];
    struct stat st, map_st;
    DIR *dir = real.opendir(directory);
    if (!dir) return -1;
    for (struct dirent *found; (found = real.readdir(dir));) {
        snprintf(rel, sizeof rel, "%s/%s", directory, found->d_name);
        if (!expected_name(rel) || fstatat(AT_FDCWD, rel, &st, 0) < 0) continue;
        bool has_map = map_path(map, rel) == 0 && fstatat(AT_FDCWD, map, &map_st, 0) == 0;
        expected_find(rel, &(struct first_lengths){st.st_size, has_map ? map_st.st_size : 0});
    }
    return real.closedir(dir);
}

int expected_join(void)
{
    static const char *const directories[] = {"pg_xact", "pg_multixact/offsets", "pg_multixact/members",
                                              "pg_commit_ts", "pg_twophase"};
    if (!(table = map_shared("openaurora-files", sizeof *table))) return -1;
    init_shared_mutex(&table->mutex);
    for (size_t i = 0; i < sizeof directories / sizeof *directories; i++)
        if (enter_directory(directories[i]) < 0) return -1;
    return 0;
}
