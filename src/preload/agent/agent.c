#define _GNU_SOURCE
#include "agent.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "../base/real.h"
#include "../base/server.h"
#include "../base/trace.h"

enum {
    OP_FETCH = 1,
    OP_HINT = 2,
    OP_PUTFILE = 3,
    OP_DIRECTORY = 4,
    OP_COPIED = 5,
    OP_SLOT = 6,
    OP_SEGMENT = 7,
    OP_GROUP = 8,
    OP_MISSED = 9,
    OP_CHECK = 10,
    OP_DROPPED = 11,
    OP_FETCH_AT = 12,
    OP_DAMAGED = 13,
    OP_BORROWED = 14
};
/* Added to the op of a request for a traced read. Its id follows the name. */
enum { OP_TRACED = 0x80 };
enum { FLAG_PASS = 1, FLAG_SHOW = 2 };
enum { STATUS_OK = 0, STATUS_RETRY = 1, STATUS_READ_ONLY = 3, STATUS_GONE = 4, STATUS_NAMED = 5 };

#define REQUEST_MAGIC 0x4950414fu /* "OAPI" */
#define REPLY_MAGIC 0x5250414fu   /* "OAPR" */
#define PROTOCOL_VERSION 1
#define REPLY_BYTES_MAX (256u << 20)
#define BACKOFF_MS_MIN 10
#define BACKOFF_MS_MAX 500
/* After a GROUP has failed, as each does while the cache is full, this process sends none for so long. */
#define GROUP_PAUSE_MS 1000
/* A session reports an I/O worker's failure within this time. */
#define REPORT_MS 5000
#define REASON_BYTES 512

/* Both structs are the wire format: little-endian, 16 bytes, no padding. */
struct request {
    uint32_t magic;
    uint8_t version, op;
    uint16_t name_size;
    uint32_t first;
    uint32_t count; /* blocks; in a request with content, its bytes */
};
struct reply {
    uint32_t magic;
    uint8_t version, status;
    uint16_t flags;
    uint32_t count;
    uint32_t size; /* payload bytes that follow: pages, or a message */
};
_Static_assert(sizeof(struct request) == 16 && sizeof(struct reply) == 16, "wire format");
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the protocol is little-endian");

static char socket_path[sizeof(((struct sockaddr_un *) 0)->sun_path)];
static int timeout_ms = 60000;
/*
 * When a process of this server last gave up, and why. It is shared by all of them, because an I/O worker
 * passes only an errno to its session.
 */
static struct failure {
    int64_t at_ms;
    char reason[REASON_BYTES];
} *last_failure;
/* The reason in the last reply to the current call that had one for the session; empty without any. */
static char reason[REASON_BYTES];

static int connection = -1;
static pid_t connection_pid; /* the process that made it: a forked child must not share a stream */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static char *pages;
static size_t pages_size;
static bool pages_keep, pages_named;
static uint32_t reply_size;

void agent_configure(const char *path, int operation_ms)
{
    snprintf(socket_path, sizeof socket_path, "%s", path);
    if (strlen(path) >= sizeof socket_path) socket_path[0] = '\0'; /* fail rather than reach a wrong socket */
    if (operation_ms > 0) timeout_ms = operation_ms;
    void *shared =
        mmap(NULL, sizeof *last_failure, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared != MAP_FAILED) last_failure = shared; /* otherwise only the server log has the reason */
}

const char *agent_socket_path(void) { return socket_path; }

char *agent_failure(void)
{
    static char copy[REASON_BYTES];
    int64_t at = last_failure ? __atomic_load_n(&last_failure->at_ms, __ATOMIC_ACQUIRE) : 0;
    if (at == 0 || agent_now_ms() - at >= REPORT_MS) return NULL;
    memcpy(copy, last_failure->reason, sizeof copy - 1);
    return copy[0] ? copy : "the storage nodes did not answer in time (see \"aurora status\", and try again)";
}

static int give_up(void)
{
    if (!last_failure) return -1;
    memcpy(last_failure->reason, reason, sizeof reason);
    __atomic_store_n(&last_failure->at_ms, agent_now_ms(), __ATOMIC_RELEASE);
    return -1;
}

int64_t agent_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t) now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

int64_t agent_deadline(void) { return agent_now_ms() + timeout_ms; }

void agent_lock(void) { pthread_mutex_lock(&mutex); }
void agent_unlock(void) { pthread_mutex_unlock(&mutex); }

