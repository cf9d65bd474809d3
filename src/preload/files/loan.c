#define _GNU_SOURCE
#include "loan.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "../base/block-lists.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../cache/marks.h"

#define OPEN_MAPS 6

/* It is followed by its lists of excluded blocks: each is a u32 count and as many ranges. */
struct loan {
    uint64_t point;
    uint32_t size, lists, is_primary, padding;
    char run[PATH_MAX];
};

/* The file is replaced, and never changed. */
static const char *loans;
static struct stat published;

static struct open_map {
    const struct loan *loan;
    int fd;
    char rel[64];
} open_maps[OPEN_MAPS];

/* PostgreSQL leaves ten descriptors spare, and the library's other work needs most of them. */
void loans_join(void)
{
    for (int i = 0; i < OPEN_MAPS; i++) server.ReserveExternalFD();
}

static void close_map(struct open_map *map)
{
    if (map->loan) real.close(map->fd);
    map->loan = NULL;
}

bool loans_refresh(void)
{
    char path[PATH_MAX];
    struct stat st;
    /* The mapping keeps its inode's number from being used again. */
    if (map_path(path, "loans") < 0 || fstatat(AT_FDCWD, path, &st, 0) < 0 || st.st_ino == published.st_ino)
        return false;
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    void *mapped =
        fstat(fd, &st) == 0 ? mmap(NULL, (size_t) st.st_size, PROT_READ, MAP_SHARED, fd, 0) : MAP_FAILED;
    real.close(fd);
    if (mapped == MAP_FAILED) return false;
    for (int i = 0; i < OPEN_MAPS; i++) close_map(&open_maps[i]);
    if (loans) munmap((void *) loans, (size_t) published.st_size);
    loans = mapped;
    published = st;
    return true;
}

static bool is_excluded(const struct loan *loan, struct block_range blocks)
{
    const uint32_t *count = (const uint32_t *) (loan + 1);
    for (uint32_t i = 0; i < loan->lists; i++) {
        const struct block_range *list = (const struct block_range *) (count + 1);
        if (bsearch(&blocks, list, *count, sizeof *list, compare_ranges)) return true;
        count = (const uint32_t *) (list + *count);
    }
    return false;
}

static int open_lent(const struct loan *loan, const char *tree, const char *rel)
{
    char path[2 * PATH_MAX];
    stpcpy(stpcpy(stpcpy(path, loan->run), tree), rel);
    return real.open(path, O_RDONLY | O_CLOEXEC);
}

static int map_of(const struct loan *loan, const char *rel)
{
    static unsigned next;
    for (const struct open_map *map = open_maps; map < open_maps + OPEN_MAPS; map++)
        if (map->loan == loan && strcmp(map->rel, rel) == 0) return map->fd;
    int fd = strlen(rel) < sizeof open_maps->rel ? open_lent(loan, "/maps/", rel) : -1;
    if (fd < 0) return -1;
    struct open_map *map = &open_maps[next++ % OPEN_MAPS];
    close_map(map);
    *map = (struct open_map){loan, fd, ""};
    strcpy(map->rel, rel);
    return fd;
}

bool find_unchanged(int map_fd, uint64_t point, struct range r, bool *wanted, struct stamp *stamps)
{
    uint8_t marks[RUN_MAX];
    uint32_t count = r.end - r.first;
    if (real.pread(map_fd, marks, count, r.first) != count) return false;
    __atomic_thread_fence(__ATOMIC_ACQUIRE); /* a stamp from before the mark may be an outdated page's */
    ssize_t size = real.pread(map_fd, stamps, count * sizeof *stamps, STAMP_AT(r.first));
    __atomic_thread_fence(__ATOMIC_ACQUIRE);
    for (uint32_t i = 0; i < count; i++) {
        if (size < (ssize_t) ((i + 1) * sizeof *stamps)) wanted[i] = false;
        else if (marks[i] == REMOTE) wanted[i] = false;
        else if (stamps[i].lsn <= STAMP_FETCHED) wanted[i] = false;
        else if (stamps[i].lsn > point) wanted[i] = false;
    }
    return true;
}

/* Sets `is_offered` and `stamps`, and returns whether the lender seems to have any wanted block. */
static bool find_offered(const struct loan *loan, const char *rel, struct block_range file, struct range r,
                         const bool *wanted, bool *is_offered, struct stamp *stamps)
{
    uint32_t count = r.end - r.first;
    if (is_excluded(loan, (struct block_range){.database = file.database})) return false;
    int fd = map_of(loan, rel);
    memcpy(is_offered, wanted, count);
    if (fd < 0 || !find_unchanged(fd, loan->point, r, is_offered, stamps)) return false;
    for (uint32_t i = 0; i < count; i++) {
        struct block_range block = file;
        block.first = block.last = file.first + r.first + i;
        if (is_offered[i] && is_excluded(loan, block)) is_offered[i] = false;
    }
    return memchr(is_offered, true, count) != NULL;
}

/* Reads the offered pages, and withdraws those that it cannot read. */
static void read_offered(int fd, struct range r, bool *is_offered, char *const *pages)
{
    struct iovec iov[RUN_MAX];
    for (uint32_t i = 0, end; i < r.end - r.first; i = end + 1) {
        for (end = i; end < r.end - r.first && is_offered[end]; end++)
            iov[end] = (struct iovec){pages[end], BLOCK_SIZE};
        ssize_t n =
            end > i ? real.preadv(fd, iov + i, (int) (end - i), (off_t) (r.first + i) * BLOCK_SIZE) : 0;
        for (uint32_t b = i + (n > 0 ? (uint32_t) n / BLOCK_SIZE : 0); b < end; b++) is_offered[b] = false;
    }
}

static uint32_t read_loan(const struct loan *loan, const char *rel, struct block_range file, struct range r,
                          bool *wanted, char *const *pages)
{
    bool is_offered[RUN_MAX];
    struct stamp stamps[RUN_MAX];
    if (!find_offered(loan, rel, file, r, wanted, is_offered, stamps)) return 0;
    /* If the file still has this name, no later run had changed the map when it was read. */
    int fd = open_lent(loan, "/data/", rel);
    if (fd < 0) return 0;
    if (pages) read_offered(fd, r, is_offered, pages);
    real.close(fd);
    uint32_t found = 0;
    for (uint32_t i = 0, block = r.first; block < r.end; i++, block++) {
        if (!is_offered[i]) continue;
        if (pages && !stamp_matches(stamps[i], pages[i], block)) continue;
        if (pages && !take_borrowed((uint8_t *) pages[i], file.first + block, loan->is_primary)) continue;
        wanted[i] = false;
        found++;
    }
    return found;
}

uint32_t loans_read(const char *rel, struct range r, bool *wanted, char *const *pages)
{
    struct block_range file;
    uint32_t found = 0;
    if (!loans || !parse_main_fork(rel, &file)) return 0;
    for (off_t at = 0; at < published.st_size && found < r.end - r.first;) {
        const struct loan *loan = (const struct loan *) (loans + at);
        found += read_loan(loan, rel, file, r, wanted, pages);
        at += loan->size;
    }
    return found;
}
