/*
 * The functions and variables of the running PostgreSQL that the library uses. The server exports them all
 * for extensions, with names and types that are stable within a major version. layouts.h has the structs.
 */
#ifndef OPENAURORA_PAGEIN_SERVER_H
#define OPENAURORA_PAGEIN_SERVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "layouts.h"

#pragma GCC visibility push(hidden)

typedef void (*utility_hook)(void *statement, const char *query, bool read_only, int context, void *params,
                             void *env, void *dest, void *completion);
typedef void (*executor_hook)(void *query, int flags);
typedef bool (*permission_hook)(void *range_table, struct list *relations, bool reports);
typedef void (*authentication_hook)(void *port, int status);
typedef void (*log_hook)(struct report *report);
typedef void (*access_hook)(int access, unsigned class_id, unsigned object_id, int sub_id, void *arg);

struct server {
    volatile int *QueryCancelPending, *ProcDiePending, *TransactionTimeoutPending, *InterruptPending,
        *ParallelApplyMessagePending;
    volatile uint32_t *InterruptHoldoffCount, *QueryCancelHoldoffCount;
    struct memory_context **TopMemoryContext;
    const volatile struct wal_usage *pgWalUsage;
    int *synchronous_commit, *MyBackendType, *whereToSendOutput, *wal_keep_size_mb;
    const uint32_t *MyDatabaseId, *MyDatabaseTableSpace;
    void **MyLogicalRepWorker, **ActivePortal;
    const struct sender **MyWalSnd;
    struct builtin *fmgr_builtins;
    const int *fmgr_nbuiltins;
    struct resource_manager *RmgrTable;
    struct slot **MyReplicationSlot;
    const uint64_t *XactLastRecEnd, *XactLastCommitEnd;
    uint32_t **my_wait_event_info;
    bool *am_walsender, *am_db_walsender, *IsUnderPostmaster;
    char **HbaFileName, **IdentFileName;
    int *TransactionTimeout;
    char **BufferBlocks;
    const struct buffer_descriptor **BufferDescriptors;
    const int *NBuffers;
    bool **wal_consistency_checking;
    authentication_hook *ClientAuthentication_hook;
    struct port **MyProcPort;
    const int64_t *PgReloadTime;
    void **CurrentResourceOwner;
    char **application_name;
    utility_hook *ProcessUtility_hook;
    access_hook *object_access_hook;
    utility_hook standard_ProcessUtility;
    executor_hook *ExecutorStart_hook, standard_ExecutorStart;
    bool *XactReadOnly, *fullPageWrites;
    const int *CheckPointTimeout, *wal_segment_size;
    void (*UpdateFullPageWrites)(void);
    void (*RequestCheckpoint)(int flags);
    uint64_t (*GetRedoRecPtr)(void);
    bool (*InvalidateObsoleteReplicationSlots)(uint32_t cause, uint64_t oldest_segment, uint32_t database,
                                               uint32_t horizon);
    bool *ClientAuthInProgress;
    log_hook *emit_log_hook;
    const char **debug_query_string;
    int64_t (*GetCurrentStatementStartTimestamp)(void);
    permission_hook *ExecutorCheckPerms_hook;
    uint32_t (*get_subscription_oid)(const char *name, bool may_be_missing);
    char *(*get_rel_name)(uint32_t oid);
    bool (*ActiveSnapshotSet)(void);
    void *(*GetActiveSnapshot)(void);
    void (*ScanKeyInit)(void *key, int16_t column, uint16_t strategy, uint32_t function, uint64_t value);
    int (*SPI_fnumber)(void *columns, const char *name);
    uint64_t (*SPI_getbinval)(void *tuple, void *columns, int number, bool *is_null);
    void *(*pg_detoast_datum)(void *value);
    void (*ReserveExternalFD)(void);
    void (*ProcessInterrupts)(void);
    void (*ProcessParallelApplyMessages)(void);
    const char *(*GetConfigOption)(const char *name, bool may_be_missing, bool is_restricted);
    uint32_t (*WaitEventExtensionNew)(const char *name);
    void (*RegisterXactCallback)(void (*callback)(int event, void *arg), void *arg);
    void (*assign_synchronous_commit)(int level, void *extra);
    int (*CreateCommandTag)(void *statement);
    const char *(*GetCommandTagName)(int tag);
    void *(*copyObjectImpl)(const void *node);
    struct list *(*lappend)(struct list *list, void *element);
    void *(*makeDefElem)(const char *name, void *value, int location);
    void *(*palloc)(size_t size);
    void (*pfree)(void *memory);
    uint64_t (*hex_decode)(const char *digits, size_t count, char *bytes);
    void *(*makeString)(const char *text);
    uint64_t (*GetFlushRecPtr)(uint32_t *timeline);
    uint64_t (*GetXLogInsertRecPtr)(void);
    void (*XLogSetAsyncXactLSN)(uint64_t lsn);
    /* Before PostgreSQL 19 it has no parameters, and ignores the arguments. */
    uint32_t (*GetOldestActiveTransactionId)(bool only_committing, bool of_all_databases);
    bool (*RecoveryInProgress)(void);
    int (*smgrGetPendingDeletes)(bool at_commit, void **files);
    char *(*find_option)(const char *name, bool makes_placeholder, bool skips_errors, int level);
    bool (*IsSubTransaction)(void);
    bool (*InSecurityRestrictedOperation)(void);
    bool (*PostmasterIsAliveInternal)(void);
    uint32_t (*GetTopTransactionIdIfAny)(void);
    void (*XLogBeginInsert)(void);
    void (*XLogRegisterData)(const void *data, uint32_t size);
    void (*XLogRegisterBuffer)(uint8_t block_id, int buffer, uint8_t flags);
    void (*XLogRegisterBufData)(uint8_t block_id, const void *data, uint32_t size);
    void (*XLogSetRecordFlags)(uint8_t flags);
    uint64_t (*XLogInsert)(uint8_t manager, uint8_t info);
    void (*XLogFlush)(uint64_t lsn);
    void (*SyncRepWaitForLSN)(uint64_t lsn, bool commit);
    const char *(*pgstat_get_wait_event)(uint32_t info);
    void (*SetConfigOption)(const char *name, const char *value, int context, int source);
    void *(*GetPortalByName)(const char *name);
    char *(*get_rolespec_name)(const void *role);
    void *(*ResourceOwnerCreate)(void *parent, const char *name);
    void (*ResourceOwnerDelete)(void *owner);
    void *(*pg_hmac_create)(int hash);
    int (*pg_hmac_init)(void *hmac, const uint8_t *key, size_t size);
    int (*pg_hmac_update)(void *hmac, const uint8_t *bytes, size_t size);
    int (*pg_hmac_final)(void *hmac, uint8_t *digest, size_t size);
    void (*pg_hmac_free)(void *hmac);
    bool (*pg_strong_random)(void *bytes, size_t size);
    char *(*nodeToString)(const void *node);
    void *(*table_open)(uint32_t oid, int lock);
    void (*table_close)(void *table, int lock);
    void *(*systable_beginscan)(void *table, uint32_t index, bool uses_index, void *snapshot, int key_count,
                                void *keys);
    void *(*systable_getnext)(void *scan);
    void (*systable_endscan)(void *scan);
    bool (*ConditionalLockRelationOid)(uint32_t oid, int lock);
    bool (*superuser)(void);
    char *(*GetDatabasePath)(uint32_t database, uint32_t tablespace);
    void (*on_shmem_exit)(void (*callback)(int code, uintptr_t arg), uintptr_t arg);
    void (*MarkBufferDirty)(int buffer);
    bool (*ReadRecentBuffer)(struct locator relation, int fork, uint32_t block, int buffer);
    int (*ReadBufferWithoutRelcache)(struct locator relation, int fork, uint32_t block, int mode,
                                     void *strategy, bool is_permanent);
    void (*LockBuffer)(int buffer, int mode);
    uint64_t (*log_newpage_buffer)(int buffer, bool is_standard);
    void (*FlushOneBuffer)(int buffer);
    void (*UnlockReleaseBuffer)(int buffer);
    uint64_t (*EmitProcSignalBarrier)(int type);
    void (*WaitForProcSignalBarrier)(uint64_t generation);
    void *(*index_form_tuple)(void *columns, const uint64_t *values, const bool *nulls);
    void *(*_bt_mkscankey)(void *index, void *tuple);
    /* Before PostgreSQL 19 it ignores the last argument, and returns a stack. Since then _bt_freestack is
     * NULL. */
    void *(*_bt_search)(void *index, void *table, void *key, int *buffer, int lock, bool returns_stack);
    void (*_bt_freestack)(void *stack);
    void (*_bt_relbuf)(void *index, int buffer);
    bool (*errstart)(int level, const char *domain);
    int (*errcode)(int sqlstate);
    int (*errmsg_internal)(const char *format, ...);
    int (*errhint)(const char *format, ...);
    void (*errfinish)(const char *file, int line, const char *function);
};

