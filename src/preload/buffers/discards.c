#define _GNU_SOURCE
#include "discards.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"

static access_hook next_access;
/* The file that this transaction has made. */
static char own[PATH_MAX];

/* It needs neither a descriptor nor a block of the disk. 0, or -1 with errno. */
static int mark_stale(char *path, uint32_t database)
{
    char name[32];
    snprintf(name, sizeof name, "stale-%u", database);
    return map_path(path, name) < 0 ? -1 : mknod(path, S_IFREG | 0600, 0);
}

void removal_failed(const char *rel)
{
    char path[PATH_MAX];
    struct block_range file;
    int saved = errno;
    if (saved == ENOENT || !parse_main_fork(rel, &file)) return;
    own[0] = '\0';
    if (mark_stale(path, file.database) < 0 && errno != EEXIST)
        complain("%s: could not record that it has stayed: %s", rel, strerror(errno));
    errno = saved;
}

static void on_access(int access, unsigned class_id, unsigned object_id, int sub_id, void *arg)
{
    char message[200];
    if (next_access) next_access(access, class_id, object_id, sub_id, arg);
    if (access != ACCESS_DROP || class_id != PG_DATABASE || mark_stale(own, object_id) == 0) return;
    own[0] = '\0';
    if (errno == EEXIST) return;
    snprintf(message, sizeof message, "could not record the drop in the compute's directory: %s",
             strerror(errno));
    raise_error(LEVEL_ERROR, "58030", message, "Check the compute's disk.");
}

/* DROP DATABASE deletes its row before it discards buffers, and removes the files before it commits. */
static void on_transaction(int event, void *arg)
{
    (void) arg;
    if (!own[0] || (event != XACT_COMMIT && event != XACT_ABORT)) return;
    if (event == XACT_COMMIT || server.GetTopTransactionIdIfAny() == 0) real.unlink(own);
    own[0] = '\0';
}

void discards_join(void)
{
    next_access = *server.object_access_hook;
    *server.object_access_hook = on_access;
    server.RegisterXactCallback(on_transaction, NULL);
}
