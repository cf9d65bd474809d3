/* The files that the sweeper works on, and its clock hand: the position where it last stopped. */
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

/* False when it is gone, or has no map. */
bool open_named(struct opened *file, const char *rel);
bool open_listed(struct opened *file, size_t i);
/*
 * Opens the file at the hand, like open_listed(), and returns the block in it. The hand moves to the next
 * file.
 */
bool open_at_hand(struct opened *file, uint32_t *block);
/* Moves the hand back to this block of its last file, unless that is the end of the file. */
void stop_hand(const struct opened *file, uint32_t block);
void close_opened(struct opened *file);

/*
 * For each of `count` blocks from `first` on (a multiple of RUN_MAX): whether the kernel holds any of its
 * page in memory.
 */
void find_in_memory(const struct opened *file, uint32_t first, uint32_t count, uint8_t *in_memory);

#pragma GCC visibility pop
#endif
