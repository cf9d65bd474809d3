#define _GNU_SOURCE
#include "senders.h"

#include <errno.h>
#include <strings.h>
#include <sys/socket.h>
#include <time.h>

#include "../base/real.h"
#include "../base/server.h"
#include "flushes.h"
#include "standbys.h"

#define PAUSE_US 200

static uint64_t owed;

static bool decodes(void)
{
    return server_joined && *server.MyReplicationSlot && (*server.MyReplicationSlot)->database != 0;
}

void senders_owe(uint64_t lsn) { owed = lsn; }

void senders_wait_to_decode(uint64_t end)
{
    if (decodes() && !walgate_is_durable(end)) flushes_wait(end);
}

/* Whether the daemon itself is at the other end. */
static bool is_shipper(int fd)
{
    static int known = -1, answer;
    if (known == fd) return answer;
    struct ucred peer = {0};
    socklen_t size = sizeof peer;
    answer = getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && peer.pid != 0 &&
             peer.pid == walgate_keeper();
    known = fd;
    return answer;
}

/* Whether this process is a WAL sender to a client other than the daemon. */
static bool serves_other(int fd)
{
    return server_joined && *server.am_walsender && walgate_active() && !is_shipper(fd);
}

/*
 * After EAGAIN the same bytes are offered again, perhaps followed by more. Those must wait for all WAL that
 * is flushed by now.
 */
static bool may_send(size_t size)
{
    static uint64_t target;
    static size_t offered;
    if (offered == 0 || size != offered) {
        target = server.GetFlushRecPtr(NULL);
        if (!walgate_is_durable(target)) flushes_complete_record(target);
    }
    offered = walgate_is_durable(target) ? 0 : size;
    return offered == 0;
}

ssize_t senders_send(int fd, const void *bytes, size_t size, int flags)
{
    if (owed != 0 && walgate_is_durable(owed)) owed = 0;
    if (owed == 0 && (!serves_other(fd) || decodes() || may_send(size)))
        return real.send(fd, bytes, size, flags);
    /* PostgreSQL tries again, and checks for signals in between. */
    nanosleep(&(struct timespec){0, PAUSE_US * 1000}, NULL);
    errno = EAGAIN;
    return -1;
}

/*
 * A standby with the write quorum's name would make PostgreSQL acknowledge commits that only this standby
 * has. The error is sent in reply to its first request, because closing a connection with unread bytes would
 * discard it.
 */
ssize_t senders_recv(int fd, void *bytes, size_t size, int flags)
{
    /* A WAL sender looks for replies before it reads more WAL. */
    if (server_joined && *server.am_walsender && !is_shipper(fd) && !decodes()) standbys_stream();
    ssize_t n = real.recv(fd, bytes, size, flags);
    if (n > 0 && serves_other(fd) && *server.application_name &&
        strcasecmp(*server.application_name, SHIPPER_NAME) == 0)
        raise_error(LEVEL_FATAL, "42710",
                    "the name \"" SHIPPER_NAME "\" is taken by the write quorum of this cluster",
                    "Give the standby another application_name, or cluster_name.");
    return n;
}
