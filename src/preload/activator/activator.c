#define _GNU_SOURCE
#include "activator.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "clients.h"
#include "pages.h"
#include "place.h"
#include "process.h"
#include "../sleep/passing.h"

#define ORDER_MAX 65536
/* Connections to the activator's own socket and to the metrics port. One more replaces the oldest. */
#define CALLERS_MAX 32
/* The start has failed if the daemon dies this many times in a row before it serves clients. */
#define DEATHS_MAX 3
/* How long a refused client has to send its startup packet; shorter when the activator is about to exit. */
#define REFUSED_MS 60000
#define GOODBYE_MS 500
/* Minimum time between a failed start and a retry that a health check triggers. */
#define RETRY_MS 10000

static char **command;
static const char *own_path, *control_path;
static int signals, own_socket, metrics_socket = -1;
static struct passed listeners;
static struct pages pages;
static struct caller {
    int fd;
    bool is_control;
} callers[CALLERS_MAX];
static int next_caller;

static struct {
    struct process process;
    int link;
    enum { RUNS, SLEEPS, FAILS } verdict;
    bool has_served;
    size_t held;
    char orders[ORDER_MAX];
} daemon_ = {.link = -1};
static int deaths;
static long long asleep_since_ms;

static struct process postmaster;
/* The state that the daemon has requested, and whether the postmaster accepts clients right now. */
static bool is_to_open = true, is_open = true;
/* The number of the order that is waiting for the postmaster, or 0. */
static long awaited;
static bool is_in_use, is_signaled, is_wanted, is_stopping;
static int exit_status;

static void keep(char **place, const char *text)
{
    free(*place);
    *place = text ? strdup(text) : NULL;
}

static void signal_postmaster(void)
{
    if (!is_signaled) process_signal(postmaster, ACTIVATOR_SIGNAL);
    is_signaled = true;
}

/* Shuts the activator for a postmaster that is just starting; `pid` is 0 if there is none. */
static void shut_for(pid_t pid)
{
    postmaster = process_of(pid);
    is_to_open = is_open = is_signaled = false;
    awaited = 0;
}

static void accept_clients(void)
{
    for (int i = 0; i < listeners.count; i++) clients_accept(listeners.fds[i], daemon_.process.pid);
}

static void refuse(const char *reason)
{
    char message[1024];
    snprintf(message, sizeof message, "the server could not be started: %s", reason);
    keep(&pages.problem, reason);
    shut_for(0);
    accept_clients();
    clients_refuse(message, REFUSED_MS);
    is_wanted = false;
}

static void stop(int number)
{
    is_stopping = true;
    process_signal(daemon_.process, number);
}

// ---- the daemon ----

