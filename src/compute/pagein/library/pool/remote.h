/*
 * Pages from the pool of another host. For each such node the daemon runs a reader (src/net/fabric/program),
 * which listens on the page agent's socket path followed by a dot and the number of the source.
 */
#ifndef OPENAURORA_PAGEIN_POOL_REMOTE_H
#define OPENAURORA_PAGEIN_POOL_REMOTE_H

#include <sys/uio.h>

#include "format.h"

#pragma GCC visibility push(hidden)

/* Only `count` names are sent, in one write. */
struct remote_request {
    uint32_t count, wants_pages;
    struct pool_name names[RUN_MAX];
};

/* The pages that were found follow, if they are wanted. */
struct remote_reply {
    bool found[RUN_MAX];
};

static inline size_t remote_request_size(uint32_t count)
{
    return offsetof(struct remote_request, names) + count * sizeof(struct pool_name);
}

/* Lists the places in `pages` of those that follow a reply, and returns their number. */
static inline size_t remote_pages(const struct remote_reply *reply, uint32_t count, char *pages,
                                  struct iovec *places)
{
    size_t length = 0;
    for (uint32_t i = 0; pages && i < count; i++)
        if (reply->found[i]) places[length++] = (struct iovec) {pages + (size_t) i * BLOCK_SIZE, BLOCK_SIZE};
    return length;
}

/* Like pool_read(). It finds nothing if the reader is absent, or silent for a second. Not reentrant. */
uint32_t remote_read(uint32_t source, const struct pool_name *names, uint32_t count, char *pages,
                     bool *found);

#pragma GCC visibility pop
#endif
