#define _GNU_SOURCE
#include "stamps.h"

#include <string.h>

#include "../../engine/pages/pool/reader/format.h"
#include "page-rule.h"

_Static_assert(sizeof(struct stamp) == 16, "stamps are addressed by block number");

/* The CRC-32C of a quarter of a page of zeros. */
#define ZEROS_CRC 0xa489834fu

bool file_has_stamps(const char *rel)
{
    const char *name = strrchr(rel, '/');
    if (!name++) return false;
    if (file_is_slru(rel) || file_may_leave(rel)) return true;
    return *name >= '1' && *name <= '9' && strncmp(name + strspn(name, "0123456789"), "_vm", 3) == 0;
}

uint32_t checksum_of(const void *page, uint32_t block, uint64_t lsn)
{
    struct {
        uint32_t quarters[4];
        uint64_t lsn, block;
    } summary = {{ZEROS_CRC, ZEROS_CRC, ZEROS_CRC, ZEROS_CRC}, lsn, block};
    if (page) pool_crc_quarters(page, summary.quarters);
    return pool_crc(&summary, sizeof summary);
}

bool stamp_matches(struct stamp stamp, const void *page, uint32_t block)
{
    return stamp.lsn != STAMP_NONE && stamp.checksum == checksum_of(page, block, stamp.lsn);
}
