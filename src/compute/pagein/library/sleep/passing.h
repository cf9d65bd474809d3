/* The messages between a postmaster and its door: one letter each, with sockets attached. */
#ifndef OPENAURORA_PAGEIN_PASSING_H
#define OPENAURORA_PAGEIN_PASSING_H

#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>
#include <sys/un.h>

#pragma GCC visibility push(hidden)

/* The door's signal that a postmaster is to send CALL_RUNG. PostgreSQL has no use for it, and other programs ignore it. */
#define BELL SIGWINCH
/* Most sockets in one message; PostgreSQL's MAXLISTEN. */
#define PASSED_MAX 64

/* The letters are small ones, because HTTP comes to the same socket. */
enum {
    CALL_TAKE = 't',   /* a starting postmaster asks for the listening sockets, and gets them with ANSWER_SHUT */
    CALL_RUNG = 'r',   /* a running one brings its listening sockets, and gets clients that the door has accepted for it, with: */
    ANSWER_OPEN = 'o', /* accept clients */
    ANSWER_SHUT = 's', /* leave them to the door */
};

struct passed {
    int count;
    int fds[PASSED_MAX];
};

bool passing_send(int fd, char letter, const struct passed *sockets);
/* As recv(). The sockets are closed at an exec. */
ssize_t passing_receive(int fd, void *bytes, size_t size, struct passed *sockets);
void passing_close(struct passed *sockets);

/* False: the path is too long. */
bool unix_address(struct sockaddr_un *address, const char *path);
/* Whether the socket is a unix socket; then `address` has its path. */
bool unix_address_of(int fd, struct sockaddr_un *address);
/* The process at the other end of a unix socket; 0 for other sockets. */
pid_t peer_of(int fd);

#pragma GCC visibility pop
#endif
