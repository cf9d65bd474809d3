#define _GNU_SOURCE
#include "zero-pages.h"

#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "../base/server.h"

/* The WAL buffers lie near the beginning of the segment, before the shared buffers. */
#define SEARCH_BYTES (32 << 20)
#define PAGE_BYTES_MIN 4096

/* The beginning of the mapping that has `inside`, if it is anonymous shared memory without huge pages. */
static char *segment_of(const char *inside)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    if (!maps) return NULL;
    char line[256], *found = NULL;
    while (!found && fgets(line, sizeof line, maps)) {
        void *begin, *end;
        if (strstr(line, " /dev/zero (deleted)") && sscanf(line, "%p-%p", &begin, &end) == 2 &&
            (char *) begin <= inside && inside < (char *) end)
            found = begin;
    }
    fclose(maps);
    return found;
}

static bool is_zero(const char *page, size_t size)
{
    return page[0] == 0 && memcmp(page, page + 1, size - 1) == 0;
}

/* It only saves memory, so no failure is reported. */
void zero_pages_return(void)
{
    char *end = *server.BufferBlocks, *begin = segment_of(end);
    if (!begin) return;
    size_t size = (size_t) sysconf(_SC_PAGESIZE);
    size_t count = (size_t) (end - begin < SEARCH_BYTES ? end - begin : SEARCH_BYTES) / size;
    unsigned char resident[SEARCH_BYTES / PAGE_BYTES_MIN];
    if (mincore(begin, count * size, resident) < 0) return;
    for (size_t first = 0, next; first < count; first = next + 1) {
        /* Reading a page that is not resident would allocate it. */
        for (next = first; next < count && (resident[next] & 1) && is_zero(begin + next * size, size);)
            next++;
        if (next > first) madvise(begin + first * size, (next - first) * size, MADV_REMOVE);
    }
}
