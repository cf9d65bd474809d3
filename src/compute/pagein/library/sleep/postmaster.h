/*
 * The postmaster's side of the door (door.h). It shares its listening sockets with the door, and leaves their clients alone while the door is shut:
 * PostgreSQL would refuse those that come while it starts or stops. Without a door all these calls are the C library's.
 */
#ifndef OPENAURORA_PAGEIN_POSTMASTER_H
#define OPENAURORA_PAGEIN_POSTMASTER_H

#include <stdbool.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#pragma GCC visibility push(hidden)

/* `door`: the path at which a door listens, if there is one now or later. False: it is too long. */
bool postmaster_configure(const char *door, pid_t daemon);

/* Puts the door's socket of that address in the place of `fd`, if the door has one. */
int postmaster_bind(int fd, const struct sockaddr *address, socklen_t size);
int postmaster_listen(int fd, int backlog);
int postmaster_epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event);
/* Whether this is the postmaster's wait for clients, which postmaster_epoll_wait must do. */
bool postmaster_waits_on(int epoll);
int postmaster_epoll_wait(int epoll, struct epoll_event *events, int max, int timeout);
/* Returns the door's clients first. */
int postmaster_accept(int fd, struct sockaddr *address, socklen_t *size);
/* Whether this is the file of a socket that the door shares, and so must stay. */
bool postmaster_shares(const char *path);

#pragma GCC visibility pop
#endif
