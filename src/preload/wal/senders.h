/*
 * WAL also leaves the primary without passing through the daemon: to pg_basebackup -X stream, pg_receivewal,
 * or a standby outside the cluster. If such a client received WAL that no write quorum has, and an election
 * then truncated it, the client would keep rows that were never acknowledged and could no longer follow. So a
 * WAL sender sends nothing until storage has everything that was flushed when it tried to send, including the
 * rest of a partly flushed record. Its bytes cannot be newer than that.
 *
 * Logical decoding waits where it reads the WAL instead. That also covers the SQL functions, and lets a
 * durable change leave at once.
 */
#ifndef OPENAURORA_PAGEIN_SENDERS_H
#define OPENAURORA_PAGEIN_SENDERS_H

#include <stdint.h>
#include <sys/types.h>

#include "walgate.h"

#pragma GCC visibility push(hidden)

#define SHIPPER_NAME "aurora" /* see postgres/settings.ts */

/*
 * Stops this process from sending anything until a write quorum has the WAL up to `lsn`, which must be
 * flushed.
 */
void senders_owe(uint64_t lsn);

void senders_wait_to_decode(uint64_t end);

/* Returns when `size` bytes at `offset` may be read. The wait can be cancelled. */
static inline void senders_before_read(int fd, off_t offset, size_t size)
{
    if (fd >= 0 && fd < WAL_FD_MAX && wal_begin[fd])
        senders_wait_to_decode(wal_begin[fd] - 1 + (uint64_t) offset + size);
}

/* As send, but fails with EAGAIN in a WAL sender whose WAL no write quorum has yet. */
ssize_t senders_send(int fd, const void *bytes, size_t size, int flags);
/* As recv, but ends the session of an outside standby that has the write quorum's name. */
ssize_t senders_recv(int fd, void *bytes, size_t size, int flags);

#pragma GCC visibility pop
#endif
