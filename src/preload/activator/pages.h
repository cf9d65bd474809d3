/* The HTTP responses that the activator serves in place of the daemon (control/server.ts). */
#ifndef OPENAURORA_PAGEIN_PAGES_H
#define OPENAURORA_PAGEIN_PAGES_H

#include <stdbool.h>
#include <time.h>

struct pages {
    /* From the daemon: the unchanging fields of its status, as a JSON object, and its metrics. */
    char *status, *metrics;
    /* The reason why the last start failed, or NULL. */
    char *problem;
    /* The files that a wake needs, one per line, and the program that runs the daemon. */
    char *needs;
    const char *program;
    bool is_asleep;
    struct timespec since;
};

/*
 * Returns the program that starts a daemon: the one that ran the first daemon or, if that was removed, one
 * with the same name on the PATH. NULL if there is none.
 */
const char *daemon_program(const struct pages *pages);
/* Returns a known reason why a wake would fail, valid until the next call, or NULL. */
const char *wake_problem(const struct pages *pages);

/* Whether the request is for this method and path, such as "GET /status". */
bool is_route(const char *request, const char *route);
/* Answers a request that changes nothing. Without `is_control` only the public routes are served. */
void pages_answer(int fd, const char *request, const struct pages *pages, bool is_control);
__attribute__((format(printf, 3, 4))) void send_json(int fd, int status, const char *format, ...);
/* Writes a line of the daemon's log. */
void log_line(const char *level, const char *message);

#endif
