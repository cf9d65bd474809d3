/* A connection to a node's server, for one thread. Any failure ends the program. */
#ifndef OPENAURORA_FABRIC_LINK_H
#define OPENAURORA_FABRIC_LINK_H

#include "../../../engine/pages/pool/reader/format.h"
#include "fabric.h"

struct timing {
    /* The longest wait for the answers to one call of the source's read(). */
    int timeout_ms;
    /* For experiments: each round trip takes this much longer. */
    int delay_us;
};

/* Connects, and checks the header of the pool. */
struct pool_source open_link(struct fi_info *info, const uint8_t *secret, struct timing timing);

#endif
