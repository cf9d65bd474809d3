/*
 * The postmaster's side of the activator (activator/activator.h). The postmaster shares its listening sockets
 * with the activator, and accepts no clients while that is shut, because PostgreSQL would refuse those that
 * connect during its startup or shutdown. Without an activator these functions just call the C library.
 */
#ifndef OPENAURORA_PAGEIN_POSTMASTER_H
#define OPENAURORA_PAGEIN_POSTMASTER_H

#include <stdbool.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#pragma GCC visibility push(hidden)

/* `activator` is the path where an activator listens, now or later. Returns false if it is too long. */
bool postmaster_configure(const char *activator, pid_t daemon);

/* Replaces `fd` with the activator's socket for that address, if it has one. */
int postmaster_bind(int fd, const struct sockaddr *address, socklen_t size);
int postmaster_listen(int fd, int backlog);
int postmaster_epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event);
/* Whether the postmaster waits for clients on `epoll`. That wait must use postmaster_epoll_wait. */
bool postmaster_waits_on(int epoll);
int postmaster_epoll_wait(int epoll, struct epoll_event *events, int max, int timeout);
/* Returns the activator's clients first. */
int postmaster_accept(int fd, struct sockaddr *address, socklen_t *size);
/* Whether this is the file of a socket that is shared with the activator, and so must not be removed. */
bool postmaster_shares(const char *path);

#pragma GCC visibility pop
#endif
