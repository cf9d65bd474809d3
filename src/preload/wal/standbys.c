#define _GNU_SOURCE
#include "standbys.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>

#include "../base/server.h"
#include "walgate.h"

/* The beginning of the application_name of a cluster that follows this one. Its storage tears no pages. */
#define FOLLOWER_NAME "aurora_follower"
#define NOT_IN_STATE "55000"

/*
 * A client writes `served` and then reads `has_images`; the checkpointer does the reverse. So one of them
 * notices the other.
 */
static struct {
    _Atomic uint64_t served;
    atomic_bool has_images;
} *shared;

/* Only the startup process and the checkpointer act on the setting. The others show it. */
static void adopt_setting(void) { *server.fullPageWrites = shared->has_images; }

int standbys_join(void)
{
    if (!walgate_active()) return 0;
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) return -1;
    shared->has_images = walgate_wants_images();
    errno = pthread_atfork(NULL, NULL, adopt_setting);
    return errno == 0 ? 0 : -1;
}

/* The state of a WAL sender whose client may be an ordinary standby; -1 in any other process. */
static int sender_state(void)
{
    if (!server_joined || !*server.MyWalSnd) return -1;
    const char *name = *server.application_name;
    return name && strncmp(name, FOLLOWER_NAME, strlen(FOLLOWER_NAME)) == 0 ? -1 : (*server.MyWalSnd)->state;
}

/* The primary would not know of this client. */
static void refuse_on_replica(int level)
{
    if (!shared && server.RecoveryInProgress())
        raise_error(level, NOT_IN_STATE,
                    "a replica cannot serve physical replication: its WAL may lack the full-page images that "
                    "a standby needs after a crash",
                    "Connect to the primary, which logs them for its own standbys.");
}

void standbys_stream(void)
{
    static bool has_asked;
    int state = sender_state();
    if (state != SENDER_CATCHUP && state != SENDER_STREAMING) return;
    refuse_on_replica(LEVEL_FATAL);
    if (!shared) return;
    if ((*server.MyWalSnd)->sent < walgate_standbys_from())
        raise_error(LEVEL_FATAL, NOT_IN_STATE,
                    "the requested WAL is too old for a standby: the cluster has stopped logging full-page "
                    "images since then, because it had no standby",
                    "Take a new base backup, or start pg_receivewal in an empty directory. A replication "
                    "slot keeps the images on while its client is away.");
    shared->served = server.GetFlushRecPtr(NULL);
    if (shared->has_images || has_asked) return;
    has_asked = true;
    server.RequestCheckpoint(CHECKPOINT_IMMEDIATE | CHECKPOINT_FORCE);
}

/* A base backup sends pg_control last. Until it ends, PostgreSQL itself logs images, so they have no gap. */
void standbys_opening(const char *path)
{
    if (sender_state() != SENDER_BACKUP) return;
    refuse_on_replica(LEVEL_ERROR);
    if (!shared || strcmp(path, "global/pg_control") != 0) return;
    shared->served = server.GetXLogInsertRecPtr();
    if (!shared->has_images)
        server.RequestCheckpoint(CHECKPOINT_IMMEDIATE | CHECKPOINT_FORCE | CHECKPOINT_WAIT);
    if (!shared->has_images)
        raise_error(LEVEL_ERROR, NOT_IN_STATE,
                    "could not turn on the full-page images that the WAL after a base backup needs",
                    "See the reason with \"aurora logs\", and take the backup again.");
}

void standbys_checkpoint(int (*report)(uint64_t served, uint64_t has_images))
{
    for (uint64_t served = shared->served; report(served, *server.fullPageWrites) == 0;
         served = shared->served) {
        bool is_wanted = walgate_wants_images();
        if (!is_wanted) shared->has_images = false;
        if (!is_wanted && served != shared->served) continue;
        *server.fullPageWrites = is_wanted;
        server.UpdateFullPageWrites();
        break;
    }
    shared->has_images = *server.fullPageWrites;
}
