/* The files that the sweeper works on. */
#ifndef OPENAURORA_PAGEIN_SWEEP_FILES_H
#define OPENAURORA_PAGEIN_SWEEP_FILES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

struct opened {
    const char *rel;
    int fd, map_fd;
    uint32_t nblocks; /* blocks that have a mark and existed when the file was opened */
    uint8_t *map;     /* the marks when it was opened; read them again under their lock */
};

/* Lists the files of all databases, and returns the bytes that they use on disk. */
uint64_t list_files(void);
size_t files_count(void);
/* Prints a line for each listed file that may have blocks to evict. */
void print_files(void);

/* False when it is gone, or has no map. */
bool open_named(struct opened *file, const char *rel);
bool open_listed(struct opened *file, size_t i);
void close_opened(struct opened *file);

/*
 * For each of `count` blocks from `first` on, which cross no multiple of RUN_MAX: whether the kernel holds
 * any of its page in memory.
 */
void find_in_memory(const struct opened *file, uint32_t first, uint32_t count, uint8_t *in_memory);

#pragma GCC visibility pop
#endif
