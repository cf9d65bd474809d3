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
static struct listed {
    char *name;
    uint32_t blocks;
} *files;
static size_t count, capacity;

static void add_file(const char *rel, off_t size)
{
    if (count == capacity) {
        size_t more = capacity ? capacity * 2 : 1024;
        struct listed *grown = realloc(files, more * sizeof *files);
        if (!grown) return; /* some files are skipped this time */
        files = grown;
        capacity = more;
    }
    char *copy = strdup(rel);
    if (copy) files[count++] = (struct listed){copy, (uint32_t) (size / BLOCK_SIZE)};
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
        if (st.st_blocks > 0 && file_may_leave(inner)) add_file(inner, st.st_size);
    }
    real.closedir(dir);
    return used;
}

uint64_t list_files(void)
{
    while (count > 0) free(files[--count].name);
    uint64_t used = 0;
    static const char *const directories[] = {"base", "global", "pg_tblspc"};
    for (int i = 0; i < 3; i++) used += list_directory(directories[i]);
    return used;
}

size_t files_count(void) { return count; }

void print_files(void)
{
    for (size_t i = 0; i < count; i++) printf("file %s %u\n", files[i].name, files[i].blocks);
}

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

bool open_listed(struct opened *file, size_t i) { return open_named(file, files[i].name); }

void close_opened(struct opened *file)
{
    free(file->map);
    if (file->fd >= 0) real.close(file->fd);
    if (file->map_fd >= 0) real.close(file->map_fd);
}

/* Pages in the kernel's cache were used recently. The kernel tracks that anyway, so readers need not. */
void find_in_memory(const struct opened *file, uint32_t first, uint32_t blocks, uint8_t *in_memory)
{
    unsigned char pages[RUN_MAX * 2];  /* a page has 4 KiB or more */
    uint32_t before = first % RUN_MAX; /* a mapping begins at a page */
    size_t page = (size_t) sysconf(_SC_PAGESIZE), size = (size_t) (before + blocks) * BLOCK_SIZE;
    memset(in_memory, 0, blocks);
    void *mapped = mmap(NULL, size, PROT_READ, MAP_SHARED, file->fd, (off_t) (first - before) * BLOCK_SIZE);
    if (mapped == MAP_FAILED) return;
    if (mincore(mapped, size, pages) == 0)
        for (size_t i = (size_t) before * BLOCK_SIZE; i < size; i += page < BLOCK_SIZE ? page : BLOCK_SIZE)
            in_memory[i / BLOCK_SIZE - before] |= pages[i / page] & 1;
    munmap(mapped, size);
}
