#define _GNU_SOURCE
#include "outbound.h"

#include <dlfcn.h>
#include <errno.h>
#include <ifaddrs.h>
#include <limits.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#include "../base/real.h"
#include "../base/server.h"

#define REFUSED EPERM
/* libpq has this much room for the text of an errno. */
#define REASON_SIZE 384
/* Lower numbers name the sockets of computes that have no TCP port. */
#define FIRST_TCP_PORT 1024

static char inherited[] = "AURORA_PAGEIN_CONFINED=1";
static const char *own_sockets, *own_hosts, *allowed_file, *main_sockets;
static bool is_confined;
static log_hook next_log;

/* The lookup of an allowed name may connect, too. */
static __thread bool is_checking, is_unexplained;
static __thread char reason[REASON_SIZE];
/* The start of the statement whose error has yet to get the reason; 0: there is none. */
static __thread int64_t refused_in;

/* An IP address, with IPv4 mapped into IPv6 so that both spellings compare equal. */
struct peer {
    struct in6_addr host;
    int port;
};

static bool peer_of(const struct sockaddr *address, struct peer *peer)
{
    if (address && address->sa_family == AF_INET6) {
        const struct sockaddr_in6 *given = (const void *) address;
        *peer = (struct peer){given->sin6_addr, ntohs(given->sin6_port)};
        return true;
    }
    if (!address || address->sa_family != AF_INET) return false;
    const struct sockaddr_in *given = (const void *) address;
    *peer = (struct peer){.host.s6_addr = {[10] = 0xff, 0xff}, .port = ntohs(given->sin_port)};
    memcpy(peer->host.s6_addr + 12, &given->sin_addr, sizeof given->sin_addr);
    return true;
}

static bool has_host(const struct sockaddr *address, const struct peer *peer)
{
    struct peer other;
    return peer_of(address, &other) && IN6_ARE_ADDR_EQUAL(&other.host, &peer->host);
}

/* The name is looked up each time, because a service's addresses change. */
static bool is_named(const char *name, const struct peer *peer)
{
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    if (getaddrinfo(name, NULL, &hints, &found) != 0) return false;
    struct addrinfo *one = found;
    while (one && !has_host(one->ai_addr, peer)) one = one->ai_next;
    bool is_found = one != NULL;
    freeaddrinfo(found);
    return is_found;
}

static bool is_local(const struct peer *peer)
{
    struct ifaddrs *found;
    if (getifaddrs(&found) < 0) return false;
    struct ifaddrs *one = found;
    while (one && !has_host(one->ifa_addr, peer)) one = one->ifa_next;
    bool is_found = one != NULL;
    freeifaddrs(found);
    return is_found;
}

static bool listens_at(const struct peer *peer)
{
    char hosts[1024], *rest;
    snprintf(hosts, sizeof hosts, "%s", own_hosts ? own_hosts : "");
    for (char *host = strtok_r(hosts, ", ", &rest); host; host = strtok_r(NULL, ", ", &rest)) {
        bool is_any =
            strcmp(host, "*") == 0 || (strcmp(host, "0.0.0.0") == 0 && IN6_IS_ADDR_V4MAPPED(&peer->host));
        if (is_any ? is_local(peer) : is_named(host, peer)) return true;
    }
    return false;
}

/*
 * Whether `path` leads to the socket `place`, or into that directory. Links are followed, because the
 * cluster's socket directory has one to each branch.
 */
static bool leads_to(const char *path, const char *place)
{
    char found[PATH_MAX], wanted[PATH_MAX];
    if (!realpath(path, found) || !realpath(place, wanted)) return false;
    size_t length = strlen(wanted);
    return strncmp(found, wanted, length) == 0 && (found[length] == '\0' || found[length] == '/');
}

/* A TCP port is the copy's own while one of its computes has the socket of that number. */
static bool is_own_port(const struct peer *peer)
{
    char path[PATH_MAX];
    const char *name = strstr(own_sockets, "/.s.PGSQL.");
    int length = name ? (int) (name - own_sockets) : (int) strlen(own_sockets);
    snprintf(path, sizeof path, "%.*s/.s.PGSQL.%d", length, own_sockets, peer->port);
    return peer->port >= FIRST_TCP_PORT && leads_to(path, own_sockets) && listens_at(peer);
}

/* One of `path` and `peer` is NULL, or both are for any other kind of address. */
static bool line_allows(char *line, const char *path, const struct peer *peer)
{
    line[strcspn(line, "\n")] = '\0';
    if (strcmp(line, "*") == 0) return true;
    if (line[0] == '/') return path && (strcmp(path, line) == 0 || leads_to(path, line));
    char *host;
    long port = strtol(line, &host, 10);
    return peer && *host == ' ' && (port == 0 || port == peer->port) && is_named(host + 1, peer);
}

/* The file is read each time, so that a change needs no reload. If it cannot be read, nothing is allowed. */
static bool is_allowed(const char *path, const struct peer *peer)
{
    FILE *file = allowed_file ? real.fopen(allowed_file, "re") : NULL;
    if (!file) return false;
    char line[PATH_MAX];
    bool is_found = false;
    while (!is_found && fgets(line, sizeof line, file)) is_found = line_allows(line, path, peer);
    fclose(file);
    return is_found;
}

