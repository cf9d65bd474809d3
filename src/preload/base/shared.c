#define _GNU_SOURCE
#include "shared.h"

#include <errno.h>
#include <linux/memfd.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "real.h"

/* Unlike anonymous memory, a file in memory counts against vm.overcommit_memory = 2 only as far as it is
 * used. */
void *map_shared(const char *name, size_t size)
{
    int fd = (int) syscall(SYS_memfd_create, name, MFD_CLOEXEC);
    if (fd < 0) return NULL;
    void *mapped = real.ftruncate(fd, (off_t) size) < 0
                       ? MAP_FAILED
                       : mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    int saved = errno;
    real.close(fd);
    if (mapped != MAP_FAILED) madvise(mapped, size, MADV_DONTDUMP);
    errno = saved;
    return mapped == MAP_FAILED ? NULL : mapped;
}

void init_shared_mutex(pthread_mutex_t *mutex)
{
    pthread_mutexattr_t shared;
    pthread_mutexattr_init(&shared);
    pthread_mutexattr_setpshared(&shared, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&shared, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(mutex, &shared);
}

void lock_shared_mutex(pthread_mutex_t *mutex)
{
    /* Its holder was killed, so the server is about to end. */
    if (pthread_mutex_lock(mutex) == EOWNERDEAD) pthread_mutex_consistent(mutex);
}