static void disconnect(void)
{
    if (connection >= 0) real.close(connection);
    connection = -1;
}

static int fail(char *why, size_t why_size, const char *what)
{
    int err = errno;
    snprintf(why, why_size, "page agent %s: %s: %s", socket_path, what, strerror(err));
    disconnect();
    return -1;
}

/* 0 when the connection is ready for `events`; -1 with errno (ETIMEDOUT at the deadline). */
static int wait_for(short events, int64_t deadline_ms)
{
    for (;;) {
        int64_t left = deadline_ms - agent_now_ms();
        struct pollfd p = {.fd = connection, .events = events};
        int n = poll(&p, 1, left > 0 ? (int) left : 0);
        if (n > 0) return 0;
        if (n == 0) {
            errno = ETIMEDOUT;
            return -1;
        }
        if (errno != EINTR) return -1;
    }
}

static int connect_agent(char *why, size_t why_size)
{
    if (connection >= 0 && connection_pid == getpid()) return 0;
    disconnect();
    if (socket_path[0] == '\0') {
        errno = ENAMETOOLONG;
        return fail(why, why_size, "socket path");
    }
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    memcpy(addr.sun_path, socket_path, sizeof socket_path);
    connection = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (connection < 0) return fail(why, why_size, "socket");
    connection_pid = getpid();
    /* A unix socket connects at once or not at all. After EAGAIN, a full backlog, the caller retries. */
    if (real.connect(connection, (struct sockaddr *) &addr, sizeof addr) < 0)
        return fail(why, why_size, "connect");
    return 0;
}

static void skip(struct iovec *iov, size_t n)
{
    for (int i = 0; i < 3; i++) {
        size_t step = n < iov[i].iov_len ? n : iov[i].iov_len;
        iov[i].iov_base = (char *) iov[i].iov_base + step;
        iov[i].iov_len -= step;
        n -= step;
    }
}

static uint32_t page_bytes(const struct request *req)
{
    return req->op == OP_FETCH || req->op == OP_GROUP || req->op == OP_MISSED ? req->count * BLOCK_SIZE : 0;
}

static int send_request(const struct request *req, const char *name, const char *content, int64_t deadline_ms)
{
    struct request sent = *req;
    struct iovec iov[3] = {
        {&sent, sizeof sent}, {(void *) name, req->name_size}, {(void *) content, content ? req->count : 0}};
    uint32_t id = page_bytes(req) > 0 ? trace_read_id() : 0;
    if (id != 0) {
        sent.op |= OP_TRACED;
        iov[2] = (struct iovec){&id, sizeof id};
    }
    size_t left = iov[0].iov_len + iov[1].iov_len + iov[2].iov_len;
    while (left > 0) {
        struct msghdr msg = {.msg_iov = iov, .msg_iovlen = 3};
        ssize_t n = sendmsg(connection, &msg, MSG_NOSIGNAL);
        if (n < 0) {
            if (errno == EINTR) continue;
            if (errno != EAGAIN || wait_for(POLLOUT, deadline_ms) < 0) return -1;
            continue;
        }
        skip(iov, (size_t) n);
        left -= (size_t) n;
    }
    return 0;
}

/* Keeps the first `kept` bytes. */
static int reserve_pages(size_t size, size_t kept)
{
    char *larger;
    if (size <= pages_size) return 0;
    int err = posix_memalign((void **) &larger, 4096, size);
    if (err != 0) {
        errno = err;
        return -1;
    }
    if (kept > 0) memcpy(larger, pages, kept);
    free(pages);
    pages = larger;
    pages_size = size;
    return 0;
}

/*
 * Reads one reply, with its payload into `pages`. Only one request is outstanding, so this cannot read too
 * far.
 */
static int receive_reply(struct reply *rep, int64_t deadline_ms)
{
    size_t got = 0, want = sizeof *rep;
    while (got < want) {
        if (wait_for(POLLIN, deadline_ms) < 0) return -1;
        struct iovec iov[3] = {{rep, sizeof *rep}, {pages, pages_size}, {NULL, 0}};
        skip(iov, got);
        struct msghdr msg = {.msg_iov = iov, .msg_iovlen = 2};
        ssize_t n = recvmsg(connection, &msg, 0);
        if (n < 0 && (errno == EINTR || errno == EAGAIN)) continue;
        if (n <= 0) {
            if (n == 0) errno = ECONNRESET;
            return -1;
        }
        got += (size_t) n;
        if (got >= sizeof *rep) {
            if (rep->magic != REPLY_MAGIC || rep->version != PROTOCOL_VERSION ||
                rep->size > REPLY_BYTES_MAX) {
                errno = EPROTO;
                return -1;
            }
            if (reserve_pages(rep->size, got - sizeof *rep) < 0) return -1;
            want = sizeof *rep + rep->size;
        }
    }
    if (got == want) return 0;
    errno = EPROTO;
    return -1;
}

