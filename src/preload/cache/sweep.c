#define _GNU_SOURCE
#include "sweep.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/real.h"
#include "marks.h"
#include "page-rule.h"
#include "sweep-files.h"

/* ---- marks of one stretch of a file, under their lock ---- */

struct stretch {
    const struct opened *file;
    struct range r;
    uint8_t marks[RUN_MAX];
};

/*
 * Locks a stretch. Returns false if another process holds it: waiting would mean waiting for storage, and a
 * later sweep will do.
 */
static bool lock_stretch(struct stretch *s, const struct opened *file, struct range r)
{
    struct stat st;
    struct flock lock = {
        .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = r.first, .l_len = r.end - r.first};
    if (fcntl(file->map_fd, F_OFD_SETLK, &lock) < 0) return false;
    s->file = file;
    s->r = r;
    ssize_t size = r.end - r.first;
    /* The map has been removed if the file is gone or was renamed. */
    if (fstat(file->map_fd, &st) == 0 && st.st_nlink > 0 &&
        real.pread(file->map_fd, s->marks, (size_t) size, r.first) == size)
        return true;
    lock.l_type = F_UNLCK;
    fcntl(file->map_fd, F_OFD_SETLK, &lock);
    return false;
}

static bool write_marks(const struct stretch *s)
{
    ssize_t size = s->r.end - s->r.first;
    return real.pwrite(s->file->map_fd, s->marks, (size_t) size, s->r.first) == size;
}

static void unlock_stretch(const struct stretch *s)
{
    struct flock lock = {
        .l_type = F_UNLCK, .l_whence = SEEK_SET, .l_start = s->r.first, .l_len = s->r.end - s->r.first};
    fcntl(s->file->map_fd, F_OFD_SETLK, &lock);
}

/* ---- eviction ---- */

/*
 * Evicts the PRESENT blocks of a range and returns their number, or -1 with errno if the file system cannot
 * punch holes. A reader may be using them without the lock. So they are marked first, then the sweep is
 * counted, and only then are the pages removed from the file. If this process dies in between, their space
 * stays in use until a neighbour is evicted, as does that of outdated blocks in an adopted file.
 */
static int evict(const struct opened *file, struct range r, bool cold_only)
{
    struct stretch s;
    uint8_t goes[RUN_MAX], leave[RUN_MAX] = {0};
    uint32_t size = r.end - r.first;
    int err = 0, given = 0;
    if (!memchr(file->map + r.first, PRESENT, size) || !lock_stretch(&s, file, r)) return 0;
    if (cold_only) find_in_memory(file, r.first, size, leave);
    for (uint32_t i = 0; i < size; i++) {
        goes[i] = s.marks[i] == PRESENT && !leave[i];
        if (goes[i]) s.marks[i] = REMOTE;
        given += goes[i];
        goes[i] = s.marks[i] == REMOTE; /* an absent block may use space too */
    }
    if (given > 0 && write_marks(&s)) count_sweep();
    else given = 0;
    if (given > 0) memcpy(file->map + r.first, s.marks, size);
    for (uint32_t i = 0, end; given > 0 && i < size; i = end) {
        for (end = i + 1; end < size && goes[end] == goes[i]; end++) {
        }
        off_t from = (off_t) (r.first + i) * BLOCK_SIZE, length = (off_t) (end - i) * BLOCK_SIZE;
        if (goes[i] && fallocate(file->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, from, length) < 0)
            err = errno;
    }
    unlock_stretch(&s);
    errno = err;
    return err ? -1 : given;
}

/*
 * Evicts from `r` until `wanted` blocks are freed in all, and adds them to `*won`. Prints where it stopped,
 * and how many blocks have stayed up to there. Returns false, with errno, if the file system cannot punch
 * holes.
 */
static bool evict_range(const struct opened *file, struct range r, bool cold_only, uint64_t wanted,
                        uint64_t *won)
{
    uint32_t end = r.end < file->nblocks ? r.end : file->nblocks, block = r.first, stayed = 0;
    while (block < end && *won < wanted) {
        uint32_t next = (block / RUN_MAX + 1) * RUN_MAX;
        if (next > end) next = end;
        int given = evict(file, (struct range){block, next}, cold_only);
        if (given < 0) return false;
        *won += (uint64_t) given;
        for (; block < next; block++) stayed += file->map[block] != REMOTE;
    }
    printf("range %u %u\n", block < end ? block : r.end, stayed);
    return true;
}