static void listen_for_metrics(void)
{
    const char *host = getenv("AURORA_ACTIVATOR_METRICS_HOST"),
               *port = getenv("AURORA_ACTIVATOR_METRICS_PORT");
    struct addrinfo *found;
    if (!host || !port) return;
    if (getaddrinfo(host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) == 0) {
        metrics_socket = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        setsockopt(metrics_socket, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
        int bound = bind(metrics_socket, found->ai_addr, found->ai_addrlen);
        freeaddrinfo(found);
        if (bound == 0 && listen(metrics_socket, CALLERS_MAX) == 0) return;
    }
    log_line("warn", "could not listen on the metrics port");
    close(metrics_socket);
    metrics_socket = -1;
}

static bool listen_for_callers(void)
{
    struct sockaddr_un address;
    if (!unix_address(&address, own_path)) return false;
    own_socket = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    unlink(own_path);
    /* PostgreSQL may run under another account. The directory's permissions keep everybody else out. */
    mode_t mask = umask(0);
    int bound = bind(own_socket, (struct sockaddr *) &address, sizeof address);
    umask(mask);
    return bound == 0 && listen(own_socket, SOMAXCONN) == 0;
}

static void listen_again(void)
{
    if (access(own_path, F_OK) == 0) return;
    close(own_socket);
    if (listen_for_callers()) return;
    log_line("warn", "could not make the activator's socket again");
    close(own_socket);
    own_socket = -1;
}

static void fall_asleep(void)
{
    pages.is_asleep = true;
    clock_gettime(CLOCK_REALTIME, &pages.since);
    asleep_since_ms = now_ms();
    deaths = 0;
    unlink(control_path);
    if (symlink(basename(own_path), control_path) < 0)
        log_line("warn", "could not take over the control socket");
    listen_for_metrics();
}

static void become_daemon(int link, pid_t activator)
{
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (char **word = command + 1; *word; word++) *word = (char *) place_installed(*word);
    command[0] = (char *) daemon_program(&pages);
    if (command[0] && getppid() == activator && dup2(link, LINK_FD) >= 0 && fcntl(LINK_FD, F_SETFD, 0) == 0)
        execv(command[0], command);
    log_line("error", "could not run the daemon's program");
    _exit(1);
}

static void wake(void)
{
    int pair[2] = {-1, -1};
    pid_t activator = getpid();
    if (metrics_socket >= 0) close(metrics_socket);
    metrics_socket = -1;
    pid_t pid = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0 ? -1 : fork();
    if (pid == 0) become_daemon(pair[1], activator);
    if (pid < 0) refuse(strerror(errno));
    close(pair[1]);
    if (pid < 0) {
        close(pair[0]);
        fall_asleep();
        return;
    }
    daemon_.process = process_of(pid);
    daemon_.link = pair[0];
    daemon_.verdict = RUNS;
    daemon_.has_served = is_wanted = pages.is_asleep = false;
    daemon_.held = 0;
}

static void obey(char *order)
{
    char *text = strchrnul(order, ' ');
    if (*text) *text++ = '\0';
    bool opens = strcmp(order, "open") == 0;
    if (opens || strcmp(order, "shut") == 0) {
        awaited = strtol(text, &text, 10);
        postmaster = process_of(atoi(text));
        is_to_open = opens;
        is_signaled = is_wanted = false;
        is_in_use = daemon_.has_served = true;
        deaths = 0;
        keep(&pages.problem, NULL);
        signal_postmaster();
    } else if (strcmp(order, "status") == 0) keep(&pages.status, text);
    else if (strcmp(order, "metrics") == 0) keep(&pages.metrics, text);
    else if (strcmp(order, "needs") == 0) keep(&pages.needs, text);
    else if (strcmp(order, "note") == 0) setenv("AURORA_WOKEN", text, 1);
    else if (strcmp(order, "listen") == 0) listen_again();
    else if (strcmp(order, "refuse") == 0) refuse(text);
    else if (strcmp(order, "asleep") == 0) daemon_.verdict = SLEEPS;
    else if (strcmp(order, "failed") == 0) {
        daemon_.verdict = FAILS;
        keep(&pages.problem, text);
    } else if (strcmp(order, "end") == 0) {
        is_stopping = true;
        exit_status = atoi(text);
    }
}

static void daemon_ended(void)
{
    close(daemon_.link);
    /*
     * An exiting process closes its files one by one, and the next daemon needs its metrics port. The first
     * daemon is not our child.
     */
    waitpid(daemon_.process.pid, NULL, 0);
    daemon_.link = -1;
    daemon_.process = process_of(0);
    shut_for(0);
    /* Before the first order the pid file may not name the activator, so no command could stop it. */
    if (!is_in_use) {
        is_stopping = true;
        exit_status = 1;
    }
    if (is_stopping || place_is_lost()) return;
    if (daemon_.verdict == RUNS && ++deaths < DEATHS_MAX) {
        log_line("error", "the daemon has died: starting it again");
        wake();
        return;
    }
    if (daemon_.verdict != SLEEPS) {
        char reason[1024];
        if (daemon_.verdict != FAILS) keep(&pages.problem, NULL);
        const char *known = pages.problem ? pages.problem : wake_problem(&pages);
        snprintf(reason, sizeof reason, "%s",
                 known ? known : "its daemon dies at each start (see \"aurora logs\")");
        refuse(reason);
    }
    fall_asleep();
}

static void read_orders(void)
{
    ssize_t n = read(daemon_.link, daemon_.orders + daemon_.held, sizeof daemon_.orders - daemon_.held);
    if (n <= 0) {
        daemon_ended();
        return;
    }
    daemon_.held += n;
    for (char *end; (end = memchr(daemon_.orders, '\0', daemon_.held));) {
        obey(daemon_.orders);
        daemon_.held -= end + 1 - daemon_.orders;
        memmove(daemon_.orders, end + 1, daemon_.held);
    }
}

static void read_signal(void)
{
    struct signalfd_siginfo caught;
    if (read(signals, &caught, sizeof caught) != sizeof caught || caught.ssi_signo == SIGPIPE) return;
    if (caught.ssi_signo != SIGHUP) stop(caught.ssi_signo);
    /* SIGHUP would kill a daemon that is still starting, and that one reads the settings anyway. */
    else if (daemon_.has_served) process_signal(daemon_.process, SIGHUP);
}

// ---- callers: the postmaster, commands, health checks ----

/*
 * A load balancer sends no clients while its health check fails, so after a failed start the check itself
 * must trigger the next attempt.
 */
static void was_checked(void)
{
    is_wanted |= pages.is_asleep && pages.problem && now_ms() - asleep_since_ms >= RETRY_MS;
}

static void answer_exchange(int fd, struct passed *brought)
{
    struct passed clients;
    passing_close(&listeners);
    listeners = *brought;
    brought->count = 0;
    /* The postmaster of a killed daemon may accept a client at the same moment. */
    for (int i = 0; i < listeners.count; i++) fcntl(listeners.fds[i], F_SETFL, O_NONBLOCK);
    is_open = is_to_open;
    is_signaled = false;
    clients_take(is_open, &clients);
    passing_send(fd, is_open ? ANSWER_OPEN : ANSWER_SHUT, &clients);
    passing_close(&clients);
    if (awaited != 0) dprintf(daemon_.link, "%ld\n", awaited);
    awaited = 0;
}

static void answer_caller(struct caller *caller)
{
    char request[8192];
    struct passed brought;
    int fd = caller->fd;
    ssize_t n = passing_receive(fd, request, sizeof request - 1, &brought);
    request[n > 0 ? n : 0] = '\0';
    if (is_route(request, "GET /healthz")) was_checked();
    if (!caller->is_control) pages_answer(fd, request, &pages, false);
    else if (request[0] == CALL_TAKE) {
        shut_for(peer_of(fd));
        passing_send(fd, ANSWER_SHUT, &listeners);
    } else if (request[0] == CALL_EXCHANGE) {
        if (peer_of(fd) == postmaster.pid) answer_exchange(fd, &brought);
        else passing_send(fd, ANSWER_SHUT, &(struct passed){0});
    } else if (is_route(request, "POST /wake")) {
        is_wanted = true;
        if (pages.is_asleep) keep(&pages.problem, NULL);
        send_json(fd, 200, "{\"waking\":true}");
    } else if (is_route(request, "POST /stop")) {
        bool is_immediate = strstr(request, "?mode=immediate ") != NULL;
        stop(is_immediate ? SIGQUIT : SIGTERM);
        send_json(fd, 200, "{\"stopping\":\"%s\"}", is_immediate ? "immediate" : "fast");
    } else pages_answer(fd, request, &pages, true);
    passing_close(&brought);
    close(fd);
    caller->fd = -1;
}

static void accept_caller(int listener)
{
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) return;
    for (int i = 0; i < CALLERS_MAX && callers[next_caller].fd >= 0; i++)
        next_caller = (next_caller + 1) % CALLERS_MAX;
    if (callers[next_caller].fd >= 0) close(callers[next_caller].fd);
    callers[next_caller] = (struct caller){fd, listener == own_socket};
    next_caller = (next_caller + 1) % CALLERS_MAX;
}

