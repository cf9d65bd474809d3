#define _GNU_SOURCE
#include "lending.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/block-lists.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../files/small-maps.h"
#include "../wal/positions.h"
#include "../wal/walgate.h"
#include "unwritten.h"

#define LIST_NAME "lent-buffers"
#define PAUSE_NS 1000000

static utility_hook next_utility;

/* Waits until a write quorum has this primary's WAL up to `lsn`, or this standby has replayed it. */
static void wait_until_reached(uint64_t lsn)
{
    while ((walgate_active() ? walgate_durable() : position_replayed()) < lsn) {
        if (*server.InterruptPending) server.ProcessInterrupts();
        nanosleep(&(struct timespec){0, PAUSE_NS}, NULL);
    }
}

static struct buffer *find_or_fail(int *count)
{
    struct buffer *buffers = server.palloc((size_t) *server.NBuffers * sizeof *buffers);
    if ((*count = find_unwritten(buffers)) < 0)
        raise_error(LEVEL_ERROR, "XX000", "the descriptors of the shared buffers are damaged", NULL);
    return buffers;
}

static void write_buffers(int64_t deadline_ms)
{
    int count;
    const struct buffer *buffers = find_or_fail(&count);
    for (int i = 0; i < count && agent_now_ms() < deadline_ms; i++) {
        struct buffer_tag tag = buffers[i].tag;
        int buffer = buffers[i].id + 1;
        struct locator relation = {tag.tablespace, tag.database, tag.relation};
        if (buffer == 0 || tag.relation < FIRST_USER_OID ||
            !server.ReadRecentBuffer(relation, tag.fork, tag.block, buffer))
            continue;
        server.LockBuffer(buffer, server_major->buffer_flush);
        server.FlushOneBuffer(buffer);
        server.UnlockReleaseBuffer(buffer);
    }
    small_maps_write(deadline_ms);
    if (!walgate_active()) return;
    uint64_t end = position_inserted();
    server.XLogFlush(end);
    wait_until_reached(end);
}

/* Returns when the files have lost the blocks of all buffers that have been discarded so far. */
static void wait_for_discards(void)
{
    if (walgate_active()) server.WaitForProcSignalBarrier(server.EmitProcSignalBarrier(BARRIER_CLOSE_FILES));
    else wait_until_reached(position_replaying());
}

static bool write_list(const struct buffer *buffers, int count)
{
    char name[32], path[PATH_MAX];
    snprintf(name, sizeof name, LIST_NAME ".%d", (int) getpid());
    FILE *list = map_path(path, name) == 0 ? real.fopen(path, "we") : NULL;
    if (!list) return false;
    for (int i = 0; i < count; i++) {
        struct block_range block = range_of(&buffers[i].tag);
        fwrite(&block, sizeof block, 1, list);
    }
    bool is_written = !ferror(list);
    return fclose(list) == 0 && is_written;
}

static void lend(uint64_t point)
{
    char message[200];
    int count;
    wait_until_reached(point);
    const struct buffer *buffers = find_or_fail(&count);
    wait_for_discards();
    if (write_list(buffers, count)) return;
    snprintf(message, sizeof message, "could not write the list of buffers: %s", strerror(errno));
    raise_error(LEVEL_ERROR, "58030", message, NULL);
}

static bool is_order(const struct notify *notify, const char *channel)
{
    return notify && notify->payload && strcmp(notify->channel, channel) == 0 && server.superuser();
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    const struct notify *notify = statement_is(statement, "NOTIFY") ? statement_of(statement) : NULL;
    if (is_order(notify, "aurora write buffers")) write_buffers(agent_now_ms() + atoi(notify->payload));
    else if (is_order(notify, "aurora lend")) lend(strtoull(notify->payload, NULL, 10));
    else next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void lending_join(void) { next_utility = hook_utility(utility); }
