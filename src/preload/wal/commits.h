/* Prevents a cancel or termination from acknowledging or exposing a commit that still waits for storage. */
#ifndef OPENAURORA_PAGEIN_COMMITS_H
#define OPENAURORA_PAGEIN_COMMITS_H

#include <sys/epoll.h>

#pragma GCC visibility push(hidden)

void commits_join(void);

/* As epoll_wait, but lets a cancel through to a session that is still able to abort. */
int commits_epoll_wait(int epoll, struct epoll_event *events, int max, int timeout);

#pragma GCC visibility pop
#endif
