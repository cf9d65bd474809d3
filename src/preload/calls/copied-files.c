#define _GNU_SOURCE
#include "copied-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/pages.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../cache/page-rule.h"
#include "../files/blocks.h"
#include "../files/borrowed.h"
#include "../files/copy-table.h"
#include "../files/late.h"

/* The offset of log_cnt in a sequence's row. */
#define LOG_COUNT_AT 8
/* Larger catalogs, such as that of large objects, are fetched only as they are read. */
#define CATALOG_BLOCKS_MAX 2048

/* A file of a relation. */
struct segment {
    const char *name;
    uint32_t rel, fork, number;
    off_t bytes;
    bool may_lack_blocks;
};

static int compare_segments(const void *one, const void *other)
{
    const struct segment *a = one, *b = other;
    if (a->rel != b->rel) return a->rel < b->rel ? -1 : 1;
    return a->fork != b->fork ? (int) a->fork - (int) b->fork : (int) a->number - (int) b->number;
}

/* Reads the disk as it is, so an absent block is zeros. False if the file has not been created yet. */
static bool read_first_page(const char *path, uint8_t *page)
{
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    bool is_read = fd >= 0 && real.pread(fd, page, BLOCK_SIZE, 0) == BLOCK_SIZE;
    if (fd >= 0) real.close(fd);
    return is_read;
}

/* NULL unless this is the page of a sequence whose value in the WAL is ahead. */
static uint8_t *log_count_of(uint8_t *page)
{
    if (!page_is_sequence(page) || item_offset(page, 1) + T_HOFF >= BLOCK_SIZE) return NULL;
    uint8_t *row = page + item_offset(page, 1), *count = row + row[T_HOFF] + LOG_COUNT_AT;
    return count + 8 <= page + BLOCK_SIZE && (u32_at(count) | u32_at(count + 4)) != 0 ? count : NULL;
}

/*
 * PostgreSQL logs a sequence up to 32 values ahead, which a copy from storage would skip. With a count of 0,
 * the next nextval() logs again, so later copies of this template find nothing to do.
 */
static void log_exact_value(const char *path, struct locator sequence)
{
    uint8_t page[BLOCK_SIZE];
    if (!read_first_page(path, page) || !log_count_of(page)) return;
    int buffer = server.ReadBufferWithoutRelcache(sequence, MAIN_FORK, 0, READ_NORMAL, NULL, true);
    server.LockBuffer(buffer, server_major->buffer_exclusive);
    uint8_t *count = log_count_of((uint8_t *) *server.BufferBlocks + (size_t) (buffer - 1) * BLOCK_SIZE);
    if (count) {
        memset(count, 0, 8);
        server.MarkBufferDirty(buffer);
        server.log_newpage_buffer(buffer, true);
        server.FlushOneBuffer(buffer);
    }
    server.UnlockReleaseBuffer(buffer);
}

/* Every copy's first session reads much the same catalog pages. If this fails, each reads them from storage.
 */
static void fetch_catalog(const char *path)
{
    int fd = open(path, O_RDWR | O_CLOEXEC);
    int lock_fd = fd >= 0 && map_marks(fd) == 0 && tracked(fd) ? hold_whole(tracked(fd), fd) : -1;
    if (lock_fd >= 0) real.close(lock_fd);
    if (fd >= 0) close(fd);
}

/*
 * Returns the length of a fork of a logged relation, after making it ready to be shared; or -1 if PostgreSQL
 * must copy it.
 */
static int64_t prepare_fork(const char *template, struct place place, const struct segment *first,
                            const struct segment *end)
{
    char path[PATH_MAX];
    uint8_t page[BLOCK_SIZE];
    int64_t nblocks = 0;
    for (const struct segment *one = first; one < end; one++) {
        bool follows = one->bytes == 0 || nblocks == (int64_t) one->number * SEGMENT_BLOCKS;
        if (one->bytes % BLOCK_SIZE != 0 || !follows) return -1;
        nblocks += one->bytes / BLOCK_SIZE;
    }
    snprintf(path, sizeof path, "%s/%s", template, first->name);
    bool is_catalog = first->rel < FIRST_USER_OID;
    /* After a sweep, the disk may be too small for more. */
    if (is_catalog && first->may_lack_blocks && nblocks <= CATALOG_BLOCKS_MAX && sweeps() == 0)
        fetch_catalog(path);
    if (!is_catalog && first->fork == MAIN_FORK && nblocks == 1)
        log_exact_value(path, (struct locator){place.spc, place.db, first->rel});
    /* Storage has a visibility map only once a bit has been set. */
    return first->fork == VM_FORK && read_first_page(path, page) && page_lsn(page) == 0 ? -1 : nblocks;
}

/* Moves the files of relations from `files` to `segments`, sorted. Returns their number, or -1 with errno. */
static ssize_t find_segments(const char *template, struct names *files, struct segment *segments)
{
    char path[PATH_MAX];
    struct stat st;
    size_t count = 0, others = 0;
    for (size_t i = 0; i < files->count; i++) {
        struct segment *one = &segments[count];
        one->name = files->at[i];
        if (!parse_file_name(one->name, &one->rel, &one->fork, &one->number)) {
            files->at[others++] = one->name;
            continue;
        }
        snprintf(path, sizeof path, "%s/%s", template, one->name);
        if (lstat(path, &st) < 0) return -1;
        one->bytes = st.st_size;
        one->may_lack_blocks = st.st_blocks * 512 < st.st_size;
        count++;
    }
    files->count = others;
    qsort(segments, count, sizeof *segments, compare_segments);
    return (ssize_t) count;
}

int share_files(const char *template, const char *target, struct names *files)
{
    struct place from, to;
    struct stat st;
    place_of(template, &from);
    place_of(target, &to);
    struct segment *segments = server.palloc((files->count + 1) * sizeof *segments);
    struct late_file *shared = server.palloc((files->count + 1) * sizeof *shared);
    ssize_t count = find_segments(template, files, segments);
    if (count < 0 || fstatat(AT_FDCWD, target, &st, 0) < 0) return -1;
    borrowing_exclude_database(to.db);
    uint32_t listed = 0;
    for (const struct segment *first = segments, *all_end = first + count, *end; first < all_end;
         first = end) {
        const struct segment *last = end = first;
        while (end < all_end && end->rel == first->rel && end->fork == first->fork) end++;
        while (last + 1 < all_end && last[1].rel == first->rel) last++;
        /* Storage lacks what an unlogged relation has got since the last stop. */
        int64_t nblocks = last->fork == INIT_FORK ? -1 : prepare_fork(template, from, first, end);
        struct late_file file = {to.spc, to.db, first->rel, (uint8_t) first->fork, (uint32_t) nblocks};
        if (nblocks < 0)
            for (const struct segment *one = first; one < end; one++) files->at[files->count++] = one->name;
        else if (nblocks <= SEGMENT_BLOCKS) shared[listed++] = file;
        else if (make_copied_fork(target, &file) < 0) return -1;
    }
    /* This session may still prune the template's catalogs, so its files may not be what storage copies. */
    uint64_t point = from.db == *server.MyDatabaseId ? 0 : server.GetXLogInsertRecPtr();
    st.st_mode = S_IFREG | (st.st_mode & 0666);
    st.st_nlink = 1;
    if (copy_add(to, template, point, shared, listed, &st)) return 0;
    for (uint32_t i = 0; i < listed; i++)
        if (make_copied_fork(target, &shared[i]) < 0) return -1;
    return 0;
}
