#define _GNU_SOURCE
#include "link.h"

#include <rdma/fi_rma.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define CONNECT_MS 5000
/* Small, because an ordinary account may lock only 8 MiB. */
#define BUFFER_BYTES (32 * POOL_BLOCK)
/* A sleep ends up to this much too late. */
#define SLEEP_ERROR_US 100

struct link {
    struct domain domain;
    struct fid_ep *endpoint;
    struct region region;
    struct timing timing;
    struct pool_guess guess;
    /* The most extents in one read. */
    int extents_max;
    /* Reads go into registered memory, and are copied from there. */
    char *buffer;
    void *descriptor;
};

static void connect_link(struct link *link, struct fi_info *info, const uint8_t *secret)
{
    union event event;
    uint32_t kind;
    must(open_endpoint(&link->domain, info, &link->endpoint), "open an endpoint");
    must(fi_connect(link->endpoint, info->dest_addr, secret, SECRET_BYTES), "connect");
    ssize_t size = fi_eq_sread(link->domain.events, &kind, &event, sizeof event, CONNECT_MS, 0);
    if (size == -FI_EAVAIL) {
        struct fi_eq_err_entry error = {0};
        must(fi_eq_readerr(link->domain.events, &error, 0), "read an error");
        size = -error.err;
    }
    must(size == -FI_EAGAIN ? -FI_ETIMEDOUT : size, "connect");
    if (kind != FI_CONNECTED || (size_t) size < sizeof event.entry + sizeof link->region)
        die("could not connect: the answer is not that of a pool's server");
    memcpy(&link->region, event.entry.data, sizeof link->region);
}

/*
 * Waits until at least one read is complete, and returns how many are. If none is `pending`, it only lets the
 * provider make progress.
 */
static int await_reads(struct link *link, int pending, int64_t deadline_us)
{
    struct fi_cq_entry entries[READS_MAX];
    for (;;) {
        /* After the deadline it still looks once, because the delay may have been this process's own. */
        int64_t left_us = deadline_us - now_us();
        ssize_t count = left_us > 0 && pending > 0 ? fi_cq_sread(link->domain.completions, entries, READS_MAX,
                                                                 NULL, (int) (left_us / 1000) + 1)
                                                   : fi_cq_read(link->domain.completions, entries, READS_MAX);
        if (count > 0) return (int) count;
        if (count == -FI_EAVAIL) {
            struct fi_cq_err_entry error = {0};
            must(fi_cq_readerr(link->domain.completions, &error, 0), "read an error");
            must(-error.err, "read");
        }
        if (count != -FI_EAGAIN && count != -FI_EINTR && count != -FI_ETIMEDOUT) must(count, "read");
        if (left_us <= 0) die("no answer within %d ms", link->timing.timeout_ms);
        if (pending == 0) return 0;
    }
}

static void pretend_distance(int delay_us)
{
    int64_t until_us = now_us() + delay_us;
    int sleep_us = delay_us - SLEEP_ERROR_US;
    if (sleep_us > 0) nanosleep(&(struct timespec){sleep_us / 1000000, sleep_us % 1000000 * 1000L}, NULL);
    while (now_us() < until_us) continue;
}

/* Reads up to READS_MAX extents, which fit into the buffer together, in one round trip. */
static void read_batch(struct link *link, const struct pool_extent *extents, int count, int64_t deadline_us)
{
    int pending = 0;
    char *at = link->buffer;
    for (int i = 0; i < count; pending++) {
        struct fi_rma_iov from[READS_MAX];
        struct iovec into = {at, 0};
        int length = 0;
        for (; i < count && length < link->extents_max; into.iov_len += extents[i++].size)
            from[length++] =
                (struct fi_rma_iov){link->region.base + extents[i].offset, extents[i].size, link->region.key};
        at += into.iov_len;
        struct fi_msg_rma message = {.msg_iov = &into,
                                     .desc = &link->descriptor,
                                     .iov_count = 1,
                                     .rma_iov = from,
                                     .rma_iov_count = length};
        ssize_t result;
        while ((result = fi_readmsg(link->endpoint, &message, FI_COMPLETION)) == -FI_EAGAIN)
            pending -= await_reads(link, pending, deadline_us);
        must(result, "read");
    }
    while (pending > 0) pending -= await_reads(link, pending, deadline_us);
    at = link->buffer;
    for (int i = 0; i < count; at += extents[i++].size) memcpy(extents[i].into, at, extents[i].size);
}

static bool read_extents(void *context, const struct pool_extent *extents, int count)
{
    struct link *link = context;
    struct pool_extent batch[READS_MAX];
    int64_t deadline_us = now_us() + link->timing.timeout_ms * 1000L;
    int length = 0;
    uint32_t space = BUFFER_BYTES;
    for (int i = 0; i < count; i++)
        for (uint32_t done = 0, size; done < extents[i].size; done += size, space -= size) {
            if (length == READS_MAX || space == 0) {
                read_batch(link, batch, length, deadline_us);
                length = 0;
                space = BUFFER_BYTES;
            }
            size = extents[i].size - done < space ? extents[i].size - done : space;
            batch[length++] =
                (struct pool_extent){extents[i].offset + done, size, (char *) extents[i].into + done};
        }
    read_batch(link, batch, length, deadline_us);
    if (link->timing.delay_us > 0) pretend_distance(link->timing.delay_us);
    return true;
}

struct pool_source open_link(struct fi_info *info, const uint8_t *secret, struct timing timing)
{
    struct link *link = malloc(sizeof *link);
    char *buffer = aligned_alloc(POOL_BLOCK, BUFFER_BYTES);
    if (!link || !buffer) die("out of memory");
    *link = (struct link){.domain = open_domain(info), .timing = {CONNECT_MS, 0}, .buffer = buffer};
    link->extents_max = info->tx_attr->rma_iov_limit > 1 ? (int) info->tx_attr->rma_iov_limit : 1;
    struct fid_mr *registered;
    must(register_memory(&link->domain, info, buffer, BUFFER_BYTES, FI_READ, &registered), "register memory");
    link->descriptor = fi_mr_desc(registered);
    connect_link(link, info, secret);
    struct pool_header header;
    read_extents(link, &(struct pool_extent){0, sizeof header, &header}, 1);
    if (header.magic != POOL_MAGIC || header.version != POOL_VERSION ||
        header.crc != pool_crc(&header, offsetof(struct pool_header, crc)))
        die("the node's pool is damaged, or has another format");
    link->timing = timing;
    return (struct pool_source){header.sets, read_extents, link, &link->guess};
}
