#define _GNU_SOURCE
#include "server.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* The tcp provider waits for the rest of a partial connection request. A restart ends that. */
#define STALL_SECONDS 5

struct server {
    struct domain domain;
    struct fid_pep *listener;
    struct region region;
    const uint8_t *secret;
};

/*
 * Registered memory must be backed (FI_MR_ALLOCATED). Otherwise a peer that reads a hole would allocate it,
 * or raise SIGBUS in a full file system. The daemon has checked that there is room.
 */
static void fill_holes(const char *file)
{
    struct stat status;
    int fd = open(file, O_RDWR);
    if (fd < 0 || fstat(fd, &status) < 0) die("could not open \"%s\": %m", file);
    if ((errno = posix_fallocate(fd, 0, status.st_size)) != 0) die("could not allocate \"%s\": %m", file);
    close(fd);
}

static void *map_file(const char *file, bool is_writable, size_t *size)
{
    struct stat status;
    int fd = open(file, is_writable ? O_RDWR : O_RDONLY);
    if (fd < 0 || fstat(fd, &status) < 0) die("could not open \"%s\": %m", file);
    void *memory =
        mmap(NULL, *size = status.st_size, PROT_READ | (is_writable ? PROT_WRITE : 0), MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED) die("could not map \"%s\": %m", file);
    close(fd);
    return memory;
}

/*
 * Peers may only read. The access flags say so, and the mapping is read-only too, which holds whatever a
 * provider makes of those flags.
 */
static struct region register_file(const struct domain *domain, const struct fi_info *info, const char *file)
{
    struct fid_mr *registered;
    size_t size;
    void *memory = map_file(file, false, &size);
    int result = register_memory(domain, info, memory, size, FI_REMOTE_READ, &registered);
    /* Linux before 6.2 pins only writable mappings for an RDMA card. The card then enforces the flags. */
    if (result == -EFAULT && strcmp(info->fabric_attr->prov_name, "verbs") == 0) {
        munmap(memory, size);
        memory = map_file(file, true, &size);
        result = register_memory(domain, info, memory, size, FI_REMOTE_READ, &registered);
        if (mprotect(memory, size, PROT_READ) < 0) die("could not protect \"%s\": %m", file);
    }
    if (result < 0)
        die("could not register \"%s\": %s; verbs must lock all of it in memory (ulimit -l), and cannot on "
            "DAX",
            file, fi_strerror(-result));
    bool has_addresses = info->domain_attr->mr_mode & FI_MR_VIRT_ADDR;
    return (struct region){has_addresses ? (uintptr_t) memory : 0, fi_mr_key(registered)};
}

/* Takes the same time wherever the bytes differ. Verbs pads the data with zeros. */
static bool has_secret(const union event *event, size_t size, const uint8_t *secret)
{
    if (size < sizeof event->entry + SECRET_BYTES) return false;
    volatile uint8_t difference = 0;
    for (int i = 0; i < SECRET_BYTES; i++) difference |= event->entry.data[i] ^ secret[i];
    return difference == 0;
}

static void answer_request(struct server *server, const union event *event, size_t size)
{
    struct fi_info *info = event->entry.info;
    struct fid_ep *endpoint;
    if (!has_secret(event, size, server->secret)) fi_reject(server->listener, info->handle, NULL, 0);
    else {
        must(open_endpoint(&server->domain, info, &endpoint), "open an endpoint");
        if (fi_accept(endpoint, &server->region, sizeof server->region) < 0) fi_close(&endpoint->fid);
    }
    fi_freeinfo(info);
}

static void on_stall(int signal)
{
    static const char message[] = "a connection request was never completed\n";
    _exit(write(STDERR_FILENO, message, sizeof message - 1) < 0 ? signal : 1);
}

static void handle_events(struct server *server)
{
    for (;;) {
        union event event;
        uint32_t kind;
        alarm(STALL_SECONDS);
        ssize_t size = fi_eq_read(server->domain.events, &kind, &event, sizeof event, 0);
        alarm(0);
        if (size == -FI_EAGAIN) return;
        if (size == -FI_EAVAIL) {
            struct fi_eq_err_entry error = {0};
            must(fi_eq_readerr(server->domain.events, &error, 0), "read an error");
            /* An error of anything but one connection, such as the listener, needs a new server. */
            if (!error.fid || error.fid->fclass != FI_CLASS_EP)
                die("could not listen: %s", fi_strerror(error.err));
            fi_close(error.fid);
            continue;
        }
        must(size, "read an event");
        if (kind == FI_CONNREQ) answer_request(server, &event, size);
        else if (kind == FI_SHUTDOWN) fi_close(event.entry.fid);
    }
}

/* Nothing completes here, but a provider without hardware answers reads within this call. */
static void make_progress(struct fid_cq *completions)
{
    struct fi_cq_entry entry;
    struct fi_cq_err_entry error = {0};
    if (fi_cq_read(completions, &entry, 1) == -FI_EAVAIL) fi_cq_readerr(completions, &error, 0);
}

static bool may_wait(const struct domain *domain, struct fid *queue)
{
    int result = fi_trywait(domain->fabric, &queue, 1);
    if (result != -FI_EAGAIN) must(result, "prepare to wait");
    return result == 0;
}

static int port_of(struct fid_pep *listener)
{
    struct sockaddr_in6 name; /* its port is where that of an IPv4 address is */
    size_t size = sizeof name;
    must(fi_getname(&listener->fid, &name, &size), "get the port");
    return ntohs(name.sin6_port);
}

void serve(struct address address, const uint8_t *secret, const char *file)
{
    /* libfabric's cache of registrations ignores their access flags: it registers everything as writable. */
    if (setenv("FI_MR_CACHE_MAX_COUNT", "0", 1) < 0) die("could not turn off libfabric's cache: %m");
    struct fi_info *info = find_provider(address, true);
    fill_holes(file);
    struct server server = {.domain = open_domain(info), .secret = secret};
    struct domain *domain = &server.domain;
    server.region = register_file(domain, info, file);
    must(fi_passive_ep(domain->fabric, info, &server.listener, NULL), "bind the address");
    must(fi_pep_bind(server.listener, &domain->events->fid, 0), "bind the event queue");
    must(fi_listen(server.listener), "listen");
    struct pollfd waits[] = {{STDIN_FILENO, POLLIN, 0}, {-1, POLLIN, 0}, {-1, POLLIN, 0}};
    struct fid *events = &domain->events->fid, *completions = &domain->completions->fid;
    must(fi_control(events, FI_GETWAIT, &waits[1].fd), "wait for events");
    must(fi_control(completions, FI_GETWAIT, &waits[2].fd), "wait for completions");
    signal(SIGALRM, on_stall);
    printf("ready %d\n", port_of(server.listener));
    for (bool has_events = true; !waits[0].revents;) {
        if (has_events) handle_events(&server);
        make_progress(domain->completions);
        /* It may block only right after fi_trywait() has allowed that for both queues. */
        has_events = !may_wait(domain, events);
        bool is_busy = has_events || !may_wait(domain, completions);
        if (poll(waits, 3, is_busy ? 0 : -1) < 0 && errno != EINTR) die("could not wait: %m");
        has_events = has_events || waits[1].revents;
    }
}
