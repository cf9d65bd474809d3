#define _GNU_SOURCE
#include "init-forks.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "../agent/agent.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../layers.h"
#include "slots.h"
#include "walgate.h"

#define IO_ERROR "58030"

/* The init forks that this transaction has created. */
static struct made {
    struct made *next;
    struct locator relation;
    char path[];
} *made;

static bool is_init_fork(const char *path, struct locator *of)
{
    int end = 0;
    of->tablespace = DEFAULT_TABLESPACE;
    if (sscanf(path, "base/%u/%u_init%n", &of->database, &of->relation, &end) < 2)
        sscanf(path, "pg_tblspc/%u/%*[^/]/%u/%u_init%n", &of->tablespace, &of->database, &of->relation, &end);
    return end > 0 && path[end] == '\0';
}

void init_forks_created(const char *path)
{
    struct locator relation;
    if (!server_joined || !walgate_active() || server_starts() || !strstr(path, "_init")) return;
    int saved = errno;
    /* The init forks of other databases are copies, which the WAL describes. */
    if (is_init_fork(path, &relation) && relation.database == *server.MyDatabaseId) {
        struct made *fork = malloc(sizeof *fork + strlen(path) + 1);
        if (fork) {
            *fork = (struct made){made, relation};
            strcpy(fork->path, path);
            made = fork;
        } else complain("%s: out of memory, so only the next checkpoint stores it in the volume", path);
    }
    errno = saved;
}

/* The file of a relation that a subtransaction's rollback has dropped is gone or empty. */
static void write_buffers(const struct made *fork)
{
    struct stat st;
    if (fstatat(AT_FDCWD, fork->path, &st, 0) < 0) return;
    for (uint32_t block = 0; block < st.st_size / BLOCK_SIZE; block++) {
        int buffer =
            server.ReadBufferWithoutRelcache(fork->relation, INIT_FORK, block, READ_NORMAL, NULL, true);
        server.LockBuffer(buffer, server_major->buffer_flush);
        server.FlushOneBuffer(buffer);
        server.UnlockReleaseBuffer(buffer);
    }
}

static void on_transaction(int event, void *arg)
{
    char why[512], message[600];
    (void) arg;
    if (!made || (event != XACT_PRE_COMMIT && event != XACT_PRE_PREPARE && event != XACT_ABORT)) return;
    while (made) {
        struct made *fork = made;
        if (event != XACT_ABORT) write_buffers(fork);
        made = fork->next;
        free(fork);
    }
    if (event == XACT_ABORT || slots_log(SLOT_INIT_FORKS, why, sizeof why) == 0) return;
    snprintf(message, sizeof message, "a new unlogged relation is not stored in the volume: %s", why);
    raise_error(LEVEL_ERROR, IO_ERROR, message, NULL);
}

void init_forks_listing(const char *path)
{
    char why[512];
    if (!server_joined || *server.MyBackendType != server_major->checkpointer || !walgate_active() ||
        strcmp(path, "pg_wal") != 0)
        return;
    if (slots_log(SLOT_WRITTEN_BLOCKS, why, sizeof why) < 0)
        complain("free space maps and init forks are not stored in the volume at this checkpoint: %s", why);
}

void init_forks_join(void) { server.RegisterXactCallback(on_transaction, NULL); }
