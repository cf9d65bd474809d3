/*
 * A commit is acknowledged, and its rows become visible, only once it is durable.
 *
 * PostgreSQL stops waiting for its synchronous standby, here the write quorum, when the session is cancelled
 * or terminated (SyncRepWaitForLSN, syncrep.c). The transaction then becomes visible, although its only copy
 * is on a disk that is just a cache. So both are held back from the start of a commit until it is durable.
 * Every cancel, including a timeout, is a SIGINT, and every termination is a SIGTERM: both are blocked, and
 * the kernel keeps them pending. A signal that arrived earlier is handled first, while the transaction can
 * still abort. An immediate shutdown ends the session at once and makes nothing visible.
 *
 * A commit waits for the quorum wherever PostgreSQL would flush it to the local disk: also with
 * synchronous_commit = local, and where PostgreSQL overrides "off". A subscription waits whatever its setting
 * is, because it tells the publisher that everything flushed here is safe, and the publisher then discards
 * it.
 */
#define _GNU_SOURCE
#include "commits.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "../base/real.h"
#include "../base/server.h"
#include "../base/trace.h"

#define NOTHING_ASKED (-1)
#define ADMIN_SHUTDOWN "57P01"

static bool held;
/* Whether the current statement always commits synchronously. */
static bool is_forced;
/* The session's own synchronous_commit, while it commits under another one. */
static int asked = NOTHING_ASKED;
static utility_hook next_utility;

static void mask(int how)
{
    int saved = errno;
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigprocmask(how, &signals, NULL);
    errno = saved;
}

static void commit_with(int level)
{
    *server.synchronous_commit = level;
    server.assign_synchronous_commit(level, NULL);
}

static bool drops_files(void)
{
    void *files; /* freed with the transaction's memory */
    return server.smgrGetPendingDeletes(true, &files) > 0;
}

/*
 * Vacuum chooses "local" for itself so that it can continue without a quorum. No client waits for its commit.
 */
static bool needs_quorum(int level)
{
    if (level == COMMIT_LOCAL_FLUSH) return *server.MyBackendType != server_major->autovacuum_worker;
    return level == COMMIT_OFF && (is_forced || *server.MyLogicalRepWorker != NULL || drops_files());
}

/*
 * A signal that is pending in PostgreSQL, because interrupts were already held, is raised again when signals
 * are unblocked.
 */
static void defer(volatile int *pending, int signal)
{
    if (!*pending) return;
    *pending = 0;
    raise(signal);
}

static void hold_signals(void)
{
    if (held) return;
    held = true;
    mask(SIG_BLOCK);
    if (*server.InterruptPending) server.ProcessInterrupts();
    defer(server.QueryCancelPending, SIGINT);
    defer(server.ProcDiePending, SIGTERM);
}

static void begin_commit(void)
{
    hold_signals();
    int level = *server.synchronous_commit;
    if (!needs_quorum(level)) return;
    /*
     * A subscription worker keeps the raised level: it finishes prepared transactions without a statement,
     * where no hook could raise it.
     */
    if (!*server.MyLogicalRepWorker) asked = level;
    commit_with(COMMIT_REMOTE_FLUSH);
}

/*
 * An error would tell the client that its transaction has failed. So a cancel or timeout that arrived during
 * the commit is dropped, and a terminated session ends without a reply, as it does when PostgreSQL's own wait
 * is interrupted.
 */
static void prevent_late_error(void)
{
    *server.QueryCancelPending = 0;
    *server.TransactionTimeoutPending = 0;
    if (!*server.ProcDiePending) return;
    raise_error(LEVEL_WARNING, ADMIN_SHUTDOWN,
                "terminating connection due to administrator command, after its transaction was completed",
                NULL);
    *server.whereToSendOutput = DEST_NONE;
}

/* PostgreSQL holds interrupts here, so the unblocked signals only set their flags. */
static void end_commit(bool has_failed)
{
    /*
     * A procedure or VACUUM commits within its statement, which can still be cancelled. So can the work of a
     * process without a client.
     */
    bool ends_statement = *server.ActivePortal == NULL;
    bool has_changed = is_forced || server.GetTopTransactionIdIfAny() != 0;
    if (ends_statement || has_failed) is_forced = false;
    if (!held) return;
    if (asked != NOTHING_ASKED) commit_with(asked);
    asked = NOTHING_ASKED;
    held = false;
    mask(SIG_UNBLOCK);
    if (!has_failed && has_changed && ends_statement && *server.whereToSendOutput != DEST_NONE)
        prevent_late_error();
}

