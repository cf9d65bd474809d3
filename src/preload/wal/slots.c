#define _GNU_SOURCE
#include "slots.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/file.h>
#include <sys/statvfs.h>

#include "../agent/agent.h"
#include "../base/builtins.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "senders.h"
#include "standbys.h"
#include "walgate.h"

#define DIRECTORY "pg_replslot"
#define STATE_BYTES_MAX 1024
#define IO_ERROR "58030"
#define WARNING_STATE "01000"
/* The space that a replica's slots must leave free, and the lag that is allowed them even so. */
#define RESERVE_BYTES (256 << 20)
#define LAG_BYTES (64 << 20)

enum change { NO_CHANGE, SAVED, MADE, DROPPED, CHECKPOINTED };

static bool has_new_mappings;
static sql_function drop_slot;

/*
 * Only a primary has a gate. The slots of replicas and point-in-time computes end with their data directory.
 */
static bool is_primary(void) { return walgate_active() && !server_starts(); }

/* The rest of "pg_replslot/NAME...", whose name goes to `name`; NULL for other paths. */
static const char *after_name(const char *path, char *name)
{
    const char *rel = below_data_dir(path);
    if (!rel || strncmp(rel, DIRECTORY "/", sizeof DIRECTORY) != 0) return NULL;
    rel += sizeof DIRECTORY;
    size_t size = strcspn(rel, "./");
    if (size == 0 || size >= NAME_DATA_SIZE) return NULL;
    memcpy(name, rel, size);
    name[size] = '\0';
    return rel + size;
}

/* slot.c saves to NAME/state.tmp first, creates a slot in NAME.tmp, and moves it there to drop it. */
static enum change change_of(const char *from, const char *to, char *name)
{
    const char *source = after_name(from, name), *target = source ? after_name(to, name) : NULL;
    if (!target) return NO_CHANGE;
    bool is_saved = strcmp(target, "/state") == 0;
    /*
     * The shipper's slot is not stored. But every checkpoint after new WAL saves it, which is when
     * wal_keep_size advances.
     */
    if (strcmp(name, SHIPPER_NAME) == 0)
        return is_saved && *server.MyBackendType == server_major->checkpointer ? CHECKPOINTED : NO_CHANGE;
    if (is_saved) return SAVED;
    if (strcmp(source, ".tmp") == 0 && *target == '\0') return MADE;
    return *source == '\0' && strcmp(target, ".tmp") == 0 ? DROPPED : NO_CHANGE;
}

static ssize_t read_part(const char *path, void *bytes, size_t size, off_t offset)
{
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -1;
    ssize_t n = real.pread(fd, bytes, size, offset);
    int saved = errno;
    real.close(fd);
    errno = saved;
    return n;
}

/*
 * Writing a record during the shutdown checkpoint would be a PANIC, so the daemon appends these changes after
 * it. That checkpoint begins once every WAL sender has exited or is stopping, and a stopping one still drops
 * its temporary slots. Returns -1 with errno on failure.
 */
static int is_shutdown(void)
{
    int state = 0;
    if (*server.MyWalSnd) return (*server.MyWalSnd)->state == SENDER_STOPPING;
    if (*server.MyBackendType != server_major->checkpointer) return 0;
    return read_part("global/pg_control", &state, sizeof state, CONTROL_STATE_AT) < 0
               ? -1
               : state != IN_PRODUCTION;
}

/*
 * Each record holds all slots, so records must enter the WAL in the order in which the agent built them.
 * Returns a descriptor that holds the lock, or -1.
 */
