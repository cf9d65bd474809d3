/* Preloaded behind the page-in library: some reads and writes take their time before or after they are done,
 * so that others come in between. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static void dawdle(void)
{
    static _Thread_local unsigned seed;
    if (seed == 0) seed = (unsigned) (size_t) &seed ^ (unsigned) getpid();
    if (rand_r(&seed) % 64 != 0) return;
    int most_ms = rand_r(&seed) % 8 == 0 ? 300 : 10;
    struct timespec pause = {0, rand_r(&seed) % most_ms * 1000000};
    nanosleep(&pause, NULL);
}

#define SLOWLY(name, buffer)                                                                                 \
    ssize_t name(int fd, buffer, size_t size, off_t offset)                                                  \
    {                                                                                                        \
        static ssize_t (*real)(int, const void *, size_t, off_t);                                            \
        if (!real) *(void **) &real = dlsym(RTLD_NEXT, #name);                                               \
        dawdle();                                                                                            \
        ssize_t n = real(fd, data, size, offset);                                                            \
        dawdle();                                                                                            \
        return n;                                                                                            \
    }

#define SLOWLY_ALL(name)                                                                                     \
    ssize_t name(int fd, const struct iovec *iov, int count, off_t offset)                                   \
    {                                                                                                        \
        static ssize_t (*real)(int, const struct iovec *, int, off_t);                                       \
        if (!real) *(void **) &real = dlsym(RTLD_NEXT, #name);                                               \
        dawdle();                                                                                            \
        ssize_t n = real(fd, iov, count, offset);                                                            \
        dawdle();                                                                                            \
        return n;                                                                                            \
    }

SLOWLY(pread, void *data)
SLOWLY(pwrite, const void *data)
SLOWLY_ALL(preadv)
SLOWLY_ALL(pwritev)
