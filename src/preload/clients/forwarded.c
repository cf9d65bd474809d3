#define _GNU_SOURCE
#include "forwarded.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "../base/real.h"
#include "../base/server.h"
#include "certificate.h"

#define KEY_VARIABLE "AURORA_PAGEIN_GATEWAY_KEY"
#define FORWARDING_REQUEST (1234 << 16 | 16711)
#define NONCE_BYTES 16
#define PROOF_BYTES 32

struct request {
    uint32_t length, code;
    uint8_t nonce[NONCE_BYTES];
    char for_activator[40];
};

struct challenge {
    uint8_t type, length[4], offers_tls, nonce[NONCE_BYTES], proof[PROOF_BYTES];
};

struct origin {
    char address[48], port[8];
    uint8_t proof[PROOF_BYTES];
};

/* Each proof covers all bytes before it. */
struct exchange {
    struct request request;
    struct challenge challenge;
    struct origin origin;
};

static char *key;
static enum { UNREAD, ADMITTED, REFUSED } state;
/* The server's end of the connection, while its port number is hidden. */
static struct socket_address local;

/* The programs that the server runs have no use for the key. */
void forwarded_join(void)
{
    const char *given = getenv(KEY_VARIABLE);
    key = given ? strdup(given) : NULL;
    unsetenv(KEY_VARIABLE);
}

/* It needs no time limit: at authentication_timeout or a shutdown, PostgreSQL's signal handlers exit. */
static ssize_t receive(int fd, void *bytes, size_t size, int flags)
{
    for (;;) {
        ssize_t n = real.recv(fd, bytes, size, flags);
        if (n >= 0 || (errno != EAGAIN && errno != EINTR)) return n;
        if (poll(&(struct pollfd){fd, POLLIN, 0}, 1, -1) < 0 && errno != EINTR) return -1;
    }
}

static bool receive_all(int fd, void *bytes, size_t size)
{
    for (size_t have = 0; have < size;) {
        ssize_t n = receive(fd, (char *) bytes + have, size - have, 0);
        if (n <= 0) return false;
        have += n;
    }
    return true;
}

/* PostgreSQL's HMAC needs a resource owner, which a backend does not have yet. */
static bool prove(const struct exchange *exchange, size_t size, uint8_t proof[PROOF_BYTES])
{
    void *before = *server.CurrentResourceOwner, *owner = server.ResourceOwnerCreate(NULL, "gateway");
    *server.CurrentResourceOwner = owner;
    void *hmac = server.pg_hmac_create(PROOF_HASH);
    bool is_done = hmac && server.pg_hmac_init(hmac, (const uint8_t *) key, strlen(key)) == 0 &&
                   server.pg_hmac_update(hmac, (const uint8_t *) exchange, size) == 0 &&
                   server.pg_hmac_final(hmac, proof, PROOF_BYTES) == 0;
    server.pg_hmac_free(hmac);
    *server.CurrentResourceOwner = before;
    server.ResourceOwnerDelete(owner);
    return is_done;
}

static bool is_proven(const struct exchange *exchange)
{
    uint8_t expected[PROOF_BYTES], difference = 0;
    if (!prove(exchange, offsetof(struct exchange, origin.proof), expected)) return false;
    for (int i = 0; i < PROOF_BYTES; i++) difference |= expected[i] ^ exchange->origin.proof[i];
    return difference == 0;
}

/*
 * An ident server is asked who has connected from the client's port to the server's. That is never a
 * gateway's client, but it may be another account. Nobody connects to port 0, so the login fails.
 */
static void hide_local_port(struct port *port)
{
    _Static_assert(offsetof(struct sockaddr_in, sin_port) == offsetof(struct sockaddr_in6, sin6_port), "");
    local = port->local;
    memset((char *) port->local.bytes + offsetof(struct sockaddr_in, sin_port), 0, sizeof(in_port_t));
}

void forwarded_after_authentication(void)
{
    if (local.size != 0) (*server.MyProcPort)->local = local;
}

/* Replaces all that BackendInitialize() has noted about the peer. */
static bool adopt(struct port *port, const struct origin *given)
{
    static struct origin origin;
    static char name[NI_MAXHOST];
    origin = *given;
    origin.address[sizeof origin.address - 1] = origin.port[sizeof origin.port - 1] = '\0';
    struct addrinfo *found, hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
    if (getaddrinfo(origin.address, origin.port, &hints, &found) != 0) return false;
    memset(port->remote.bytes, 0, sizeof port->remote.bytes);
    memcpy(port->remote.bytes, found->ai_addr, found->ai_addrlen);
    port->remote.size = found->ai_addrlen;
    bool has_name =
        strcmp(server.GetConfigOption("log_hostname", false, false), "on") == 0 &&
        getnameinfo(found->ai_addr, found->ai_addrlen, name, sizeof name, NULL, 0, NI_NAMEREQD) == 0;
    freeaddrinfo(found);
    port->remote_host = has_name ? name : origin.address;
    port->remote_hostname = has_name ? name : NULL;
    port->remote_port = origin.port;
    hide_local_port(port);
    return true;
}

static bool answer_gateway(struct port *port)
{
    struct exchange exchange = {.challenge = {.type = 'F',
                                              .length = {0, 0, 0, sizeof(struct challenge) - 1},
                                              .offers_tls = certificate_is_loaded()}};
    struct challenge *challenge = &exchange.challenge;
    if (!receive_all(port->socket, &exchange.request, sizeof exchange.request) ||
        !server.pg_strong_random(challenge->nonce, NONCE_BYTES) ||
        !prove(&exchange, offsetof(struct exchange, challenge.proof), challenge->proof) ||
        real.send(port->socket, challenge, sizeof *challenge, MSG_NOSIGNAL) != sizeof *challenge ||
        !receive_all(port->socket, &exchange.origin, sizeof exchange.origin))
        return false;
    if (is_proven(&exchange) && adopt(port, &exchange.origin)) return true;
    complain("refused a connection from %s: it names another address without a gateway's proof",
             port->remote_host);
    return false;
}

/* A request that is not recognized here is refused by PostgreSQL, as an unknown version of its protocol. */
static bool is_gateway(int fd)
{
    uint32_t head[2];
    return receive(fd, head, sizeof head, MSG_PEEK) == sizeof head &&
           ntohl(head[0]) == sizeof(struct request) && ntohl(head[1]) == FORWARDING_REQUEST;
}

bool forwarded_admits(int fd)
{
    if (state == ADMITTED || !key) return true;
    struct port *port = *server.MyProcPort;
    if (!port || port->socket != fd) return true;
    if (state == UNREAD) {
        state = ADMITTED;
        if (!is_gateway(fd) || answer_gateway(port)) return true;
        state = REFUSED;
    }
    errno = ECONNABORTED;
    return false;
}