/* Makes one attempt. Returns 0 on success, 1 if it is worth retrying, and -1 on a final failure. */
static int attempt(struct request *req, const char *name, const char *content, int64_t deadline_ms, char *why,
                   size_t why_size)
{
    struct reply rep;
    if (connect_agent(why, why_size) < 0) return 1;
    if (send_request(req, name, content, deadline_ms) < 0) {
        fail(why, why_size, "send");
        return 1;
    }
    if (receive_reply(&rep, deadline_ms) < 0) {
        fail(why, why_size, "receive");
        return 1;
    }
    pages_named = rep.status == STATUS_NAMED && req->op == OP_MISSED;
    if (pages_named) return 0;
    if (rep.status == STATUS_OK) {
        pages_keep = !(rep.flags & FLAG_PASS);
        reply_size = rep.size;
        if (rep.size == (req->op == OP_FETCH_AT ? BLOCK_SIZE : page_bytes(req)) || req->op == OP_SLOT)
            return 0;
        errno = EPROTO;
        fail(why, why_size, "reply of a wrong size");
        return -1;
    }
    snprintf(why, why_size, "%.*s", (int) rep.size, pages);
    if (rep.flags & FLAG_SHOW) snprintf(reason, sizeof reason, "%.*s", (int) rep.size, pages);
    errno = rep.status == STATUS_READ_ONLY ? EROFS : rep.status == STATUS_GONE ? HISTORY_GONE : EIO;
    return rep.status == STATUS_RETRY ? 1 : -1;
}

/* Only the read of a relation may fail early: an error in any other can be a PANIC. */
static bool is_cancelled(void)
{
    return server_waits_for("DataFileRead") && (*server.QueryCancelPending || *server.ProcDiePending);
}

static int call_until(struct request *req, const char *name, const char *content, int64_t deadline_ms,
                      char *why, size_t why_size)
{
    size_t capacity = page_bytes(req); /* and at least a message */
    if (reserve_pages(capacity < 16 * BLOCK_SIZE ? 16 * BLOCK_SIZE : capacity, 0) < 0) {
        snprintf(why, why_size, "out of memory");
        return -1;
    }
    reason[0] = '\0';
    for (int pause_ms = BACKOFF_MS_MIN;;
         pause_ms = pause_ms * 2 < BACKOFF_MS_MAX ? pause_ms * 2 : BACKOFF_MS_MAX) {
        int outcome = attempt(req, name, content, deadline_ms, why, why_size);
        if (outcome <= 0) return outcome < 0 && reason[0] ? give_up() : outcome;
        int64_t left = deadline_ms - agent_now_ms();
        if (left <= 0 || (reason[0] && is_cancelled())) return give_up();
        /*
         * No agent will come back for this server. An error, unlike an exit, releases the locks that other
         * sessions wait for.
         */
        if (server_is_orphan()) return -1;
        struct timespec nap = {.tv_sec = 0, .tv_nsec = (left < pause_ms ? left : pause_ms) * 1000000L};
        nanosleep(&nap, NULL); /* a signal only shortens the pause */
    }
}

static int call(struct request *req, const char *name, const char *content, int64_t deadline_ms, char *why,
                size_t why_size)
{
    int64_t since = trace_clock();
    int result = call_until(req, name, content, deadline_ms, why, why_size);
    trace_spent(TRACE_AGENT, since);
    if (result == 0 && page_bytes(req) > 0 && !pages_named) trace_blocks(TRACE_AGENT, req->count);
    return result;
}

static struct request make_request(uint8_t op, const char *name, uint32_t first, uint32_t count)
{
    return (struct request){REQUEST_MAGIC, PROTOCOL_VERSION, op, (uint16_t) strlen(name), first, count};
}

