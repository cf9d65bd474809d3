#define _GNU_SOURCE
#include "postmaster.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "../base/real.h"
#include "../base/server.h"
#include "passing.h"

#define ANSWER_SECONDS 30

/* False in the postmaster's children, and in other programs. */
static bool is_postmaster;
static struct sockaddr_un activator, shared_file;
static bool is_shared, is_shut;
static volatile sig_atomic_t is_signaled, is_quitting;
static struct sigaction own_quit;

static struct passed listeners;
/* A listener that the activator does not have yet. It stays open, or the daemon's sessions could not connect.
 */
static int unshared = -1;
/* The postmaster's epoll instance, and the event that PostgreSQL registered for each listening socket. */
static int wait_set = -1;
static struct epoll_event wanted[PASSED_MAX];
/* Clients from the activator, for the next calls of accept(). */
static struct passed clients;

static void on_activator_signal(int number)
{
    (void) number;
    is_signaled = 1;
}

static void on_quit(int number)
{
    is_quitting = 1;
    own_quit.sa_handler(number);
}

/*
 * SIGQUIT arrives when the daemon is killed or abandons this server. Clients are then left for the next
 * server.
 */
static void notice_quit(void)
{
    if (own_quit.sa_handler) return;
    sigaction(SIGQUIT, NULL, &own_quit);
    struct sigaction ours = own_quit;
    ours.sa_handler = on_quit;
    sigaction(SIGQUIT, &ours, NULL);
}

static void on_fork(void)
{
    is_postmaster = false;
    passing_close(&clients);
}

bool postmaster_configure(const char *path, pid_t daemon)
{
    if (getppid() != daemon) return true;
    is_postmaster = true;
    sigaction(ACTIVATOR_SIGNAL,
              &(struct sigaction){.sa_handler = on_activator_signal, .sa_flags = SA_RESTART}, NULL);
    pthread_atfork(NULL, NULL, on_fork);
    return unix_address(&activator, path);
}

/* Returns the activator's answer, or 0 if there is no activator. */
static char call(char letter, const struct passed *brought, struct passed *got)
{
    char answer = 0;
    got->count = 0;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return 0;
    struct timeval patience = {.tv_sec = ANSWER_SECONDS};
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    if (real.connect(fd, (struct sockaddr *) &activator, sizeof activator) == 0 &&
        (!passing_send(fd, letter, brought) || passing_receive(fd, &answer, 1, got) != 1))
        complain("the activator at %s does not answer", activator.sun_path);
    real.close(fd);
    return answer;
}

static void share(const struct passed *sockets)
{
    struct sockaddr_un address;
    is_shared = true;
    for (int i = 0; i < sockets->count; i++) {
        if (unix_address_of(sockets->fds[i], &address)) shared_file = address;
        /* The backlog must hold every client that connects during a handover. */
        real.listen(sockets->fds[i], SOMAXCONN);
    }
}

static bool is_bound_to(int fd, const struct sockaddr *address, socklen_t size)
{
    struct sockaddr_storage own = {0};
    socklen_t own_size = sizeof own;
    if (getsockname(fd, (struct sockaddr *) &own, &own_size) < 0 || own.ss_family != address->sa_family)
        return false;
    if (own.ss_family == AF_UNIX)
        return strcmp(((struct sockaddr_un *) &own)->sun_path,
                      ((const struct sockaddr_un *) address)->sun_path) == 0;
    return own_size == size && memcmp(&own, address, size) == 0;
}

int postmaster_bind(int fd, const struct sockaddr *address, socklen_t size)
{
    struct passed held;
    if (!is_postmaster || !call(CALL_TAKE, &(struct passed){0}, &held)) return real.bind(fd, address, size);
    int found = -1;
    for (int i = 0; i < held.count; i++)
        if (is_bound_to(held.fds[i], address, size)) found = held.fds[i];
    /* No client can reach a socket whose file has been removed. The next exchange hands over the new one. */
    if (found >= 0 && address->sa_family == AF_UNIX &&
        faccessat(AT_FDCWD, ((const struct sockaddr_un *) address)->sun_path, F_OK, 0) < 0) {
        found = -1;
        unshared = fd;
    }
    if (found >= 0) {
        share(&held);
        is_shut = true;
    }
    int result = found < 0 ? real.bind(fd, address, size) : dup3(found, fd, O_CLOEXEC);
    int saved = errno;
    passing_close(&held);
    errno = saved;
    return result < 0 ? -1 : 0;
}

