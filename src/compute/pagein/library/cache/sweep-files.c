#define _GNU_SOURCE
#include "sweep-files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "page-rule.h"

/* The main forks that use disk space, in directory order. */
static char **names;
static size_t count, capacity;
static struct {
    size_t file;
    uint32_t block;
} hand;

static void add_name(const char *rel)
{
    if (count == capacity) {
        size_t more = capacity ? capacity * 2 : 1024;
        char **grown = realloc(names, more * sizeof *names);
        if (!grown) return; /* some files are skipped this time */
        names = grown;
        capacity = more;
    }
    char *copy = strdup(rel);
    if (copy) names[count++] = copy;
}

/* Reads the directory's next entry: its path, into inner[PATH_MAX], and its type. False at the end. */
static bool next_entry(DIR *dir, const char *rel, char *inner, struct stat *st)
{
    for (struct dirent *entry; (entry = real.readdir(dir));) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        if (snprintf(inner, PATH_MAX, "%s/%s", rel, entry->d_name) >= PATH_MAX) continue;
        if (fstatat(dirfd(dir), entry->d_name, st, AT_SYMLINK_NOFOLLOW) == 0) return true;
    }
    return false;
}

/* Lazily created files use no space until they exist, so the directory on disk is enough. */
static uint64_t list_directory(const char *rel)
{
    char path[PATH_MAX], inner[PATH_MAX];
    struct stat st;
    uint64_t used = 0;
    DIR *dir = data_path(path, rel) == 0 ? real.opendir(path) : NULL;
    if (!dir) return 0;
    while (next_entry(dir, rel, inner, &st)) {
        if (S_ISDIR(st.st_mode)) used += list_directory(inner);
        if (!S_ISREG(st.st_mode)) continue;
        used += (uint64_t) st.st_blocks * 512;
        if (st.st_blocks > 0 && file_may_leave(inner)) add_name(inner);
    }
    real.closedir(dir);
    return used;
}

/* Finds the clock hand's file in the new list. */
static void find_hand(char **old, size_t old_count)
{
    char *at_hand = hand.file < old_count ? old[hand.file] : NULL;
    size_t found = 0;
    while (at_hand && found < count && strcmp(names[found], at_hand) != 0) found++;
    if (found < count) hand.file = found;
    else hand.block = 0; /* that file is gone: continue with the one in its position */
}

uint64_t list_files(void)
{
    char **old = names;
    size_t old_count = count;
    names = NULL;
    count = capacity = 0;
    uint64_t used = 0;
    static const char *const directories[] = {"base", "global", "pg_tblspc"};
    for (int i = 0; i < 3; i++) used += list_directory(directories[i]);
    find_hand(old, old_count);
    for (size_t i = 0; i < old_count; i++) free(old[i]);
    free(old);
    return used;
}

size_t files_count(void) { return count; }

bool open_named(struct opened *file, const char *rel)
{
    char path[PATH_MAX];
    struct stat st, map;
    *file = (struct opened){.rel = rel, .fd = -1, .map_fd = -1};
    /*
     * Open the file before its map: if the file is replaced in between, the new map has nothing PRESENT yet.
     */
    if (data_path(path, rel) == 0) file->fd = real.open(path, O_RDWR | O_CLOEXEC);
    if (file->fd >= 0 && map_path(path, rel) == 0) file->map_fd = real.open(path, O_RDWR | O_CLOEXEC);
    if (file->map_fd >= 0 && fstat(file->fd, &st) == 0 && fstat(file->map_fd, &map) == 0) {
        off_t blocks = st.st_size / BLOCK_SIZE;
        file->nblocks = (uint32_t) (blocks < map.st_size ? blocks : map.st_size);
        if (file->nblocks > 0) file->map = malloc(file->nblocks);
    }
    /* Read a copy, because touching a hole in a mapping raises SIGBUS on a full tmpfs. */
    if (!file->map || real.pread(file->map_fd, file->map, file->nblocks, 0) != (ssize_t) file->nblocks) {
        close_opened(file);
        return false;
    }
    return true;
}

bool open_listed(struct opened *file, size_t i) { return open_named(file, names[i]); }

bool open_at_hand(struct opened *file, uint32_t *block)
{
    if (count == 0) return false;
    if (hand.file >= count) hand.file = hand.block = 0;
    *block = hand.block;
    hand.block = 0;
    return open_named(file, names[hand.file++]);
}

void stop_hand(const struct opened *file, uint32_t block)
{
    if (block >= file->nblocks) return;
    hand.file--;
    hand.block = block;
}

void close_opened(struct opened *file)
{
    free(file->map);
    if (file->fd >= 0) real.close(file->fd);
    if (file->map_fd >= 0) real.close(file->map_fd);
}

/* Pages in the kernel's cache were used recently. The kernel tracks that anyway, so readers need not. */
void find_in_memory(const struct opened *file, uint32_t first, uint32_t blocks, uint8_t *in_memory)
{
    unsigned char pages[RUN_MAX * 2]; /* a page has 4 KiB or more */
    size_t page = (size_t) sysconf(_SC_PAGESIZE), size = (size_t) blocks * BLOCK_SIZE;
    memset(in_memory, 0, blocks);
    void *mapped = mmap(NULL, size, PROT_READ, MAP_SHARED, file->fd, (off_t) first * BLOCK_SIZE);
    if (mapped == MAP_FAILED) return;
    if (mincore(mapped, size, pages) == 0)
        for (size_t i = 0; i < size; i += page < BLOCK_SIZE ? page : BLOCK_SIZE)
            in_memory[i / BLOCK_SIZE] |= pages[i / page] & 1;
    munmap(mapped, size);
}
