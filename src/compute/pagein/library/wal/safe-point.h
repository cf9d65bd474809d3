/*
 * Safe points: the places where PostgreSQL checks for a cancel. A process holds no lightweight lock there, so it can wait without holding up the log or a
 * buffer, and every long loop has one.
 */
#ifndef OPENAURORA_PAGEIN_SAFE_POINT_H
#define OPENAURORA_PAGEIN_SAFE_POINT_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/* In the postmaster, before it forks. `visit` runs with interrupts held. False if this PostgreSQL has no such way in. */
bool safe_point_join(void (*visit)(void *unused));
/* Has this process call `visit` at its next safe point. Safe in a signal handler. A request that meets a running visit may get lost. */
void safe_point_request(void);

#pragma GCC visibility pop
#endif
