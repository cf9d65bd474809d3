#define _GNU_SOURCE
#include "reader.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "../../../engine/pages/pool/reader/requests.h"

/* Each has a connection, and answers one request at a time. */
#define THREADS 4
#define REPORT_MS 100

/* An epoll set of the sessions' sockets. Each event goes to one thread. */
static int sessions;
static _Atomic uint64_t hits, misses;
static atomic_bool is_report_due;
static int report_wanted;

static void watch(int session, int operation)
{
    struct epoll_event event = {EPOLLIN | EPOLLONESHOT, {.fd = session}};
    if (epoll_ctl(sessions, operation, session, &event) < 0) close(session);
}

static void count(uint32_t asked, uint32_t found)
{
    hits += found;
    misses += asked - found;
    if (!atomic_exchange(&is_report_due, true)) eventfd_write(report_wanted, 1);
}

/* Returns false if the session has ended, or does not follow the protocol. */
static bool answer(int session, const struct pool_source *source, char *pages)
{
    struct remote_request request;
    struct remote_reply reply = {0};
    ssize_t size = recv(session, &request, sizeof request, MSG_DONTWAIT);
    if (size < (ssize_t) remote_request_size(1) || request.count > POOL_RUN ||
        (size_t) size != remote_request_size(request.count))
        return false;
    char *into = request.wants_pages ? pages : NULL;
    uint32_t found = pool_read(source, request.names, request.count, into, reply.found);
    if (into) count(request.count, found);
    struct iovec parts[1 + POOL_RUN] = {{&reply, sizeof reply}};
    size_t length = remote_pages(&reply, request.count, into, parts + 1), total = 0;
    for (size_t i = 0; i <= length; i++) total += parts[i].iov_len;
    return writev(session, parts, (int) length + 1) == (ssize_t) total;
}

static void *work(void *source)
{
    char *pages = malloc(POOL_RUN * POOL_BLOCK);
    if (!pages) die("out of memory");
    for (;;) {
        struct epoll_event event;
        if (epoll_wait(sessions, &event, 1, -1) < 0) {
            if (errno == EINTR) continue;
            die("could not wait: %m");
        }
        if (answer(event.data.fd, source, pages)) watch(event.data.fd, EPOLL_CTL_MOD);
        else close(event.data.fd);
    }
}

/* Only this account can connect, until the daemon gives the socket to PostgreSQL's. */
static int listen_at(const char *path)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof name.sun_path) die("the socket's path \"%s\" is too long", path);
    strcpy(name.sun_path, path);
    umask(0177);
    unlink(path);
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (listener < 0 || bind(listener, (struct sockaddr *) &name, sizeof name) < 0 ||
        listen(listener, 1024) < 0)
        die("could not listen on \"%s\": %m", path);
    return listener;
}

static void accept_session(int listener, int timeout_ms)
{
    int session = accept(listener, NULL, NULL);
    if (session < 0 && errno != EAGAIN && errno != ECONNABORTED && errno != EINTR)
        die("could not accept a session: %m");
    if (session < 0) return;
    /* A process that is stopped must not hold a thread. */
    struct timeval limit = {timeout_ms / 1000, timeout_ms % 1000 * 1000};
    if (setsockopt(session, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) < 0) close(session);
    else watch(session, EPOLL_CTL_ADD);
}

void answer_sessions(struct address address, const uint8_t *secret, const char *socket_path,
                     struct timing timing)
{
    static struct pool_source sources[THREADS];
    struct fi_info *info = find_provider(address, false);
    sessions = epoll_create1(0);
    report_wanted = eventfd(0, 0);
    if (sessions < 0 || report_wanted < 0) die("could not create a descriptor: %m");
    for (int i = 0; i < THREADS; i++) {
        pthread_t thread;
        sources[i] = open_link(info, secret, timing);
        if ((errno = pthread_create(&thread, NULL, work, &sources[i]))) die("could not start a thread: %m");
    }
    int listener = listen_at(socket_path);
    printf("ready %d\n", THREADS);
    struct pollfd waits[] = {{STDIN_FILENO, POLLIN, 0}, {listener, POLLIN, 0}, {report_wanted, POLLIN, 0}};
    /* An idle reader never wakes up. */
    for (int64_t report_us = 0; !waits[0].revents;) {
        if (poll(waits, 3, report_us ? REPORT_MS : -1) < 0 && errno != EINTR) die("could not wait: %m");
        if (waits[1].revents) accept_session(listener, timing.timeout_ms);
        if (waits[2].revents && eventfd_read(report_wanted, &(eventfd_t){0}) == 0)
            report_us = now_us() + REPORT_MS * 1000;
        if (!report_us || now_us() < report_us) continue;
        report_us = 0;
        is_report_due = false;
        printf("pages %llu %llu\n", (unsigned long long) atomic_exchange(&hits, 0),
               (unsigned long long) atomic_exchange(&misses, 0));
    }
}
