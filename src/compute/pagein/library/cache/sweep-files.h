/* The files that the sweeper works on, and where in them it stopped. */
#ifndef OPENAURORA_PAGEIN_SWEEP_FILES_H
#define OPENAURORA_PAGEIN_SWEEP_FILES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

struct opened {
    const char *rel;
    int fd, map_fd;
    uint32_t nblocks; /* that have a mark, and that the file had when it was opened */
    uint8_t *map; /* the marks when it was opened; read them again under their lock */
};

/* Lists all files of databases. Returns their bytes on disk. */
uint64_t list_files(void);
size_t files_count(void);

/* False when it is gone, or has no map. */
bool open_named(struct opened *file, const char *rel);
bool open_listed(struct opened *file, size_t i);
/* The file at the hand, as open_listed(), and the block in it; the hand moves on to the next file. */
bool open_at_hand(struct opened *file, uint32_t *block);
/* The hand is to go on at this block of the file that it was at last, if that is not the end. */
void stop_hand(const struct opened *file, uint32_t block);
void close_opened(struct opened *file);

/* For each of `count` blocks from `first` on (a multiple of RUN_MAX): whether the kernel holds any of its page in memory. */
void find_in_memory(const struct opened *file, uint32_t first, uint32_t count, uint8_t *in_memory);

#pragma GCC visibility pop
#endif