char *agent_fetch(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms, bool *keep, char *why,
                  size_t why_size)
{
    struct request req = make_request(OP_FETCH, rel, first, count);
    if (call(&req, rel, NULL, deadline_ms, why, why_size) < 0) return NULL;
    *keep = pages_keep;
    return pages;
}

char *agent_fetch_or_name(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms, bool *keep,
                          bool *is_named, char *why, size_t why_size)
{
    struct request req = make_request(OP_MISSED, rel, first, count);
    if (call(&req, rel, NULL, deadline_ms, why, why_size) < 0) return NULL;
    *keep = pages_keep;
    *is_named = pages_named;
    return pages_named ? NULL : pages;
}

int agent_check(const char *rel, uint32_t first, uint32_t count, const char *pooled, char *why,
                size_t why_size)
{
    struct request req = make_request(OP_CHECK, rel, first, count * BLOCK_SIZE);
    return call(&req, rel, pooled, agent_deadline(), why, why_size);
}

int agent_dropped(const char *rel, uint32_t block, bool is_right, char *why, size_t why_size)
{
    struct request req = make_request(OP_DROPPED, rel, block, !is_right);
    return call(&req, rel, NULL, agent_deadline(), why, why_size);
}

char *agent_fetch_group(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms)
{
    static int64_t not_before_ms;
    char why[8];
    struct request req = make_request(OP_GROUP, rel, first, count);
    if (agent_now_ms() < not_before_ms) return NULL;
    if (call(&req, rel, NULL, deadline_ms, why, sizeof why) == 0) return pages;
    not_before_ms = agent_now_ms() + GROUP_PAUSE_MS;
    return NULL;
}

void agent_hint(const char *rel, uint32_t first, uint32_t count)
{
    char why[8];
    struct request req = make_request(OP_HINT, rel, first, count);
    agent_lock();
    /* The deadline has already passed, so a full socket drops the connection instead of delaying a hint. */
    if (connect_agent(why, sizeof why) == 0 && send_request(&req, rel, NULL, 0) < 0) disconnect();
    agent_unlock();
}

static int ask(struct request req, const char *name, const char *content, char *why, size_t why_size)
{
    agent_lock();
    int result = call(&req, name, content, agent_deadline(), why, why_size);
    agent_unlock();
    return result;
}

int agent_put_file(const char *name, const char *content, uint32_t size, char *why, size_t why_size)
{
    return ask(make_request(OP_PUTFILE, name, 0, size), name, content, why, why_size);
}

int agent_fetch_at(const char *rel, uint32_t block, uint64_t lsn, char *page, char *why, size_t why_size)
{
    struct request req = make_request(OP_FETCH_AT, rel, block, sizeof lsn);
    agent_lock();
    int result = call(&req, rel, (const char *) &lsn, agent_deadline(), why, why_size);
    if (result == 0) memcpy(page, pages, BLOCK_SIZE);
    agent_unlock();
    return result;
}

int agent_check_borrowed(const char *rel, uint32_t block, const char *page, char *why, size_t why_size)
{
    return ask(make_request(OP_BORROWED, rel, block, BLOCK_SIZE), rel, page, why, why_size);
}

void agent_damaged(const char *rel, uint32_t block, const char *obstacle)
{
    char why[8]; /* the server log has the damage already */
    uint32_t size = obstacle ? (uint32_t) strlen(obstacle) : 0;
    ask(make_request(OP_DAMAGED, rel, block, size), rel, obstacle, why, sizeof why);
}

int agent_make_directory(const char *rel, char *why, size_t why_size)
{
    return ask(make_request(OP_DIRECTORY, rel, 0, 0), rel, NULL, why, why_size);
}

const char *agent_slot(uint32_t action, const char *name, const char *state, uint32_t state_size,
                       uint32_t *size, char *why, size_t why_size)
{
    if (ask(make_request(OP_SLOT, name, action, state_size), name, state, why, why_size) < 0) return NULL;
    *size = reply_size;
    return pages;
}

int agent_fetch_segment(const char *name, char *why, size_t why_size)
{
    return ask(make_request(OP_SEGMENT, name, 0, 0), name, NULL, why, why_size);
}

int agent_copied(const char *rel, uint64_t lsn, char *why, size_t why_size)
{
    return ask(make_request(OP_COPIED, rel, (uint32_t) lsn, (uint32_t) (lsn >> 32)), rel, NULL, why,
               why_size);
}
