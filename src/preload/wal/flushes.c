#define _GNU_SOURCE
#include "flushes.h"

#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "../base/builtins.h"
#include "../base/server.h"
#include "positions.h"
#include "walgate.h"

#define PAUSE_US 200
#define PAUSE_US_MAX 10000

static utility_hook next_utility;
static sql_function flush_lsn, switch_wal, create_restore_point, log_standby_snapshot, emit_text, emit_bytea,
    origin_progress, session_progress;

void flushes_complete_record(uint64_t flushed)
{
    /*
     * A flush ends at the end of a record or of a page. A process that holds interrupts may hold a lock that
     * writers of WAL need.
     */
    if (flushed % WAL_PAGE_SIZE == 0 && *server.InterruptHoldoffCount == 0)
        server.XLogFlush(position_inserted());
}

void flushes_wait(uint64_t end)
{
    uint64_t flushed = server.GetFlushRecPtr(NULL), target = end < flushed ? end : flushed;
    if (walgate_is_durable(target)) return;
    uint32_t event = **server.my_wait_event_info;
    flushes_complete_record(flushed);
    **server.my_wait_event_info = event;
    for (long us = PAUSE_US; !walgate_is_durable(target); us += us < PAUSE_US_MAX ? us / 4 : 0) {
        if (*server.InterruptPending) server.ProcessInterrupts();
        if (server_is_orphan()) quick_exit(1); /* it will never be durable */
        nanosleep(&(struct timespec){0, us * 1000}, NULL);
    }
}

/* Waits until all flushed WAL and this transaction's records are durable, and returns `result`. */
static uint64_t when_durable(uint64_t result)
{
    static uint32_t event;
    if (event == 0) event = server.WaitEventExtensionNew("AuroraWriteQuorum");
    server.XLogFlush(*server.XactLastRecEnd);
    **server.my_wait_event_info = event;
    flushes_wait(UINT64_MAX);
    **server.my_wait_event_info = 0;
    return result;
}

/* All of these functions are strict, so no argument is null. */
static bool is_true(const struct call *call, int argument) { return call->arguments[argument].value != 0; }

static uint64_t durable_flush_lsn(struct call *call)
{
    uint64_t flushed = flush_lsn(call), durable = walgate_durable();
    return flushed < durable ? flushed : durable;
}

static uint64_t durable_switch_wal(struct call *call) { return when_durable(switch_wal(call)); }
static uint64_t durable_restore_point(struct call *call) { return when_durable(create_restore_point(call)); }
static uint64_t durable_standby_snapshot(struct call *call)
{
    return when_durable(log_standby_snapshot(call));
}

/*
 * pg_logical_emit_message(transactional, prefix, content, flush): a transactional message is flushed by its
 * commit.
 */
static uint64_t emit(sql_function original, struct call *call)
{
    return !is_true(call, 0) && is_true(call, 3) ? when_durable(original(call)) : original(call);
}

static uint64_t durable_emit_text(struct call *call) { return emit(emit_text, call); }
static uint64_t durable_emit_bytea(struct call *call) { return emit(emit_bytea, call); }

/* The last argument of both is `flush`. */
static uint64_t progress(sql_function original, struct call *call)
{
    return is_true(call, call->count - 1) ? when_durable(original(call)) : original(call);
}

static uint64_t durable_origin_progress(struct call *call) { return progress(origin_progress, call); }
static uint64_t durable_session_progress(struct call *call) { return progress(session_progress, call); }

/*
 * CHECKPOINT makes asynchronous commits durable, and also the slot positions whose records the checkpointer
 * has flushed. WAIT FOR LSN, on a primary, waits for a flush.
 */
static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    bool flushes = statement_is(statement, "CHECKPOINT") || statement_is(statement, "WAIT");
    next_utility(statement, query, read_only, context, params, env, dest, completion);
    if (flushes) when_durable(0);
}

int flushes_join(void)
{
    static const struct {
        const char *name;
        sql_function replacement, *original;
    } functions[] = {
        {"pg_current_wal_flush_lsn", durable_flush_lsn, &flush_lsn},
        {"pg_switch_wal", durable_switch_wal, &switch_wal},
        {"pg_create_restore_point", durable_restore_point, &create_restore_point},
        {"pg_log_standby_snapshot", durable_standby_snapshot, &log_standby_snapshot},
        {"pg_logical_emit_message_text", durable_emit_text, &emit_text},
        {"pg_logical_emit_message_bytea", durable_emit_bytea, &emit_bytea},
        {"pg_replication_origin_progress", durable_origin_progress, &origin_progress},
        {"pg_replication_origin_session_progress", durable_session_progress, &session_progress},
    };
    if (!walgate_active()) return 0;
    for (size_t i = 0; i < sizeof functions / sizeof *functions; i++)
        if (replace_builtin(functions[i].name, functions[i].replacement, functions[i].original) < 0)
            return -1;
    next_utility = hook_utility(utility);
    return 0;
}
