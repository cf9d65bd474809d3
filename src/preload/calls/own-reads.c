#define _GNU_SOURCE
#include "own-reads.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/server.h"

static char marker[PATH_MAX];
/* PostgreSQL's variable. The postmaster's stays as it is, so that the workers are there afterwards. */
static int *io_method;

static void choose_method(void)
{
    int saved = errno;
    *io_method = faccessat(AT_FDCWD, marker, F_OK, AT_EACCESS) == 0 ? AIO_METHOD_SYNC : AIO_METHOD_WORKER;
    errno = saved;
}

/* A read must end under the method that it began with, and none outlasts a commit. */
static void on_transaction(int event, void *arg)
{
    (void) arg;
    if (event == XACT_COMMIT && *io_method == AIO_METHOD_SYNC) choose_method();
}

void own_reads_join(void)
{
    io_method = dlsym(RTLD_DEFAULT, "io_method"); /* from PostgreSQL 18 on */
    if (!io_method || *io_method != AIO_METHOD_WORKER) return;
    if (map_path(marker, "restoring") < 0 || faccessat(AT_FDCWD, marker, F_OK, AT_EACCESS) < 0) return;
    int err = pthread_atfork(NULL, NULL, choose_method);
    if (err == 0) server.RegisterXactCallback(on_transaction, NULL);
    else complain("reads that wait for the backups may delay others: %s", strerror(err));
}
