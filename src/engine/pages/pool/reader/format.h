/*
 * The page pool's file, and how pages are found in it. Storage nodes write it
 * (src/engine/pages/pool/pool-file.ts). docs/architecture/pool.md explains why a hit is the right page.
 *
 *   header      one block
 *   directory   `sets` times POOL_WAYS entries, up to a multiple of a block
 *   pages       POOL_WAYS times `sets` pages, so that those of one way in adjacent sets are adjacent
 *
 * A reader takes no lock and believes only checksums, so the file may hold any bytes. The page-in library and
 * the fabric program both link this unit.
 */
#ifndef OPENAURORA_POOL_FORMAT_H
#define OPENAURORA_POOL_FORMAT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

#define POOL_MAGIC 0x4c50414fu /* "OAPL" */
#define POOL_VERSION 1
#define POOL_WAYS 8
#define POOL_BLOCK 8192
/* This many blocks, from a multiple of it on, lie in consecutive sets. */
#define POOL_RUN 128

/* All structs are the stored format: little-endian, no padding. */
struct pool_header {
    uint32_t magic, version;
    uint64_t id; /* random; a file keeps it for life */
    uint32_t sets;
    uint32_t crc; /* of the fields above */
};

/* A block of a main fork. `space` stands for a volume, and differs in each pool file. */
struct pool_key {
    uint64_t space;
    uint32_t tablespace, database, relation, block;
};

/* The fact that a block had the page with this checksum at every LSN from `from` to `to`. */
struct pool_entry {
    struct pool_key key;
    uint64_t from, to;
    uint32_t page_crc;
    uint32_t flags, written; /* for writers only */
    uint32_t unused[2];
    uint32_t crc; /* of the fields above */
};
_Static_assert(sizeof(struct pool_entry) == 64, "stored format");

/* The page that a reader needs is the one that `key` had at every LSN from `since` to `at`. */
struct pool_name {
    struct pool_key key;
    uint64_t since, at;
};

struct pool_extent {
    uint64_t offset;
    uint32_t size;
    void *into;
};

/*
 * Until a pool is crowded, most pages are in the same way. A distant reader of one page can then save a round
 * trip, by reading that way's page together with the directory. It begins as zeros.
 */
struct pool_guess {
    uint32_t way, trust;
};

/* A way to a pool file. `read` fills 1 to POOL_RUN independent extents, and returns false if it could not. */
struct pool_source {
    uint32_t sets;
    bool (*read)(void *context, const struct pool_extent *extents, int count);
    void *context;
    struct pool_guess *guess; /* may be NULL */
};

uint32_t pool_crc(const void *bytes, size_t size);
/* pool_crc() of each quarter of a page. A processor computes them side by side, in a third of the time. */
void pool_crc_quarters(const void *page, uint32_t crcs[4]);

/*
 * Looks for `count` (1..POOL_RUN) pages, with at most two calls of source->read. Sets found[i], and returns
 * how many there are. Page i goes to pages + i * POOL_BLOCK; the others there are undefined. Without `pages`
 * it only consults the directory.
 */
uint32_t pool_read(const struct pool_source *source, const struct pool_name *names, uint32_t count,
                   char *pages, bool *found);

#pragma GCC visibility pop
#endif
