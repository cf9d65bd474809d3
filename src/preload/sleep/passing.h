/* The messages between a postmaster and its activator: one letter each, with sockets attached. */
#ifndef OPENAURORA_PAGEIN_PASSING_H
#define OPENAURORA_PAGEIN_PASSING_H

#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>
#include <sys/un.h>

#pragma GCC visibility push(hidden)

/*
 * The activator sends this signal to make the postmaster send CALL_EXCHANGE. PostgreSQL does not use it, and
 * other programs ignore it.
 */
#define ACTIVATOR_SIGNAL SIGWINCH
/* Maximum number of sockets in a message; PostgreSQL's MAXLISTEN. */
#define PASSED_MAX 64

/* The letters are in lower case, because HTTP requests arrive at the same socket. */
enum {
    CALL_TAKE = 't', /* a starting postmaster asks for the listening sockets; they come with ANSWER_SHUT */
    CALL_EXCHANGE = 'r', /* a running one sends its listening sockets, and gets the waiting clients with: */
    ANSWER_OPEN = 'o',   /* accept clients */
    ANSWER_SHUT = 's',   /* leave them to the activator */
};

struct passed {
    int count;
    int fds[PASSED_MAX];
};

bool passing_send(int fd, char letter, const struct passed *sockets);
/* Like recv(). The received sockets are close-on-exec. */
ssize_t passing_receive(int fd, void *bytes, size_t size, struct passed *sockets);
void passing_close(struct passed *sockets);

/* Returns false if the path is too long. */
bool unix_address(struct sockaddr_un *address, const char *path);
/* Whether the socket is a unix socket; then `address` has its path. */
bool unix_address_of(int fd, struct sockaddr_un *address);
/* The process at the other end of a unix socket; 0 for other sockets. */
pid_t peer_of(int fd);

#pragma GCC visibility pop
#endif
