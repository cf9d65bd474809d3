#define _GNU_SOURCE
#include "server.h"

#include <dlfcn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "real.h"

struct server server;
bool server_joined;
const struct major *server_major;

static const char *missing;

static void *symbol(const char *name)
{
    void *found = dlsym(RTLD_DEFAULT, name);
    if (!found) missing = name;
    return found;
}

const char *server_find_symbols(void)
{
#define FIND(name) *(void **) &server.name = symbol(#name)
    FIND(QueryCancelPending), FIND(InterruptPending), FIND(InterruptHoldoffCount), FIND(am_walsender),
        FIND(application_name);
    FIND(ProcessUtility_hook), FIND(object_access_hook), FIND(standard_ProcessUtility),
        FIND(ProcessInterrupts);
    FIND(ReadRecentBuffer), FIND(FlushOneBuffer), FIND(UnlockReleaseBuffer);
    FIND(log_newpage_buffer), FIND(ReadBufferWithoutRelcache), FIND(EmitProcSignalBarrier),
        FIND(WaitForProcSignalBarrier);
    FIND(pgWalUsage), FIND(synchronous_commit), FIND(assign_synchronous_commit), FIND(MyBackendType),
        FIND(MyLogicalRepWorker);
    FIND(RegisterXactCallback), FIND(CreateCommandTag), FIND(GetCommandTagName), FIND(GetFlushRecPtr),
        FIND(SetConfigOption);
    FIND(IsSubTransaction), FIND(GetTopTransactionIdIfAny), FIND(XactLastRecEnd), FIND(XactLastCommitEnd),
        FIND(SyncRepWaitForLSN);
    FIND(XLogBeginInsert), FIND(XLogRegisterData), FIND(XLogInsert), FIND(XLogFlush),
        FIND(my_wait_event_info), FIND(pgstat_get_wait_event);
    FIND(MyReplicationSlot), FIND(XLogSetRecordFlags), FIND(palloc), FIND(hex_decode),
        FIND(PostmasterIsAliveInternal);
    FIND(ParallelApplyMessagePending), FIND(TopMemoryContext), FIND(QueryCancelHoldoffCount),
        FIND(WaitEventExtensionNew);
    FIND(InSecurityRestrictedOperation), FIND(GetXLogInsertRecPtr), FIND(fmgr_builtins), FIND(fmgr_nbuiltins),
        FIND(find_option), FIND(MyWalSnd);
    FIND(ProcDiePending), FIND(TransactionTimeoutPending), FIND(whereToSendOutput), FIND(ActivePortal),
        FIND(smgrGetPendingDeletes);
    FIND(GetPortalByName), FIND(TransactionTimeout), FIND(am_db_walsender), FIND(ClientAuthentication_hook),
        FIND(get_rolespec_name), FIND(nodeToString);
    FIND(ReserveExternalFD), FIND(MyDatabaseId), FIND(MyDatabaseTableSpace), FIND(MyProcPort),
        FIND(PgReloadTime), FIND(pg_strong_random);
    FIND(IsUnderPostmaster), FIND(HbaFileName), FIND(IdentFileName);
    FIND(CurrentResourceOwner), FIND(ResourceOwnerCreate), FIND(ResourceOwnerDelete);
    FIND(pg_hmac_create), FIND(pg_hmac_init), FIND(pg_hmac_update), FIND(pg_hmac_final), FIND(pg_hmac_free);
    FIND(table_open), FIND(table_close), FIND(systable_beginscan), FIND(systable_getnext),
        FIND(systable_endscan);
    FIND(wal_keep_size_mb), FIND(GetConfigOption), FIND(RmgrTable);
    FIND(copyObjectImpl), FIND(lappend), FIND(makeDefElem), FIND(makeString);
    FIND(BufferBlocks), FIND(wal_consistency_checking), FIND(pfree), FIND(MarkBufferDirty);
    FIND(XLogRegisterBuffer), FIND(XLogRegisterBufData), FIND(index_form_tuple);
    FIND(_bt_mkscankey), FIND(_bt_search), FIND(_bt_relbuf);
    FIND(ConditionalLockRelationOid), FIND(superuser);
    FIND(BufferDescriptors), FIND(NBuffers), FIND(GetDatabasePath), FIND(on_shmem_exit);
    FIND(ExecutorStart_hook), FIND(standard_ExecutorStart), FIND(XactReadOnly);
    FIND(ExecutorCheckPerms_hook), FIND(get_subscription_oid), FIND(get_rel_name), FIND(ActiveSnapshotSet);
    FIND(GetActiveSnapshot), FIND(ScanKeyInit), FIND(SPI_fnumber), FIND(SPI_getbinval),
        FIND(pg_detoast_datum);
    FIND(XLogSetAsyncXactLSN), FIND(GetOldestActiveTransactionId), FIND(RecoveryInProgress);
    FIND(fullPageWrites), FIND(UpdateFullPageWrites), FIND(RequestCheckpoint), FIND(CheckPointTimeout);
    FIND(GetRedoRecPtr), FIND(wal_segment_size), FIND(InvalidateObsoleteReplicationSlots);
    FIND(ClientAuthInProgress), FIND(emit_log_hook), FIND(GetCurrentStatementStartTimestamp),
        FIND(debug_query_string);
    FIND(errstart), FIND(errcode), FIND(errmsg_internal), FIND(errhint), FIND(errfinish);
#undef FIND
    if (missing) return missing;
    int version = atoi(server.GetConfigOption("server_version_num", false, false)) / 10000;
    for (size_t i = 0; i < sizeof majors / sizeof *majors; i++)
        if (majors[i].version == version) server_major = &majors[i];
    if (!server_major) return "the interface of a major version that this release knows";
    *(void **) &server.ProcessParallelApplyMessages = symbol(server_major->apply_messages);
    *(void **) &server.LockBuffer = symbol(server_major->lock_buffer);
    if (version < 19) *(void **) &server._bt_freestack = symbol("_bt_freestack");
    return missing;
}

