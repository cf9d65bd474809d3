/*
 * Log leaves the primary by other ways than the daemon: to pg_basebackup -X stream, pg_receivewal, a standby outside of the cluster. A client that gets
 * log that no write quorum has keeps it when an election cuts it off: its rows were never acknowledged, and it can follow no more. So a WAL sender sends
 * nothing before storage has all that was flushed when it wanted to send: its bytes can only be older. That includes the end of a record that
 * is flushed in part.
 *
 * Logical decoding waits where it reads the log instead. That also covers the SQL functions, and a change that is durable leaves at once.
 */
#ifndef OPENAURORA_PAGEIN_SENDERS_H
#define OPENAURORA_PAGEIN_SENDERS_H

#include <stdint.h>
#include <sys/types.h>

#include "walgate.h"

#pragma GCC visibility push(hidden)

#define SHIPPER_NAME "aurora" /* see postgres/settings.ts */

/* Keeps this process from sending anything until a write quorum has the log up to here, which must be flushed. */
void senders_owe(uint64_t lsn);

void senders_wait_to_decode(uint64_t end);

/* Returns when `size` bytes at `offset` may be read. The wait can be cancelled. */
static inline void senders_before_read(int fd, off_t offset, size_t size)
{
    if (fd >= 0 && fd < WAL_FD_MAX && wal_begin[fd]) senders_wait_to_decode(wal_begin[fd] - 1 + (uint64_t) offset + size);
}

/* As send, but fails with EAGAIN in a WAL sender whose log no write quorum has yet. */
ssize_t senders_send(int fd, const void *bytes, size_t size, int flags);
/* As recv, but ends the session of an outside standby that has the write quorum's name. */
ssize_t senders_recv(int fd, void *bytes, size_t size, int flags);

#pragma GCC visibility pop
#endif
