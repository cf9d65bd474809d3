/*
 * Safe points are the places where PostgreSQL checks for a cancel. A process holds no lightweight lock there,
 * so it can wait without blocking the WAL or a buffer, and every long loop has one.
 */
#ifndef OPENAURORA_PAGEIN_SAFE_POINT_H
#define OPENAURORA_PAGEIN_SAFE_POINT_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/*
 * Call this in the postmaster, before it forks. `visit` runs with interrupts held. Returns false if this
 * PostgreSQL does not work as expected.
 */
bool safe_point_join(void (*visit)(void *unused));
/*
 * Makes this process call `visit` at its next safe point. Safe in a signal handler. A request made during a
 * visit may be lost.
 */
void safe_point_request(void);

#pragma GCC visibility pop
#endif
