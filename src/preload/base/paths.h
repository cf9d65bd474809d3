/* Paths in the data directory and in the maps directory, which mirrors it. */
#ifndef OPENAURORA_PAGEIN_PATHS_H
#define OPENAURORA_PAGEIN_PATHS_H

#include <stdbool.h>
#include <sys/types.h>

#include "block-lists.h"

#pragma GCC visibility push(hidden)

extern bool maps_active;

/* Copies the paths, since postgres overwrites its environment with process titles. -1 if one is too long. */
int paths_configure(const char *maps, const char *data);

/* Returns the path relative to the data directory, or NULL if it is outside. */
const char *below_data_dir(const char *path);
/* The same, but only for a file that may have a map. Always NULL if maps are not in use. */
const char *mappable(const char *path);
/* Write the path of a file's map, or of the file itself, to out[PATH_MAX]. Return 0, or -1 with errno. */
int map_path(char *out, const char *rel);
int data_path(char *out, const char *rel);
/* Finds the blocks that a file of a database's main fork can hold. False for any other file. */
bool parse_main_fork(const char *rel, struct block_range *blocks);
/* Creates a sparse file in the maps directory, with its parent directories. Returns 0, or -1 with errno. */
int make_sparse(char *path, off_t size);
/* The same, but returns a descriptor for reading and writing. */
int open_sparse(char *path, off_t size);

#pragma GCC visibility pop
#endif
