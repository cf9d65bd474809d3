#define _GNU_SOURCE
#include "clients.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "../base/layouts.h"

/* How long a client waits for the server. */
#define WAIT_SECONDS 120
/* Client slots reserved for the daemon's sessions, and descriptors reserved for the activator itself. */
#define OWN_SLOTS 16
#define SPARE_FILES 256
#define MESSAGE_MAX 1024

#define CANNOT_CONNECT_NOW "57P03"
#define TOO_MANY_CONNECTIONS "53300"
/*
 * Our own SQLSTATE, in PostgreSQL's class "operator intervention". pg_isready takes every error except 57P03
 * to mean that the server accepts connections.
 */
#define ASLEEP "57S01"

enum kind {
    SILENT, /* has sent nothing yet; a port check never will */
    CHECK,  /* a health check */
    WAITING,
    OWN, /* a session of the daemon */
    REFUSED,
};

static struct client {
    int fd; /* -1: gone */
    enum kind kind;
    long long deadline_ms;
} clients[CLIENTS_MAX];
static int count;
static char refusal[MESSAGE_MAX];

long long now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static void drop(struct client *client)
{
    close(client->fd);
    client->fd = -1;
}

static void close_gaps(void)
{
    int kept = 0;
    for (int i = 0; i < count; i++)
        if (clients[i].fd >= 0) clients[kept++] = clients[i];
    count = kept;
}

static uint32_t code_of(const char *packet, ssize_t size)
{
    uint32_t code = 0;
    if (size >= 8) memcpy(&code, packet + 4, 4);
    return ntohl(code);
}

/*
 * Sends an ErrorResponse and closes the connection. The client's packet is read first: otherwise the close
 * would send a reset that overtakes the response.
 */
static void answer(struct client *client, const char *sqlstate, const char *message)
{
    char packet[16384];
    recv(client->fd, packet, sizeof packet, MSG_DONTWAIT);
    int size =
        5 +
        snprintf(packet + 5, sizeof packet - 5, "SFATAL%cVFATAL%cC%s%cM%s%c", 0, 0, sqlstate, 0, message, 0) +
        1;
    uint32_t length = htonl(size - 1);
    packet[0] = 'E';
    memcpy(packet + 1, &length, 4);
    send(client->fd, packet, size, MSG_DONTWAIT | MSG_NOSIGNAL);
    drop(client);
}

static int client_limit(void)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) < 0 || files.rlim_cur >= CLIENTS_MAX + SPARE_FILES)
        return CLIENTS_MAX;
    return files.rlim_cur > 2 * SPARE_FILES ? files.rlim_cur - SPARE_FILES : files.rlim_cur / 2;
}

void clients_accept(int listener, pid_t daemon)
{
    for (int fd, i = 0; i < CLIENTS_MAX && (fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC)) >= 0; i++) {
        struct client client = {fd, daemon != 0 && peer_of(fd) == daemon ? OWN : SILENT,
                                now_ms() + WAIT_SECONDS * 1000};
        if (count < client_limit() - (client.kind == OWN ? 0 : OWN_SLOTS)) clients[count++] = client;
        else answer(&client, TOO_MANY_CONNECTIONS, "sorry, too many clients already");
    }
}

int clients_watch(struct pollfd *entries, int *timeout_ms)
{
    long long now = now_ms();
    for (int i = 0; i < count; i++) {
        bool is_read = clients[i].kind == SILENT || clients[i].kind == REFUSED;
        entries[i] = (struct pollfd){clients[i].fd, POLLRDHUP | (is_read ? POLLIN : 0), 0};
        int left = clients[i].deadline_ms > now ? clients[i].deadline_ms - now : 0;
        if (*timeout_ms < 0 || left < *timeout_ms) *timeout_ms = left;
    }
    return count;
}

static bool is_check(const char *packet, size_t size)
{
    static const char key[] = "\0application_name", *const programs[] = {"pg_isready", "aurora isready",
                                                                         "aurora status", "aurora top"};
    const char *found = memmem(packet, size, key, sizeof key), *name = found ? found + sizeof key : NULL;
    if (!name || !memchr(name, '\0', packet + size - name)) return false;
    for (size_t i = 0; i < sizeof programs / sizeof *programs; i++)
        if (strcmp(name, programs[i]) == 0) return true;
    return false;
}

static void inspect_packet(struct client *client)
{
    char packet[MESSAGE_MAX];
    ssize_t size = recv(client->fd, packet, sizeof packet, MSG_PEEK | MSG_DONTWAIT);
    if (size < 0 && errno == EAGAIN) return;
    uint32_t code = code_of(packet, size);
    /* No statement runs while the activator is shut, so there is nothing to cancel. */
    if (size <= 0 || code == CANCEL_REQUEST) drop(client);
    else if (client->kind == SILENT) client->kind = is_check(packet, size) ? CHECK : WAITING;
    else if (code != SSL_REQUEST && code != GSS_REQUEST) answer(client, CANNOT_CONNECT_NOW, refusal);
    else {
        /* Decline encryption first: clients do not display an error that comes in reply to this request. */
        recv(client->fd, packet, 8, MSG_DONTWAIT);
        send(client->fd, "N", 1, MSG_DONTWAIT | MSG_NOSIGNAL);
    }
}

void clients_serve(const struct pollfd *entries)
{
    long long now = now_ms();
    for (int i = 0; i < count; i++) {
        struct client *client = &clients[i];
        bool is_late = client->deadline_ms <= now;
        if (entries[i].revents & ~POLLIN || (is_late && client->kind != WAITING)) drop(client);
        else if (entries[i].revents) inspect_packet(client);
        else if (is_late) {
            snprintf(refusal, sizeof refusal, "the server did not wake within %d s (see \"aurora status\")",
                     WAIT_SECONDS);
            *client = (struct client){client->fd, REFUSED, now + WAIT_SECONDS * 1000};
        }
    }
    close_gaps();
}

static bool has(enum kind kind)
{
    for (int i = 0; i < count; i++)
        if (clients[i].kind == kind) return true;
    return false;
}

bool clients_check(void) { return has(CHECK); }

void clients_answer_checks(const char *problem)
{
    char message[MESSAGE_MAX] = ASLEEP_WORDS;
    if (problem) snprintf(message, sizeof message, "asleep, and cannot wake: %s", problem);
    for (int i = 0; i < count; i++)
        if (clients[i].kind == CHECK) answer(&clients[i], problem ? CANNOT_CONNECT_NOW : ASLEEP, message);
    close_gaps();
}

bool clients_want_server(void) { return has(WAITING); }

static bool may_pass(const struct client *client, bool is_open)
{
    return client->kind == OWN || (is_open && client->kind != REFUSED);
}

bool clients_may_pass(bool is_open)
{
    for (int i = 0; i < count; i++)
        if (may_pass(&clients[i], is_open)) return true;
    return false;
}

void clients_take(bool is_open, struct passed *passed)
{
    passed->count = 0;
    for (int i = 0; i < count && passed->count < PASSED_MAX; i++) {
        if (!may_pass(&clients[i], is_open)) continue;
        passed->fds[passed->count++] = clients[i].fd;
        clients[i].fd = -1;
    }
    close_gaps();
}

void clients_refuse(const char *message, int within_ms)
{
    snprintf(refusal, sizeof refusal, "%s", message);
    for (int i = 0; i < count; i++)
        clients[i] = (struct client){clients[i].fd, REFUSED, now_ms() + within_ms};
}
