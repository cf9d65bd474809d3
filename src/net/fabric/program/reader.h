/*
 * The compute's side: looks pages up in one node's pool for the processes of PostgreSQL, which ask over a
 * unix socket (the pool's requests.h). They get only checked pages whose names they know, and never
 * the secret.
 */
#ifndef OPENAURORA_FABRIC_READER_H
#define OPENAURORA_FABRIC_READER_H

#include "link.h"

/*
 * Prints "ready CONNECTIONS", then "pages HITS MISSES" some time after these have grown. Returns when
 * standard input ends.
 */
void answer_sessions(struct address address, const uint8_t *secret, const char *socket_path,
                     struct timing timing);

#endif