// ---- the main loop ----

enum {
    AT_SIGNALS,
    AT_LINK,
    AT_OWN,
    AT_METRICS,
    AT_CALLERS,
    AT_LISTENERS = AT_CALLERS + CALLERS_MAX,
    AT_CLIENTS = AT_LISTENERS + PASSED_MAX
};

/* Waits for the next events and handles them. A daemon that runs checks the directory itself. */
static void turn(void)
{
    static struct pollfd entries[AT_CLIENTS + CLIENTS_MAX];
    int timeout_ms = daemon_.process.pid == 0 ? PLACE_CHECK_MS : -1;
    int fds[AT_CLIENTS] = {signals, daemon_.link, own_socket, metrics_socket};
    for (int i = 0; i < CALLERS_MAX; i++) fds[AT_CALLERS + i] = callers[i].fd;
    for (int i = 0; i < PASSED_MAX; i++)
        fds[AT_LISTENERS + i] = !is_open && i < listeners.count ? listeners.fds[i] : -1;
    for (int i = 0; i < AT_CLIENTS; i++) entries[i] = (struct pollfd){fds[i], POLLIN, 0};
    int count = clients_watch(entries + AT_CLIENTS, &timeout_ms);
    if (poll(entries, AT_CLIENTS + count, timeout_ms) < 0) return;
    clients_serve(entries + AT_CLIENTS);
    for (int i = AT_LISTENERS; i < AT_CLIENTS; i++)
        if (entries[i].revents) clients_accept(fds[i], daemon_.process.pid);
    for (int i = 0; i < CALLERS_MAX; i++)
        if (entries[AT_CALLERS + i].revents) answer_caller(&callers[i]);
    for (int i = AT_OWN; i <= AT_METRICS; i++)
        if (entries[i].revents) accept_caller(fds[i]);
    if (entries[AT_SIGNALS].revents) read_signal();
    if (entries[AT_LINK].revents) read_orders();
    if (clients_may_pass(is_open)) signal_postmaster();
    if (daemon_.process.pid != 0 || is_stopping) return;
    if (place_is_lost()) {
        log_line("fatal", "the compute's directory was moved, replaced or deleted: the activator exits");
        is_stopping = true;
        exit_status = 1;
        return;
    }
    if (clients_check()) {
        was_checked();
        clients_answer_checks(wake_problem(&pages));
    }
    if (!clients_want_server() && !is_wanted) return;
    log_line("info", is_wanted ? "waking on request" : "waking for a client");
    wake();
}

