/* Preloaded by containers.test.ts: imitates a folder that a Mac shares with a container, which is named by
 * SHARE. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

int chmod(const char *path, mode_t mode)
{
    const char *share = getenv("SHARE");
    struct stat found;
    if (share && strncmp(path, share, strlen(share)) == 0 && stat(path, &found) == 0 &&
        S_ISSOCK(found.st_mode)) {
        errno = EINVAL;
        return -1;
    }
    return fchmodat(AT_FDCWD, path, mode, 0);
}

int statfs(const char *path, struct statfs *out)
{
    int result = (int) syscall(SYS_statfs, path, out);
    if (result == 0) out->f_bsize = 1 << 20;
    return result;
}

int statfs64(const char *path, struct statfs64 *out) { return statfs(path, (struct statfs *) out); }