bool server_replays(void) { return server_joined && *server.MyBackendType == server_major->startup; }

bool server_starts(void) { return !server_joined || *server.MyBackendType == B_INVALID || server_replays(); }

bool server_is_orphan(void)
{
    return server_joined && *server.MyBackendType != B_INVALID && !server.PostmasterIsAliveInternal();
}

bool server_waits_for(const char *event)
{
    uint32_t info = server_joined ? **server.my_wait_event_info : 0;
    return info >> 24 == WAIT_CLASS_IO && strcmp(server.pgstat_get_wait_event(info), event) == 0;
}

void *statement_of(void *planned) { return *(void **) ((char *) planned + server_major->utility_at); }

bool statement_is(void *planned, const char *tag)
{
    return strcmp(server.GetCommandTagName(server.CreateCommandTag(planned)), tag) == 0;
}

utility_hook hook_utility(utility_hook hook)
{
    utility_hook next =
        *server.ProcessUtility_hook ? *server.ProcessUtility_hook : server.standard_ProcessUtility;
    *server.ProcessUtility_hook = hook;
    return next;
}

void raise_error(int level, const char *sqlstate, const char *message, const char *hint)
{
    if (!server_joined) return;
    int code = 0;
    for (int i = 4; i >= 0; i--) code = (code << 6) + ((sqlstate[i] - '0') & 0x3F);
    if (server.errstart(level, NULL)) {
        server.errcode(code);
        server.errmsg_internal("%s", message);
        if (hint) server.errhint("%s", hint);
    }
    server.errfinish(__FILE__, __LINE__, __func__);
}

void complain(const char *format, ...)
{
    char line[1024] = "openaurora pagein: ";
    size_t n = strlen(line);
    va_list args;
    va_start(args, format);
    vsnprintf(line + n, sizeof line - n - 1, format, args);
    va_end(args);
    n = strlen(line);
    line[n++] = '\n';
    if (real.write(2, line, n) < 0) return; /* nowhere left to report it */
}
