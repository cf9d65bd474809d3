#define _GNU_SOURCE
#include "place.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define COUNT(array) (sizeof array / sizeof *array)

static const char *const ENTRIES[] = {"cluster.db", "run"};
static const char *const LINKS[] = {"node", "daemon.js"};

/* Null if no command has started the compute. */
static const char *name;
static int directory, entries[COUNT(ENTRIES)];

/* Other errors, such as a lack of permission, prove nothing. */
static bool leads_elsewhere(const char *path, int fd)
{
    struct stat named, held;
    if (stat(path, &named) < 0) return errno == ENOENT || errno == ENOTDIR;
    return fstat(fd, &held) == 0 && (named.st_dev != held.st_dev || named.st_ino != held.st_ino);
}

void place_hold(void)
{
    name = getenv("AURORA_DAEMON_DIRECTORY");
    directory = open(".", O_PATH | O_CLOEXEC);
    for (size_t i = 0; i < COUNT(ENTRIES); i++) entries[i] = open(ENTRIES[i], O_PATH | O_CLOEXEC);
}

bool place_is_lost(void)
{
    if (!name) return false;
    if (leads_elsewhere(name, directory)) return true;
    for (size_t i = 0; i < COUNT(ENTRIES); i++)
        if (!leads_elsewhere(ENTRIES[i], entries[i])) return false;
    return true;
}

const char *place_installed(const char *file)
{
    static char links[COUNT(LINKS)][PATH_MAX];
    const char *installation = getenv("AURORA_INSTALLATION");
    for (size_t i = 0; installation && i < COUNT(LINKS); i++) {
        if (strcmp(basename(file), LINKS[i]) != 0 || access(file, F_OK) == 0) continue;
        snprintf(links[i], sizeof links[i], "%s/%s", installation, LINKS[i]);
        if (access(links[i], F_OK) == 0) return links[i];
    }
    return file;
}