/*
 * Waits for the quorum where a subscription worker would confirm WAL that none of its commits has waited for.
 * That is the end of a prepared transaction, which it logs without a statement, and the last commit of the
 * previous worker, which may have been terminated while waiting.
 */
static void secure_subscription(void)
{
    static bool has_begun;
    if (!has_begun) {
        static const char nothing;
        server.XLogBeginInsert();
        server.XLogRegisterData(&nothing, sizeof nothing);
        server.XLogInsert(RM_XLOG, XLOG_NOOP);
        has_begun = true;
    }
    if (*server.XactLastRecEnd == 0 || server.GetTopTransactionIdIfAny() != 0) return;
    server.XLogFlush(*server.XactLastRecEnd);
    ++*server.InterruptHoldoffCount;
    server.SyncRepWaitForLSN(*server.XactLastRecEnd, false);
    --*server.InterruptHoldoffCount;
}

static void on_transaction(int event, void *arg)
{
    (void) arg;
    if (event == XACT_PRE_COMMIT) trace_commit_begins();
    if (event == XACT_PRE_PREPARE) is_forced = true;
    if (event == XACT_PRE_COMMIT || event == XACT_PRE_PREPARE) begin_commit();
    else if (event == XACT_COMMIT || event == XACT_PREPARE || event == XACT_ABORT)
        end_commit(event == XACT_ABORT);
    /* Without an id there is no commit record, although a query that prunes pages sets that variable too. */
    if (event == XACT_COMMIT)
        trace_commit_ends(server.GetTopTransactionIdIfAny() != 0 ? *server.XactLastCommitEnd : 0);
    if (event == XACT_PRE_COMMIT && *server.MyLogicalRepWorker) secure_subscription();
}

/* Both statements finish another transaction and wait for it. Their own commit follows immediately. */
static bool ends_prepared(const char *tag)
{
    return strcmp(tag, "COMMIT PREPARED") == 0 || strcmp(tag, "ROLLBACK PREPARED") == 0;
}

/* The statements that call ForceSyncCommit(), whose flag PostgreSQL does not export. */
static bool forces_flush(const char *tag)
{
    static const char *const tags[] = {"CREATE DATABASE", "ALTER DATABASE", "DROP DATABASE",
                                       "CREATE TABLESPACE", "DROP TABLESPACE"};
    for (size_t i = 0; i < sizeof tags / sizeof *tags; i++)
        if (strcmp(tag, tags[i]) == 0) return true;
    return false;
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    const char *tag = server.GetCommandTagName(server.CreateCommandTag(statement));
    /*
     * In a subtransaction the statement is refused and the transaction continues, so nothing would unblock
     * cancels again.
     */
    bool commits_now = ends_prepared(tag) && !server.IsSubTransaction();
    if (commits_now || forces_flush(tag)) is_forced = true;
    if (commits_now) begin_commit();
    next_utility(statement, query, read_only, context, params, env, dest, completion);
}

static bool waits_for_quorum(void)
{
    uint32_t event = **server.my_wait_event_info;
    return event >> 24 == WAIT_CLASS_IPC && strcmp(server.pgstat_get_wait_event(event), "SyncRep") == 0;
}

/*
 * PostgreSQL waits with epoll_wait. A session that waits with interrupts enabled has not committed yet, and
 * checks for them afterwards. It may be waiting for the lock that NOTIFY takes at commit, or for another
 * server's commit. A cancel is safe there.
 */
int commits_epoll_wait(int epoll, struct epoll_event *events, int max, int timeout)
{
    bool is_commit = server_joined && waits_for_quorum(),
         is_cancellable = held && *server.InterruptHoldoffCount == 0;
    if (is_commit) hold_signals(); /* matters only to a subscription worker ending a prepared transaction */
    if (is_cancellable) mask(SIG_UNBLOCK);
    int n = real.epoll_wait(epoll, events, max, timeout);
    if (is_cancellable) mask(SIG_BLOCK);
    /*
     * The postmaster's pipe has closed. PostgreSQL would end the wait and make the commit visible to the
     * remaining sessions.
     */
    if (is_commit && n > 0 && (events[0].events & EPOLLHUP)) quick_exit(1);
    return n;
}

void commits_join(void)
{
    next_utility = hook_utility(utility);
    server.RegisterXactCallback(on_transaction, NULL);
}
