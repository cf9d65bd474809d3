/*
 * The fabric program reads a storage node's page pool from another host, by one-sided reads through
 * libfabric. It is a program of its own, so that nothing else depends on that library.
 *
 *   fabric serve PROVIDER HOST PORT                              beside the node (server.c)
 *   fabric read  PROVIDER HOST PORT SOCKET TIMEOUT_MS DELAY_US   beside the compute, one for each node
 * (reader.c)
 *
 * The pool's name is a secret, and every account can see a program's arguments. So the server finds it in
 * the environment variable POOL_FILE.
 *
 * Both read a secret from standard input, print "ready" and a number once they work, and exit when standard
 * input ends. They recover from nothing: after an error they print it and exit, and their daemon starts
 * another.
 *
 * A memory key alone would not keep others out, because an RDMA card chooses it, and it has 32 bits. So
 * endpoints are connected, and the server accepts only a connection request that carries the secret.
 */
#ifndef OPENAURORA_FABRIC_H
#define OPENAURORA_FABRIC_H

#include <rdma/fabric.h>
#include <rdma/fi_cm.h>
#include <rdma/fi_domain.h>
#include <rdma/fi_endpoint.h>
#include <rdma/fi_errno.h>
#include <stdbool.h>
#include <stdint.h>

/* A connection request over verbs has space for 55 bytes. */
#define SECRET_BYTES 32
/* The most reads that a connection has in progress. */
#define READS_MAX 32

struct address {
    const char *provider, *host, *port;
};

/* The server's answer to a connection request. */
struct region {
    uint64_t base, key;
};

/* An entry of an event queue, with the data of a connection request or of its answer. */
union event {
    struct fi_eq_cm_entry entry;
    char space[sizeof(struct fi_eq_cm_entry) + 256];
};

/* The objects that an endpoint needs. One thread uses them. */
struct domain {
    struct fid_fabric *fabric;
    struct fid_domain *domain;
    struct fid_eq *events;
    struct fid_cq *completions;
};

_Noreturn void die(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Dies if `result` is one of libfabric's errors. */
void must(long result, const char *what);

int64_t now_us(void);

/* Describes an endpoint that listens at the address, or one that connects to it. */
struct fi_info *find_provider(struct address address, bool listens);

struct domain open_domain(struct fi_info *info);

/* Returns 0, or libfabric's error. */
int open_endpoint(const struct domain *domain, struct fi_info *info, struct fid_ep **endpoint);

/* The key is random if the provider lets us choose it. */
int register_memory(const struct domain *domain, const struct fi_info *info, void *memory, size_t size,
                    uint64_t access, struct fid_mr **registered);

#endif
