/*
 * Better messages for failed reads, which PostgreSQL shows to the session ("could not read blocks 0..0 in
 * file ...: ..."). A read that needs history which storage no longer keeps fails with an errno that no file
 * system returns here, and with our own text. A storage timeout, or a page that the backups of an instant
 * restore lack, remains EIO, for its SQLSTATE, but should not read like a broken disk.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>

#include "../agent/agent.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "outbound.h"

char *strerror_r(int number, char *buffer, size_t size)
{
    ready();
    char *failure = number == EIO ? agent_failure() : outbound_refusal(number);
    if (failure) return failure;
    if (number != HISTORY_GONE || !maps_active) return real.strerror_r(number, buffer, size);
    return "the storage nodes do not keep the history of this moment any more";
}
