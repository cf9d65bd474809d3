#define _GNU_SOURCE
#include "pages.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "clients.h"
#include "place.h"

#define TEXT_MAX 4096
#define UP_METRIC "aurora_compute_up "

/* Returns a JSON string or null, valid until the next call. */
static const char *quoted(const char *text)
{
    static char json[TEXT_MAX];
    if (!text) return "null";
    size_t n = 0;
    json[n++] = '"';
    for (; *text && n < sizeof json - 8; text++) {
        if ((unsigned char) *text < ' ' || *text == '"' || *text == '\\')
            n += sprintf(json + n, "\\u%04x", *text);
        else json[n++] = *text;
    }
    strcpy(json + n, "\"");
    return json;
}

/* Returns a time as a JSON string in ISO 8601, valid until the next call. */
static const char *moment(struct timespec at)
{
    static char json[64];
    size_t n = strftime(json, sizeof json, "\"%FT%T", gmtime(&at.tv_sec));
    snprintf(json + n, sizeof json - n, ".%03dZ\"", (int) (at.tv_nsec / 1000000));
    return json;
}

const char *daemon_program(const struct pages *pages)
{
    static char path[PATH_MAX];
    const char *installed = place_installed(pages->program);
    if (faccessat(AT_FDCWD, installed, X_OK, 0) == 0) return installed;
    for (const char *next = getenv("PATH"); next && *next;) {
        int length = strcspn(next, ":");
        snprintf(path, sizeof path, "%.*s/%s", length, next, basename(pages->program));
        if (path[0] == '/' && length > 0 && faccessat(AT_FDCWD, path, X_OK, 0) == 0) return path;
        next += length + (next[length] == ':');
    }
    return NULL;
}

static const char *lacking(const char *path)
{
    static char problem[PATH_MAX + 128];
    snprintf(problem, sizeof problem, "could not access \"%s\": %s", path, strerror(errno));
    return problem;
}

const char *wake_problem(const struct pages *pages)
{
    char path[PATH_MAX];
    if (!daemon_program(pages)) return lacking(pages->program);
    for (const char *next = pages->needs; next && *next;) {
        int length = strcspn(next, "\n");
        snprintf(path, sizeof path, "%.*s", length, next);
        if (faccessat(AT_FDCWD, place_installed(path), R_OK, 0) < 0) return lacking(path);
        next += length + (next[length] == '\n');
    }
    return pages->problem;
}

bool is_route(const char *request, const char *route)
{
    size_t n = strlen(route);
    return strncmp(request, route, n) == 0 && (request[n] == ' ' || request[n] == '?');
}

/* A response fits into the socket's buffer, so this never blocks. */
static void send_page(int fd, int status, const char *type, const char *body)
{
    char *page;
    int size = asprintf(
        &page, "HTTP/1.1 %d %s\r\ncontent-type: %s\r\ncontent-length: %zu\r\nconnection: close\r\n\r\n%s",
        status, status == 200 ? "OK" : "Error", type, strlen(body), body);
    if (size < 0) return;
    send(fd, page, size, MSG_DONTWAIT | MSG_NOSIGNAL);
    free(page);
}

void send_json(int fd, int status, const char *format, ...)
{
    char *body;
    va_list args;
    va_start(args, format);
    int size = vasprintf(&body, format, args);
    va_end(args);
    if (size < 0) return;
    send_page(fd, status, "application/json", body);
    free(body);
}

void pages_answer(int fd, const char *request, const struct pages *pages, bool is_control)
{
    static const char error[] = "{\"error\":{\"code\":\"%s\",\"message\":\"%s\"}}";
    bool is_asleep = pages->is_asleep;
    const char *problem = is_asleep ? wake_problem(pages) : pages->problem;
    if (is_route(request, "GET /healthz")) {
        if (is_asleep && problem)
            send_json(fd, 503, "{\"status\":\"unavailable\",\"reasons\":[%s],\"state\":\"asleep\"}",
                      quoted(problem));
        else if (is_asleep)
            send_json(fd, 200,
                      "{\"status\":\"ok\",\"reasons\":[],\"state\":\"asleep\",\"answer\":\"" ASLEEP_WORDS
                      "\"}");
        else
            send_json(fd, 503,
                      "{\"status\":\"unavailable\",\"reasons\":[\"starting\"],\"state\":\"starting\"}");
    } else if (pages->metrics && is_route(request, "GET /metrics")) {
        char *up = strstr(pages->metrics, "\n" UP_METRIC);
        if (up) up[sizeof UP_METRIC] = problem ? '0' : '1';
        send_page(fd, 200, "text/plain; version=0.0.4; charset=utf-8", pages->metrics);
    } else if (!is_control) send_json(fd, 404, error, "USAGE_NO_ROUTE", "there are /metrics and /healthz");
    else if (pages->status && is_route(request, "GET /status"))
        send_json(fd, 200, "{\"pid\":%d,\"state\":\"%s\",\"asleepSince\":%s,\"problem\":%s,%s", getpid(),
                  is_asleep ? "asleep" : "starting", is_asleep ? moment(pages->since) : "null",
                  quoted(problem), pages->status + 1);
    else if (is_asleep) send_json(fd, 400, error, "COMPUTE_ASLEEP", "the compute is asleep");
    else send_json(fd, 500, error, "COMPUTE_NOT_READY", "the compute is waking, or going to sleep");
}

void log_line(const char *level, const char *message)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    /* Open the log by name each time, because it may have been rotated. */
    const char *file = place_is_lost() ? NULL : getenv("AURORA_LOG_FILE");
    int fd = file ? open(file, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600) : -1;
    dprintf(fd < 0 ? 1 : fd,
            "{\"level\":\"%s\",\"time\":%s,\"component\":\"activator\",\"pid\":%d,\"msg\":%s}\n", level,
            moment(now), getpid(), quoted(message));
    if (fd >= 0) close(fd);
}
