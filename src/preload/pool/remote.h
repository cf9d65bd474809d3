/*
 * Pages from the pool of another host. For each such node the daemon runs a reader (src/net/fabric/program),
 * which listens on the page agent's socket path followed by a dot and the number of the source.
 */
#ifndef OPENAURORA_PAGEIN_POOL_REMOTE_H
#define OPENAURORA_PAGEIN_POOL_REMOTE_H

#include "../../engine/pages/pool/reader/requests.h"

#pragma GCC visibility push(hidden)

/* Like pool_read(). It finds nothing if the reader is absent, or silent for a second. Not reentrant. */
uint32_t remote_read(uint32_t source, const struct pool_name *names, uint32_t count, char *pages,
                     bool *found);

#pragma GCC visibility pop
#endif
