/* What the page-in library asks of the reader of another host's pool (src/net/fabric/program), and its reply.
 */
#ifndef OPENAURORA_POOL_REQUESTS_H
#define OPENAURORA_POOL_REQUESTS_H

#include <sys/uio.h>

#include "format.h"

/* Only `count` names are sent, in one write. */
struct remote_request {
    uint32_t count, wants_pages;
    struct pool_name names[POOL_RUN];
};

/* The pages that were found follow, if they are wanted. */
struct remote_reply {
    bool found[POOL_RUN];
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
        if (reply->found[i]) places[length++] = (struct iovec) {pages + (size_t) i * POOL_BLOCK, POOL_BLOCK};
    return length;
}

#endif
