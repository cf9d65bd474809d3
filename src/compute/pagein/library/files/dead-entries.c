#define _GNU_SOURCE
#include "dead-entries.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>

#include "../base/pages.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../cache/page-rule.h"
#include "blocks.h"
#include "written.h"

bool reads_for_backup(void)
{
    return server_joined && *server.am_walsender && server_waits_for("BasebackupRead");
}

static bool has_btree_flag(const uint8_t *page, uint32_t flag)
{
    return u16_at(page + PD_SPECIAL) == BLOCK_SIZE - BTREE_SPECIAL && u16_at(page + BTPO_FLAGS) & flag;
}

/* Returns the first item from `item` on that is marked, or 0. */
static uint32_t next_dead(const uint8_t *page, uint32_t item)
{
    for (uint32_t items = item_count(page); item <= items; item++)
        if (item_flags(page, item) == LP_DEAD) return item;
    return 0;
}

/* A deleted page has a transaction ID in the place of its line pointers. */
static bool looks_marked(const uint8_t *page)
{
    return has_btree_flag(page, BTP_LEAF) && !has_btree_flag(page, BTP_DELETED) && next_dead(page, 1) != 0;
}

static void unmark(uint8_t *page)
{
    for (uint32_t item = next_dead(page, 1); item != 0; item = next_dead(page, item + 1))
        set_item_flags(page, item, LP_NORMAL);
    put_bits(page + BTPO_FLAGS, BTP_HAS_GARBAGE, 0);
}

/* Reads block 0 of the relation that this segment file belongs to. Returns as pread(). */
static ssize_t read_first_block(const char *segment, uint8_t *page)
{
    char rel[PATH_MAX], path[PATH_MAX];
    const char *name = strrchr(segment, '/');
    snprintf(rel, sizeof rel, "%.*s", (int) (name - segment + (ptrdiff_t) strcspn(name, ".")), segment);
    int fd = data_path(path, rel) < 0 ? -1 : real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -1;
    struct iovec iov = {page, BLOCK_SIZE};
    ssize_t n = -1;
    if (track(fd, rel, O_RDONLY) == 0)
        n = tracked(fd) ? read_absent(tracked(fd), fd, &iov, 1, 0) : real.preadv(fd, &iov, 1, 0);
    int saved = errno;
    forget(fd);
    real.close(fd);
    errno = saved;
    return n;
}

/*
 * Only the metapage can tell: an extension's index may have pages that look like leaves. Returns -1 with
 * errno if it cannot be read. A relation that was dropped meanwhile does not matter.
 */
static int is_btree(const char *segment)
{
    uint8_t page[BLOCK_SIZE];
    ssize_t n = read_first_block(segment, page);
    if (n < 0) return errno == ENOENT ? 0 : -1;
    return n == BLOCK_SIZE && has_btree_flag(page, BTP_META) && u32_at(page + BTM_MAGIC) == BTREE_MAGIC;
}

int unmark_dead_entries(int fd, void *bytes, size_t size, off_t offset)
{
    const char *rel = written_name(fd);
    if (!rel || !file_may_leave(rel)) return 0;
    int known = 0;
    size_t first = (size_t) (BLOCK_SIZE - offset % BLOCK_SIZE) % BLOCK_SIZE;
    for (size_t at = first; at + BLOCK_SIZE <= size; at += BLOCK_SIZE) {
        uint8_t *page = (uint8_t *) bytes + at;
        if (!looks_marked(page)) continue;
        if (!known && (known = is_btree(rel)) <= 0) return known;
        unmark(page);
    }
    return 0;
}