int postmaster_listen(int fd, int backlog)
{
    int result = real.listen(fd, is_postmaster && is_shared ? SOMAXCONN : backlog);
    if (result == 0 && is_postmaster && listeners.count < PASSED_MAX) listeners.fds[listeners.count++] = fd;
    return result;
}

static int watch(int operation, int listener)
{
    struct epoll_event event = wanted[listener];
    if (is_shut && listeners.fds[listener] != unshared) event.events = 0;
    return real.epoll_ctl(wait_set, operation, listeners.fds[listener], &event);
}

int postmaster_epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event)
{
    for (int i = 0; is_postmaster && operation == EPOLL_CTL_ADD && i < listeners.count; i++) {
        if (listeners.fds[i] != fd) continue;
        wait_set = epoll;
        wanted[i] = *event;
        return watch(operation, i);
    }
    return real.epoll_ctl(epoll, operation, fd, event);
}

/* Returns false if the sockets have left the epoll set, which means that PostgreSQL has almost shut down. */
static bool set_shut(bool shut)
{
    is_shut = shut;
    bool are_watched = true;
    for (int i = 0; i < listeners.count; i++) are_watched &= watch(EPOLL_CTL_MOD, i) == 0;
    return are_watched;
}

static void exchange_with_activator(void)
{
    is_signaled = 0;
    if (!set_shut(is_shut)) return;
    char answer = call(CALL_EXCHANGE, &listeners, &clients);
    if (!answer) return;
    unshared = -1;
    if (!is_shared) share(&listeners);
    set_shut(answer == ANSWER_SHUT);
}

bool postmaster_waits_on(int epoll) { return is_postmaster && epoll == wait_set; }

/*
 * The activator's signal is handled here and not in the signal handler. By this point every client accepted
 * earlier has a backend, where the daemon will find it.
 */
int postmaster_epoll_wait(int epoll, struct epoll_event *events, int max, int timeout)
{
    sigset_t blocked, before;
    sigemptyset(&blocked);
    sigaddset(&blocked, ACTIVATOR_SIGNAL);
    sigprocmask(SIG_BLOCK, &blocked, &before);
    if (is_signaled && clients.count == 0 && !is_quitting) exchange_with_activator();
    if (is_shared) notice_quit();
    int n = 1;
    if (clients.count > 0) events[0] = (struct epoll_event){.events = EPOLLIN, .data = wanted[0].data};
    else n = epoll_pwait(epoll, events, max, timeout, &before);
    int saved = errno;
    sigprocmask(SIG_SETMASK, &before, NULL);
    if (is_quitting && !is_shut) {
        set_shut(true);
        n = -1;
        saved = EINTR;
    }
    errno = saved;
    return n;
}

int postmaster_accept(int fd, struct sockaddr *address, socklen_t *size)
{
    /* SIGQUIT has arrived since the wait, and PostgreSQL would refuse the client. */
    if (is_postmaster && is_quitting) {
        errno = EAGAIN;
        return -1;
    }
    if (clients.count == 0) return real.accept(fd, address, size);
    int client = clients.fds[0];
    memmove(clients.fds, clients.fds + 1, --clients.count * sizeof(int));
    /* A client that has disconnected has no address. Its backend exits at the first read. */
    socklen_t capacity = *size;
    if (getpeername(client, address, size) < 0) {
        *size = capacity;
        getsockname(client, address, size);
    }
    return client;
}

bool postmaster_shares(const char *path) { return is_shared && strcmp(path, shared_file.sun_path) == 0; }
