#define _GNU_SOURCE
#include "certificate.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/real.h"
#include "../base/server.h"

/* CRYPTO_EX_INDEX_SSL_CTX and CRYPTO_EX_new, openssl/crypto.h */
#define CONTEXT_CLASS 1
typedef void context_callback(void *context, void *item, void *items, int index, long number, void *pointer);

/* NULL in a PostgreSQL that was built without TLS. */
static const bool *loaded;
/* NULL except in the postmaster. */
static const char *copy;
static int64_t shared_at = -1, failed_at = -1;
static const void *newest_context;
/* The last reload has kept the previous certificate, which the files may no longer have. */
static bool is_rejected;

bool certificate_is_loaded(void) { return loaded && *loaded; }

static bool append(int to, const char *setting)
{
    int from = real.open(server.GetConfigOption(setting, false, false), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (from < 0) return false;
    char bytes[4096];
    ssize_t n;
    while ((n = real.read(from, bytes, sizeof bytes)) > 0 && real.write(to, bytes, n) == n) continue;
    real.close(from);
    return n == 0 && real.write(to, "\n", 1) == 1;
}

static bool write_copy(void)
{
    char draft[PATH_MAX];
    snprintf(draft, sizeof draft, "%s.next", copy);
    int fd = real.open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0) return false;
    bool is_done = append(fd, "ssl_cert_file") && append(fd, "ssl_key_file") && real.rename(draft, copy) == 0;
    int saved = errno;
    real.close(fd);
    if (!is_done) real.unlink(draft);
    errno = saved;
    return is_done;
}

/* After a failure, as on a full disk, each call tries again. */
void certificate_share(void)
{
    if (!copy || shared_at == *server.PgReloadTime) return;
    if (certificate_is_loaded() ? is_rejected || write_copy() : real.unlink(copy) == 0 || errno == ENOENT)
        shared_at = *server.PgReloadTime;
    else if (failed_at != *server.PgReloadTime) {
        failed_at = *server.PgReloadTime;
        complain("could not update the gateways' copy of the certificate, %s: %s", copy, strerror(errno));
    }
}

static void on_new_context(void *context, void *item, void *items, int index, long number, void *pointer)
{
    (void) item, (void) items, (void) index, (void) number, (void) pointer;
    newest_context = context;
    /* A reload loads the certificate even if the settings have an error, and then leaves PgReloadTime alone.
     */
    shared_at = -1;
    is_rejected = false;
}

static void on_freed_context(void *context, void *item, void *items, int index, long number, void *pointer)
{
    (void) item, (void) items, (void) index, (void) number, (void) pointer;
    if (context == newest_context) is_rejected = true;
}

/*
 * No variable of PostgreSQL tells whether a reload of its TLS settings has failed. But each reload makes an
 * OpenSSL context, and then frees either the previous one, or the new one if anything is wrong.
 */
static void watch_contexts(void)
{
    int (*watch)(int, long, void *, context_callback *, void *, context_callback *);
    *(void **) &watch = dlsym(RTLD_DEFAULT, "CRYPTO_get_ex_new_index");
    if (!watch || watch(CONTEXT_CLASS, 0, NULL, on_new_context, NULL, on_freed_context) < 0)
        complain("could not observe OpenSSL: gateways may show a certificate that a reload has rejected");
}

static void on_fork(void) { copy = NULL; }

void certificate_join(void)
{
    loaded = dlsym(RTLD_DEFAULT, "LoadedSSL");
    copy = getenv("AURORA_PAGEIN_CERTIFICATE");
    if (loaded && copy) watch_contexts();
    pthread_atfork(NULL, NULL, on_fork);
    certificate_share();
}
