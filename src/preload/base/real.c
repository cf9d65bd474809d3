#define _GNU_SOURCE
#include "real.h"

#include <dlfcn.h>

struct real_calls real;
bool real_bound;

void real_bind(void)
{
#define BIND(name) *(void **) &real.name = dlsym(RTLD_NEXT, #name)
    BIND(open), BIND(openat), BIND(close), BIND(read), BIND(pread), BIND(preadv), BIND(write), BIND(pwrite),
        BIND(pwritev);
    BIND(lseek), BIND(ftruncate), BIND(truncate), BIND(copy_file_range), BIND(unlink), BIND(rename),
        BIND(posix_fadvise), BIND(posix_fallocate);
    BIND(dup), BIND(dup2), BIND(fopen), BIND(mkdir), BIND(rmdir), BIND(opendir), BIND(readdir),
        BIND(closedir), BIND(listen), BIND(send), BIND(recv), BIND(epoll_wait), BIND(strerror_r);
    BIND(bind), BIND(accept), BIND(connect), BIND(epoll_ctl), BIND(waitpid);
#undef BIND
    real_bound = true;
}
