#define _GNU_SOURCE
#include "fabric.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#define API_VERSION FI_VERSION(1, 9)

void die(const char *format, ...)
{
    char text[512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    fprintf(stderr, "%s\n", text);
    _exit(1); /* libfabric's destructors would run under the other threads */
}

void must(long result, const char *what)
{
    if (result < 0) die("could not %s: %s", what, fi_strerror((int) -result));
}

int64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

struct fi_info *find_provider(struct address address, bool listens)
{
    struct fi_info *hints = fi_allocinfo(), *info;
    if (!hints) die("out of memory");
    hints->caps = FI_RMA | (listens ? FI_REMOTE_READ : FI_READ);
    hints->ep_attr->type = FI_EP_MSG;
    hints->tx_attr->size = hints->rx_attr->size = READS_MAX;
    hints->domain_attr->threading = FI_THREAD_DOMAIN;
    hints->domain_attr->mr_mode = FI_MR_LOCAL | FI_MR_VIRT_ADDR | FI_MR_ALLOCATED | FI_MR_PROV_KEY;
    hints->fabric_attr->prov_name = strdup(address.provider);
    int result = fi_getinfo(API_VERSION, address.host, address.port, listens ? FI_SOURCE : 0, hints, &info);
    if (result < 0)
        die("libfabric's provider \"%s\" has no device for the address %s: %s", address.provider,
            address.host, fi_strerror(-result));
    fi_freeinfo(hints);
    return info;
}

struct domain open_domain(struct fi_info *info)
{
    struct domain opened;
    struct fi_eq_attr events = {.wait_obj = FI_WAIT_FD};
    struct fi_cq_attr completions = {
        .size = 2 * READS_MAX, .format = FI_CQ_FORMAT_CONTEXT, .wait_obj = FI_WAIT_FD};
    must(fi_fabric(info->fabric_attr, &opened.fabric, NULL), "open the fabric");
    must(fi_eq_open(opened.fabric, &events, &opened.events, NULL), "open an event queue");
    must(fi_domain(opened.fabric, info, &opened.domain, NULL), "open the device");
    must(fi_cq_open(opened.domain, &completions, &opened.completions, NULL), "open a completion queue");
    return opened;
}

int open_endpoint(const struct domain *domain, struct fi_info *info, struct fid_ep **endpoint)
{
    int result = fi_endpoint(domain->domain, info, endpoint, NULL);
    if (result < 0) return result;
    result = fi_ep_bind(*endpoint, &domain->events->fid, 0);
    if (result == 0) result = fi_ep_bind(*endpoint, &domain->completions->fid, FI_TRANSMIT | FI_RECV);
    if (result == 0) result = fi_enable(*endpoint);
    if (result < 0) fi_close(&(*endpoint)->fid);
    return result;
}

int register_memory(const struct domain *domain, const struct fi_info *info, void *memory, size_t size,
                    uint64_t access, struct fid_mr **registered)
{
    uint64_t key;
    if (getrandom(&key, sizeof key, 0) != sizeof key) die("could not get random bytes: %m");
    size_t key_bytes = info->domain_attr->mr_key_size;
    if (key_bytes < sizeof key) key &= (1ull << 8 * key_bytes) - 1;
    return fi_mr_reg(domain->domain, memory, size, access, 0, key, 0, registered, NULL);
}