/* Set in a postmaster and its children once it listens. Unset before that, and in other programs. */
extern struct server server;
extern bool server_joined;
/* Set by server_find_symbols(). */
extern const struct major *server_major;

/* Fills `server`. Returns the name of a symbol that this PostgreSQL does not export, or NULL. */
const char *server_find_symbols(void);

/* Whether this is the startup process, which replays WAL. */
bool server_replays(void);

/*
 * Whether this is the postmaster or its startup process. They scan all databases for leftovers of a crash,
 * which an unused directory cannot have.
 */
bool server_starts(void);

/* Whether this process's postmaster has been killed. No signal reports that, so our waits must check. */
bool server_is_orphan(void);

/* Whether this process is in the file operation that has this wait event. */
bool server_waits_for(const char *event);

/* Returns the statement inside a planned utility statement (PlannedStmt). */
void *statement_of(void *planned);
/* Whether a planned statement has this command tag. */
bool statement_is(void *planned, const char *tag);
/* Installs a ProcessUtility hook, and returns the previous one, which it must call. */
utility_hook hook_utility(utility_hook hook);

/*
 * Like ereport(); `hint` may be NULL. At LEVEL_ERROR and above it returns only if the server is not joined.
 */
void raise_error(int level, const char *sqlstate, const char *message, const char *hint);

/* Writes one line to the server log. */
__attribute__((format(printf, 1, 2))) void complain(const char *format, ...);

#pragma GCC visibility pop
#endif
