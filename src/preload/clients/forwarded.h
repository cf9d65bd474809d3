/*
 * Sessions that come through a gateway. The gateway names its client's address before the startup packet, and
 * the backend takes that as its peer's, so pg_hba.conf applies to the client. src/pgwire/forwarding.ts has
 * the messages.
 */
#ifndef OPENAURORA_PAGEIN_FORWARDED_H
#define OPENAURORA_PAGEIN_FORWARDED_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

void forwarded_join(void);
/*
 * Call it before each recv(). Before a backend's first one, it waits for the peer's first bytes, and answers
 * a gateway. Returns false, with errno, if the connection must not be read.
 */
bool forwarded_admits(int fd);
/* Call it when the method of pg_hba.conf has run. */
void forwarded_after_authentication(void);

#pragma GCC visibility pop
#endif
