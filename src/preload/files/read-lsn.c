#define _GNU_SOURCE
#include "read-lsn.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/mman.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../cache/stamps.h"

/* The LSN twice. They differ while the daemon writes them. */
static const uint64_t *published;

int read_lsn_configure(void)
{
    char path[PATH_MAX];
    int fd = map_path(path, "read-lsn") == 0 ? real.open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0) return errno == ENOENT ? 0 : -1;
    void *mapped = mmap(NULL, 2 * sizeof *published, PROT_READ, MAP_SHARED, fd, 0);
    real.close(fd);
    if (mapped == MAP_FAILED) return -1;
    published = mapped;
    return 0;
}

uint64_t read_lsn(void)
{
    if (!published) return STAMP_FETCHED;
    uint64_t lsn = __atomic_load_n(&published[0], __ATOMIC_ACQUIRE);
    return lsn == __atomic_load_n(&published[1], __ATOMIC_ACQUIRE) ? lsn : STAMP_FETCHED;
}