static int lock_slots(void)
{
    int fd = real.open(DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    while (fd >= 0 && flock(fd, LOCK_EX) < 0) {
        if (errno == EINTR) continue;
        real.close(fd);
        return -1;
    }
    return fd;
}

/* Reports a change to the agent and logs the records that it returns. 0, or -1 with the reason in `why`. */
static int log_change(uint32_t action, const char *name, const char *state, uint32_t state_size, char *why,
                      size_t why_size)
{
    uint64_t end = 0;
    uint32_t left, size;
    int lock = lock_slots();
    if (lock < 0) {
        snprintf(why, why_size, "could not lock " DIRECTORY ": %s", strerror(errno));
        return -1;
    }
    const char *records = agent_slot(action, name, state, state_size, &left, why, why_size);
    for (const char *at = records; at && left >= sizeof size; at += size, left -= size) {
        memcpy(&size, at, sizeof size);
        at += sizeof size, left -= sizeof size;
        server.XLogBeginInsert();
        server.XLogRegisterData(at, size);
        server.XLogSetRecordFlags(
            XLOG_MARK_UNIMPORTANT); /* or, on an idle server, each save would cause the next */
        end = server.XLogInsert(RM_LOGICALMSG, 0);
    }
    real.close(lock);
    if (!records) return -1;
    if (end == 0) return 0;
    server.XLogFlush(end);
    /* The wait is left to send(): here PostgreSQL holds a lock that the shipper may need to connect. */
    senders_owe(end);
    return 0;
}

int slots_log(uint32_t action, char *why, size_t why_size)
{
    int shutdown = is_shutdown();
    if (shutdown < 0) snprintf(why, why_size, "could not read pg_control: %s", strerror(errno));
    return shutdown == 0 ? log_change(action, "", "", 0, why, why_size) : shutdown > 0 ? 0 : -1;
}

bool slots_concern(const char *from, const char *to)
{
    char name[NAME_DATA_SIZE];
    return is_primary() && change_of(from, to, name) != NO_CHANGE;
}

/* Fills state[STATE_BYTES_MAX] with the content to send to the agent. Returns its size, or -1 with errno. */
static ssize_t content_of(enum change change, const char *from, char *state)
{
    char path[PATH_MAX];
    if (change == DROPPED) return 0;
    if (change == CHECKPOINTED) {
        uint64_t kept[] = {server.GetFlushRecPtr(NULL), (uint64_t) *server.wal_keep_size_mb << 20};
        memcpy(state, kept, sizeof kept);
        return sizeof kept;
    }
    snprintf(path, sizeof path, "%s%s", from, change == MADE ? "/state" : "");
    return read_part(path, state, STATE_BYTES_MAX, 0);
}

int slots_rename(const char *from, const char *to)
{
    char name[NAME_DATA_SIZE], state[STATE_BYTES_MAX], why[512];
    enum change change = change_of(from, to, name);
    ssize_t size = content_of(change, from, state);
    int shutdown = is_shutdown();
    if (size < 0 || shutdown < 0) return -1;
    uint32_t action = change == DROPPED ? (shutdown ? SLOT_DROP_AT_SHUTDOWN : SLOT_DROP)
                      : shutdown        ? SLOT_SAVE_AT_SHUTDOWN
                                        : SLOT_SAVE;
    if (log_change(action, name, state, (uint32_t) size, why, sizeof why) == 0) return real.rename(from, to);
    complain("replication slot \"%s\": not stored in the volume: %s", name, why);
    errno = EIO;
    return -1;
}

void slots_created(const char *path)
{
    static const char directory[] = "pg_logical/mappings/";
    if (strncmp(path, directory, sizeof directory - 1) == 0 && is_primary()) has_new_mappings = true;
}

static int report_checkpoint(uint64_t served, uint64_t has_images)
{
    char why[512];
    uint64_t content[] = {server.GetRedoRecPtr(), (uint64_t) *server.wal_keep_size_mb << 20,
                          (uint64_t) *server.CheckPointTimeout, served, has_images};
    if (log_change(SLOT_CHECKPOINT, "", (const char *) content, sizeof content, why, sizeof why) == 0)
        return 0;
    complain("the needs of standbys and slots are not known at this checkpoint: %s", why);
    return -1;
}

/* A replica keeps its slots' WAL on its own disk, which must have room for the WAL until the next
 * restartpoints. */
static uint64_t affordable_from(void)
{
    static uint64_t previous;
    struct statvfs disk;
    uint64_t redo = server.GetRedoRecPtr(), needed = RESERVE_BYTES + 2 * (previous ? redo - previous : 0);
    previous = redo;
    if (redo < LAG_BYTES || statvfs("pg_wal", &disk) < 0 || disk.f_blocks == 0) return 0;
    return (uint64_t) disk.f_bavail * disk.f_frsize < needed ? redo - LAG_BYTES : 0;
}

void slots_listing(const char *path)
{
    if (!server_joined || *server.MyBackendType != server_major->checkpointer ||
        strcmp(path, "pg_logical/snapshots") != 0)
        return;
    if (walgate_active()) {
        if (is_shutdown() != 0) return;
        standbys_checkpoint(report_checkpoint);
    }
    uint64_t from = walgate_active() ? walgate_slots_from() : affordable_from();
    if (from > 0)
        server.InvalidateObsoleteReplicationSlots(SLOT_WAL_REMOVED,
                                                  from / (uint64_t) *server.wal_segment_size, 0, 0);
}

/* The name of a WAL segment, or of a timeline's history file as a WAL sender opens it; else NULL. */
static const char *fetched_name(const char *path)
{
    static const char directory[] = "pg_wal/";
    if (strncmp(path, directory, sizeof directory - 1) == 0) {
        const char *name = path + sizeof directory - 1;
        if (strspn(name, "0123456789ABCDEF") == 8 && strcmp(name + 8, ".history") == 0) return name;
    }
    return walgate_segment_name(path);
}

bool slots_fetch_segment(const char *path)
{
    char why[512];
    const char *name = is_primary() ? fetched_name(path) : NULL;
    if (name && agent_fetch_segment(name, why, sizeof why) == 0) return true;
    if (!name || errno == HISTORY_GONE) errno = ENOENT;
    else {
        complain("%s: not fetched from storage: %s", path, why);
        errno = EIO;
    }
    return false;
}

static void on_transaction(int event, void *arg)
{
    char why[512], message[600];
    (void) arg;
    if (!has_new_mappings || (event != XACT_PRE_COMMIT && event != XACT_PRE_PREPARE && event != XACT_ABORT))
        return;
    has_new_mappings = false;
    if (event == XACT_ABORT || log_change(SLOT_MAPPINGS, "", "", 0, why, sizeof why) == 0) return;
    snprintf(message, sizeof message, "the mappings of a rewritten catalog are not stored in the volume: %s",
             why);
    raise_error(LEVEL_ERROR, IO_ERROR, message, NULL);
}

/* The usual way to drop all slots is a query over pg_replication_slots, which would fail at the shipper's. */
static uint64_t drop_unless_ours(struct call *call)
{
    if (strcmp((const char *) call->arguments[0].value, SHIPPER_NAME) != 0) return drop_slot(call);
    raise_error(LEVEL_WARNING, WARNING_STATE,
                "replication slot \"" SHIPPER_NAME
                "\" is not dropped: the write quorum of this cluster uses it",
                NULL);
    return 0;
}

int slots_join(void)
{
    server.RegisterXactCallback(on_transaction, NULL);
    return walgate_active() ? replace_builtin("pg_drop_replication_slot", drop_unless_ours, &drop_slot) : 0;
}
