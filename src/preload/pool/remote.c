#define _GNU_SOURCE
#include "remote.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/real.h"

/* A reader gives up on its node sooner, so this limit applies only if the reader itself hangs. */
#define TIMEOUT_MS 1000
#define PAUSE_AFTER_TIMEOUT_MS 10000
/* PostgreSQL leaves few descriptors to spare. With more nodes than this, some connections are made again. */
#define READERS_MAX 6

struct reader {
    uint32_t source; /* 0: not connected */
    int socket;
};

static struct reader readers[READERS_MAX];
static pid_t readers_pid; /* a forked child must not share a stream */
static int64_t paused_until_ms;

static void disconnect(struct reader *reader)
{
    if (reader->source != 0) real.close(reader->socket);
    reader->source = 0;
}

static struct reader *connect_reader(uint32_t source)
{
    if (readers_pid != getpid()) {
        for (int i = 0; i < READERS_MAX; i++) disconnect(&readers[i]);
        readers_pid = getpid();
    }
    struct reader *reader = &readers[source % READERS_MAX];
    if (reader->source == source) return reader;
    disconnect(reader);
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    if (snprintf(name.sun_path, sizeof name.sun_path, "%s.%u", agent_socket_path(), source) >=
        (int) sizeof name.sun_path)
        return NULL;
    reader->socket = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (reader->socket < 0) return NULL;
    reader->source = source;
    if (real.connect(reader->socket, (struct sockaddr *) &name, sizeof name) == 0) return reader;
    disconnect(reader);
    return NULL;
}

static bool await_bytes(int socket, int64_t deadline_ms)
{
    for (;;) {
        int64_t left_ms = deadline_ms - agent_now_ms();
        int ready = poll(&(struct pollfd){socket, POLLIN, 0}, 1, left_ms > 0 ? (int) left_ms : 0);
        if (ready == 0) paused_until_ms = agent_now_ms() + PAUSE_AFTER_TIMEOUT_MS;
        if (ready >= 0 || errno != EINTR) return ready > 0;
    }
}

/* Fills all the places, and changes their list. */
static bool receive(int socket, struct iovec *places, size_t length, int64_t deadline_ms)
{
    while (length > 0) {
        ssize_t size = recvmsg(socket, &(struct msghdr){.msg_iov = places, .msg_iovlen = length}, 0);
        if (size < 0 && errno == EAGAIN && await_bytes(socket, deadline_ms)) continue;
        if (size <= 0) return false;
        for (; length > 0 && (size_t) size >= places->iov_len; length--) size -= places++->iov_len;
        if (length > 0) *places = (struct iovec){(char *) places->iov_base + size, places->iov_len - size};
    }
    return true;
}

static bool exchange(int socket, const struct pool_name *names, uint32_t count, char *pages,
                     struct remote_reply *reply)
{
    struct remote_request request;
    struct iovec places[RUN_MAX];
    int64_t deadline_ms = agent_now_ms() + TIMEOUT_MS;
    size_t size = remote_request_size(count);
    request.count = count;
    request.wants_pages = pages != NULL;
    memcpy(request.names, names, count * sizeof *names);
    places[0] = (struct iovec){reply, sizeof *reply};
    return real.send(socket, &request, size, MSG_NOSIGNAL) == (ssize_t) size &&
           await_bytes(socket, deadline_ms) && receive(socket, places, 1, deadline_ms) &&
           receive(socket, places, remote_pages(reply, count, pages, places), deadline_ms);
}

uint32_t remote_read(uint32_t source, const struct pool_name *names, uint32_t count, char *pages, bool *found)
{
    struct remote_reply reply;
    uint32_t hits = 0;
    struct reader *reader = agent_now_ms() < paused_until_ms ? NULL : connect_reader(source);
    bool is_answered = reader && exchange(reader->socket, names, count, pages, &reply);
    if (reader && !is_answered) disconnect(reader);
    for (uint32_t i = 0; i < count; i++) hits += found[i] = is_answered && reply.found[i];
    return hits;
}
