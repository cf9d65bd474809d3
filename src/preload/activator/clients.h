/*
 * The clients that the activator has accepted. Their bytes are left unread for PostgreSQL, so TLS and
 * authentication work as usual.
 */
#ifndef OPENAURORA_PAGEIN_CLIENTS_H
#define OPENAURORA_PAGEIN_CLIENTS_H

#include <poll.h>
#include <stdbool.h>

#include "../sleep/passing.h"

#define CLIENTS_MAX 4096
#define ASLEEP_WORDS "asleep, ready to wake"

/* Milliseconds of a monotonic clock. */
long long now_ms(void);

/*
 * Accepts all pending connections. Sessions of `daemon` are marked: they pass even while the activator is
 * shut.
 */
void clients_accept(int listener, pid_t daemon);
/*
 * Fills an entry for each client, and returns their number. Lowers `timeout_ms` (-1: none) to the first
 * deadline.
 */
int clients_watch(struct pollfd *entries, int *timeout_ms);
/*
 * Handles the events in these entries, and deadlines. No client may be added or removed after clients_watch.
 */
void clients_serve(const struct pollfd *entries);
/* Whether a health check waits for its answer. */
bool clients_check(void);
/* Answers the health checks. `problem` is the reason why a wake would fail, or NULL. */
void clients_answer_checks(const char *problem);
/* Whether a client waits for a server. */
bool clients_want_server(void);
/* Whether there are clients for the postmaster. */
bool clients_may_pass(bool is_open);
/* Moves as many of these as fit to `passed`, the oldest first. */
void clients_take(bool is_open, struct passed *passed);
/* Refuses all current clients with this error message. Each has `within_ms` to send its startup packet. */
void clients_refuse(const char *message, int within_ms);

#endif
