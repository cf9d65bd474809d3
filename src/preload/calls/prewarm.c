#define _GNU_SOURCE
#include "prewarm.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/server.h"
#include "../cache/sweep-files.h"
#include "../files/blocks.h"
#include "../files/neighbours.h"

/* The most blocks on one line. A client that wants one of them waits until all have arrived. */
#define LINE_BLOCKS 64

/* Blocks on the disk, by whether the kernel has them in memory. */
enum choice { IN_MEMORY, NOT_IN_MEMORY, ALL };

/*
 * Prints up to `left` of those blocks, and returns how many more may follow. It goes backwards, so that the
 * page agent will not take their fetch for a scan.
 */
static uint64_t list_file(const struct opened *file, enum choice choice, uint64_t left)
{
    for (uint32_t stretch = (file->nblocks + RUN_MAX - 1) / RUN_MAX; stretch-- > 0 && left > 0;) {
        uint8_t wanted[RUN_MAX];
        uint32_t first = stretch * RUN_MAX, present = 0;
        uint32_t size = file->nblocks - first < RUN_MAX ? file->nblocks - first : RUN_MAX;
        for (uint32_t i = 0; i < size; i++) present += file->map[first + i] != REMOTE;
        if (present == 0) continue;
        if (choice != ALL) find_in_memory(file, first, size, wanted);
        for (uint32_t i = 0; i < size; i++)
            wanted[i] =
                file->map[first + i] != REMOTE && (choice == ALL || wanted[i] == (choice == IN_MEMORY));
        for (uint32_t end = size; end > 0 && left > 0;) {
            uint32_t count = 0;
            while (count < end && count < LINE_BLOCKS && count < left && wanted[end - count - 1]) count++;
            if (count > 0) printf("%s %u %u\n", file->rel, first + end - count, count);
            left -= count;
            end -= count > 0 ? count : 1;
        }
    }
    return left;
}

static uint64_t list_chosen(enum choice choice, uint64_t left)
{
    for (size_t i = 0; i < files_count() && left > 0; i++) {
        struct opened file;
        if (!open_listed(&file, i)) continue;
        left = list_file(&file, choice, left);
        close_opened(&file);
    }
    return left;
}

static bool has_at_most(uint64_t limit)
{
    uint64_t present = 0;
    for (size_t i = 0; i < files_count() && present <= limit; i++) {
        struct opened file;
        if (!open_listed(&file, i)) continue;
        for (uint32_t block = 0; block < file.nblocks; block++) present += file.map[block] != REMOTE;
        close_opened(&file);
    }
    return present <= limit;
}

/*
 * Blocks in the kernel's memory were used last, so they come first. That cuts a file into many short runs if
 * the kernel has a part of it. `wants_runs`: the order does not matter if all blocks can be listed.
 */
static int list_blocks(uint64_t limit, bool wants_runs)
{
    list_files();
    if (wants_runs && has_at_most(limit)) list_chosen(ALL, limit);
    else list_chosen(NOT_IN_MEMORY, list_chosen(IN_MEMORY, limit));
    return fflush(stdout) != 0 || ferror(stdout);
}

/* Reads the absent blocks of a range as PostgreSQL would, and prints the answer. False with errno on failure.
 */
static bool fetch_range(const char *rel, struct range r)
{
    static char pages[RUN_MAX * BLOCK_SIZE];
    char path[PATH_MAX];
    unsigned blocks = 0, requests = 0;
    if (data_path(path, rel) < 0) return false;
    int fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0 && errno != ENOENT) return false;
    const struct tracked *t = tracked(fd);
    ssize_t n = 1;
    if (t && r.end > t->nblocks) r.end = t->nblocks;
    struct range first = t ? remote_run(t, r) : r;
    /* Where clients have left gaps, one request for the whole range is cheaper than one for each gap. */
    if (t && first.end - first.first < count_remote(t, r)) {
        uint32_t absent = count_remote(t, r);
        neighbours_are(r);
        n = pread(fd, pages, BLOCK_SIZE, (off_t) first.first * BLOCK_SIZE);
        neighbours_are((struct range){0, 0});
        uint32_t left = count_remote(t, r);
        if (n > 0) blocks += left < absent ? absent - left : 0, requests++;
    }
    while (t && n > 0) {
        struct range run = remote_run(t, r);
        if (run.first >= run.end) break;
        n = pread(fd, pages, (size_t) (run.end - run.first) * BLOCK_SIZE, (off_t) run.first * BLOCK_SIZE);
        if (n > 0) blocks += (unsigned) (n / BLOCK_SIZE), requests++;
        r.first = run.end;
    }
    if (n < 0) return false;
    if (fd >= 0) close(fd);
    return printf("%u %u\n", blocks, requests) > 0 && fflush(stdout) == 0;
}

int prewarm_main(const char *job)
{
    char line[PATH_MAX + 32], rel[PATH_MAX];
    unsigned long long limit;
    unsigned first, count;
    prctl(PR_SET_NAME, "aurora-prewarm");
    if (sscanf(job, "list %llu", &limit) == 1) return list_blocks(limit, false);
    if (sscanf(job, "runs %llu", &limit) == 1) return list_blocks(limit, true);
    neighbours_disable(); /* they would not count towards the daemon's limit */
    while (fgets(line, sizeof line, stdin)) {
        if (sscanf(line, "%4095s %u %u", rel, &first, &count) != 3) return 2;
        if (fetch_range(rel, (struct range){first, first + count})) continue;
        complain("%s: could not prewarm it: %s", rel, strerror(errno));
        return 1;
    }
    return 0;
}