/* Reads `count` lines with ranges, and evicts from one after the other until `wanted` blocks are freed. */
static bool evict_ranges(uint64_t wanted, uint64_t count)
{
    char line[PATH_MAX + 64], rel[PATH_MAX], opened_rel[PATH_MAX] = "";
    struct opened file;
    bool is_open = false;
    uint64_t won = 0;
    int err = 0;
    for (; count > 0; count--) {
        struct range r;
        int cold_only;
        if (!fgets(line, sizeof line, stdin) ||
            sscanf(line, "%u %u %d %4095s", &r.first, &r.end, &cold_only, rel) != 4)
            return false;
        if (won >= wanted || err != 0) continue;
        if (strcmp(rel, opened_rel) != 0) {
            if (is_open) close_opened(&file);
            strcpy(opened_rel, rel);
            /* The name comes from a policy, which may be wrong. */
            is_open = file_may_leave(rel) && open_named(&file, opened_rel);
        }
        if (!is_open) printf("range %u 0\n", r.end);
        else if (!evict_range(&file, r, cold_only, wanted, &won)) err = errno;
    }
    if (is_open) close_opened(&file);
    if (err != 0) printf("error %s: %s\n", opened_rel, strerror(err));
    else printf("freed %llu\n", (unsigned long long) won);
    return true;
}

/* ---- changed blocks ---- */

/* CHANGED blocks become SETTLING, in all files. Prints which files have any. */
static void settle(void)
{
    for (size_t i = 0; i < files_count(); i++) {
        struct opened file;
        uint32_t settling = 0;
        if (!open_listed(&file, i)) continue;
        for (uint32_t first = 0; first < file.nblocks; first += RUN_MAX) {
            struct range r = {first, first + RUN_MAX < file.nblocks ? first + RUN_MAX : file.nblocks};
            struct stretch s;
            uint32_t found = 0, changed = 0;
            for (uint32_t b = r.first; b < r.end; b++)
                found += file.map[b] == CHANGED || file.map[b] == SETTLING;
            if (found == 0 || !lock_stretch(&s, &file, r)) continue;
            for (uint32_t b = 0; b < r.end - r.first; b++)
                if (s.marks[b] == CHANGED) {
                    s.marks[b] = SETTLING;
                    changed++;
                }
            if (changed == 0 || write_marks(&s)) settling += found;
            unlock_stretch(&s);
        }
        if (settling > 0) printf("settling %s %u\n", file.rel, settling);
        close_opened(&file);
    }
    count_sweep();
    printf("settled\n");
}

static bool block_may_leave(const struct opened *file, uint32_t block, struct moment then,
                            struct fixup *fixup)
{
    static uint8_t page[BLOCK_SIZE];
    struct stamp stamp;
    /* A damaged page would give a wrong fixup. It stays until a reader repairs it. */
    return real.pread(file->fd, page, sizeof page, (off_t) block * BLOCK_SIZE) == sizeof page &&
           real.pread(file->map_fd, &stamp, sizeof stamp, STAMP_AT(block)) == sizeof stamp &&
           stamp_matches(stamp, page, block) && page_may_leave(page, file->nblocks, then, fixup);
}

/*
 * Storage has the file's first `nblocks` blocks as of that moment. Those not written since settle() become
 * PRESENT, if page-rule.h allows it.
 */
static void keep_settled(const char *rel, uint32_t nblocks, struct moment then)
{
    struct opened file;
    unsigned long present = 0;
    if (!file_is_unlogged(rel) && open_named(&file, rel)) {
        uint32_t end = nblocks < file.nblocks ? nblocks : file.nblocks;
        for (uint32_t first = 0; first < end; first += RUN_MAX) {
            struct range r = {first, first + RUN_MAX < end ? first + RUN_MAX : end};
            struct fixup fixups[RUN_MAX], fixup;
            struct stretch s;
            uint32_t found = 0;
            if (!memchr(file.map + r.first, SETTLING, r.end - r.first) || !lock_stretch(&s, &file, r))
                continue;
            bool pending = read_fixups(file.map_fd, r, fixups), differs = false;
            for (uint32_t b = 0; pending && b < r.end - r.first; b++)
                if (s.marks[b] == SETTLING && block_may_leave(&file, r.first + b, then, &fixup)) {
                    s.marks[b] = PRESENT;
                    differs |= memcmp(&fixups[b], &fixup, sizeof fixup) != 0;
                    fixups[b] = fixup;
                    found++;
                }
            if (found > 0 && (!differs || write_fixups(file.map_fd, r, fixups)) && write_marks(&s))
                present += found;
            unlock_stretch(&s);
        }
        close_opened(&file);
    }
    printf("present %lu\n", present);
}

int sweep_main(void)
{
    char line[PATH_MAX + 64], rel[PATH_MAX];
    unsigned long long a, b, c;
    prctl(PR_SET_NAME, "aurora-sweeper");
    while (fgets(line, sizeof line, stdin)) {
        if (strcmp(line, "measure\n") == 0) printf("used %llu\n", (unsigned long long) list_files());
        else if (strcmp(line, "files\n") == 0) {
            print_files();
            printf("listed\n");
        } else if (sscanf(line, "evict %llu %llu", &a, &b) == 2) {
            if (!evict_ranges(a, b)) return 2;
        } else if (strcmp(line, "settle\n") == 0) settle();
        else if (sscanf(line, "stored %llu %llu %llu %4095s", &a, &b, &c, rel) == 4)
            keep_settled(rel, (uint32_t) a, (struct moment){b, (uint32_t) c});
        else return 2;
        if (fflush(stdout) != 0) return 1;
    }
    return 0;
}
