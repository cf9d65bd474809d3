/*
 * The calls with which PostgreSQL sends, receives and waits. Here wal/ holds back WAL and cancel requests,
 * and sleep/ holds back clients.
 */
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#define _FORTIFY_SOURCE 0
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include "../base/real.h"
#include "../sleep/postmaster.h"
#include "../wal/bulk-load-limit.h"
#include "../wal/commits.h"
#include "../wal/senders.h"
#include "../clients/certificate.h"
#include "../clients/forwarded.h"
#include "../clients/logins.h"

ssize_t send(int fd, const void *bytes, size_t size, int flags)
{
    ready();
    return senders_send(fd, bytes, size, flags);
}

ssize_t recv(int fd, void *bytes, size_t size, int flags)
{
    ready();
    return forwarded_admits(fd) ? senders_recv(fd, bytes, size, flags) : -1;
}

ssize_t __recv_chk(int fd, void *bytes, size_t size, size_t capacity, int flags)
{
    if (size > capacity) abort();
    return recv(fd, bytes, size, flags);
}

int epoll_wait(int epoll, struct epoll_event *events, int max, int timeout)
{
    ready();
    certificate_share();
    if (postmaster_waits_on(epoll)) return postmaster_epoll_wait(epoll, events, max, timeout);
    bulk_load_limit_waits(true);
    int n = commits_epoll_wait(epoll, events, max, timeout);
    bulk_load_limit_waits(false);
    return n;
}

int epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event)
{
    ready();
    return postmaster_epoll_ctl(epoll, operation, fd, event);
}

int bind(int fd, const struct sockaddr *address, socklen_t size)
{
    ready();
    return postmaster_bind(fd, address, size);
}

int accept(int fd, struct sockaddr *address, socklen_t *size)
{
    ready();
    certificate_share();
    int client = postmaster_accept(fd, address, size);
    if (client >= 0) logins_accepted();
    return client;
}