static bool prepare(void)
{
    own_path = getenv("AURORA_ACTIVATOR_SOCKET");
    control_path = getenv("AURORA_ACTIVATOR_CONTROL");
    if (!own_path || !control_path || fcntl(LINK_FD, F_SETFD, FD_CLOEXEC) < 0) return false;
    daemon_.link = LINK_FD;
    daemon_.process = process_of(getppid());
    prctl(PR_SET_NAME, "aurora-activator");
    place_hold();
    for (int i = 0; i < CALLERS_MAX; i++) callers[i].fd = -1;

    static const int numbers[] = {SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGPIPE};
    sigset_t caught;
    sigemptyset(&caught);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) sigaddset(&caught, numbers[i]);
    sigprocmask(SIG_SETMASK, &caught, NULL);
    signals = signalfd(-1, &caught, SFD_CLOEXEC);

    return signals >= 0 && listen_for_callers();
}

static void remove_sockets(void)
{
    struct sockaddr_un address;
    unlink(own_path);
    unlink(control_path);
    for (int i = 0; i < listeners.count; i++)
        if (unix_address_of(listeners.fds[i], &address)) unlink(address.sun_path);
}

static void leave(void)
{
    /* The sockets of those names may be another cluster's by now. */
    if (!place_is_lost()) remove_sockets();
    accept_clients();
    passing_close(&listeners);
    clients_refuse("the database system is shutting down", GOODBYE_MS);
    static struct pollfd entries[CLIENTS_MAX];
    for (int count, timeout_ms = -1;
         (count = clients_watch(entries, &timeout_ms)) > 0 && poll(entries, count, timeout_ms) >= 0;)
        clients_serve(entries);
    /* Supervisors tell a clean stop from a crash by the last line of the log. */
    if (exit_status == 0) log_line("info", "stopped");
}

int main(int argc, char **argv)
{
    if (argc < 2) {
        fputs("The activator holds the port of a sleeping compute. Only a compute daemon can start it.\n",
              stderr);
        return 2;
    }
    command = argv + 1;
    pages.program = command[0];
    if (!prepare()) {
        log_line("error", strerror(errno));
        return 1;
    }
    dprintf(daemon_.link, "0\n");
    while (!is_stopping || daemon_.process.pid != 0) turn();
    leave();
    return exit_status;
}
