#define _GNU_SOURCE
#include "lost.h"

#include <errno.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "server.h"

/* The postmaster's exit status; see run/file-watch.ts. The daemon's socket and the disk may both be gone. */
#define EXIT_FILES_LOST 74

static bool *is_lost;
static pid_t postmaster;

int lost_join(void)
{
    void *shared = mmap(NULL, sizeof *is_lost, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) return -1;
    is_lost = shared;
    postmaster = getpid();
    return 0;
}

bool files_are_lost(void) { return is_lost && __atomic_load_n(is_lost, __ATOMIC_ACQUIRE); }

int file_lost(const char *name, const char *what)
{
    if (!files_are_lost()) complain("%s %s", name, what);
    /* An orphan's postmaster is gone, and its pid may be another process's. */
    if (is_lost && !__atomic_exchange_n(is_lost, true, __ATOMIC_SEQ_CST) && !server_is_orphan())
        kill(postmaster, SIGQUIT);
    errno = EIO;
    return -1;
}

int lost_if_gone(const char *name)
{
    if (errno == ENOENT || errno == ENOTDIR) return file_lost(name, "is missing");
    if (errno == EISDIR || errno == ELOOP) return file_lost(name, "has been replaced");
    if (errno == EACCES || errno == EPERM) return file_lost(name, "has lost its permissions");
    return -1;
}

/* PostgreSQL has removed its lock file and shared memory by now. */
__attribute__((destructor)) static void report_at_exit(void)
{
    if (files_are_lost() && getpid() == postmaster) _exit(EXIT_FILES_LOST);
}