/* Names the destination in `text`, as "aurora branch allow" takes it. */
static bool may_reach(const struct sockaddr *address, socklen_t size, char *text, size_t text_size)
{
    struct peer peer;
    char host[NI_MAXHOST];
    snprintf(text, text_size, "all");
    if (address->sa_family == AF_UNIX) {
        const char *path = ((const struct sockaddr_un *) address)->sun_path;
        int length = (int) (size - offsetof(struct sockaddr_un, sun_path));
        /* An abstract socket has no path. */
        if (length <= 0 || path[0] == '\0') return is_allowed(NULL, NULL);
        snprintf(text, text_size, "%.*s", length, path);
        return leads_to(text, own_sockets) || is_allowed(text, NULL);
    }
    if (getnameinfo(address, size, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0 ||
        !peer_of(address, &peer))
        return is_allowed(NULL, NULL);
    snprintf(text, text_size, address->sa_family == AF_INET6 ? "[%.64s]:%d" : "%.64s:%d", host, peer.port);
    return is_own_port(&peer) || is_allowed(NULL, &peer);
}

static bool is_in_library(const void *code, const char *prefix)
{
    Dl_info found;
    if (!dladdr(code, &found) || !found.dli_fname) return false;
    return strncmp(basename(found.dli_fname), prefix, strlen(prefix)) == 0;
}

/* The C library's own lookups, and its syslog(), do not come here. Those of its modules and of curl do. */
static bool is_exempt(const struct sockaddr *address, const void *caller)
{
    if (!address || address->sa_family == AF_UNSPEC || address->sa_family == AF_NETLINK) return true;
    if (is_checking || (server_joined && *server.ClientAuthInProgress)) return true;
    return is_in_library(caller, "libnss_") || is_in_library(caller, "libcares");
}

/* Whether this is the address of one of main's computes on this host. */
static bool is_main(const struct sockaddr *address, const char *destination)
{
    char path[PATH_MAX];
    struct peer peer;
    if (!main_sockets) return false;
    if (peer_of(address, &peer)) {
        snprintf(path, sizeof path, "%s/.s.PGSQL.%d", main_sockets, peer.port);
        return is_local(&peer) && leads_to(path, main_sockets);
    }
    const char *name = strrchr(destination, '/');
    snprintf(path, sizeof path, "%s%s", main_sockets, name ? name : "");
    return name && leads_to(destination, path) && leads_to(path, main_sockets);
}

/*
 * An error is not raised here, because the caller may be another thread, or hold resources. libpq quotes the
 * text of the errno. For other callers the reason becomes a hint of the statement's error, and is logged.
 */
static void explain(const char *destination, bool leads_to_main, const void *caller)
{
    static bool has_logged;
    snprintf(reason, sizeof reason,
             "a %s may not connect to other servers; %s%s run: aurora branch allow BRANCH %s",
             allowed_file ? "branch" : "temporary copy",
             leads_to_main ? "this is the address of main, whose data the connection could change; " : "",
             allowed_file ? "to allow this one," : "create a branch of its moment, and", destination);
    is_unexplained = true;
    if (is_in_library(caller, "libpq")) return;
    if (server_joined) refused_in = server.GetCurrentStatementStartTimestamp();
    if (!has_logged) complain("%s", reason);
    has_logged = true;
}

int connect(int fd, const struct sockaddr *address, socklen_t size)
{
    ready();
    is_unexplained = false;
    const void *caller = __builtin_return_address(0);
    if (!is_confined || is_exempt(address, caller)) return real.connect(fd, address, size);
    char destination[sizeof(struct sockaddr_un)];
    is_checking = true;
    bool may = may_reach(address, size, destination, sizeof destination);
    bool leads_to_main = !may && is_main(address, destination);
    is_checking = false;
    if (may) return real.connect(fd, address, size);
    explain(destination, leads_to_main, caller);
    errno = REFUSED;
    return -1;
}

char *outbound_refusal(int number)
{
    if (number != REFUSED || !is_unexplained) return NULL;
    is_unexplained = false;
    return reason;
}

static void on_log(struct report *report)
{
    if (refused_in != 0 && report->level >= LEVEL_ERROR) {
        if (refused_in == server.GetCurrentStatementStartTimestamp()) server.errhint("%s", reason);
        refused_in = 0;
    }
    if (next_log) next_log(report);
}

/* Only forks get the variable. The postmaster starts its own programs without running this. */
static void pass_on(void) { putenv(inherited); }

void outbound_configure(void)
{
    own_sockets = getenv("AURORA_PAGEIN_OWN_SOCKETS");
    own_hosts = getenv("AURORA_PAGEIN_OWN_HOSTS");
    allowed_file = getenv("AURORA_PAGEIN_ALLOWED");
    main_sockets = getenv("AURORA_PAGEIN_MAIN_SOCKETS");
    /* PostgreSQL overwrites its first environment with the process's title. */
    const char **values[] = {&own_sockets, &own_hosts, &allowed_file, &main_sockets};
    for (size_t i = 0; i < sizeof values / sizeof *values; i++)
        if (*values[i] && !(*values[i] = strdup(*values[i]))) abort();
    is_confined = own_sockets && getenv("AURORA_PAGEIN_CONFINED");
}

void outbound_join(void)
{
    if (!own_sockets) return;
    is_confined = true;
    pthread_atfork(NULL, NULL, pass_on);
    next_log = *server.emit_log_hook;
    *server.emit_log_hook = on_log;
}
