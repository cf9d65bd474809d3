/*
 * The constants and struct layouts that are copied from PostgreSQL's headers. The library is compiled
 * without those headers, which a user's machine may not have. PostgreSQL keeps its ABI stable within a major
 * version, so one copy serves all minor releases. Most structs stop after the last member that is used.
 *
 * Put every such copy here: test/compute/pagein-layouts.test.ts checks each definition in this file against
 * the real headers, and fails for one that it does not know.
 */
#ifndef OPENAURORA_PAGEIN_LAYOUTS_H
#define OPENAURORA_PAGEIN_LAYOUTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// ---- what differs between major versions ----

struct major {
    int version;
    /* BackendType, miscadmin.h */
    int autovacuum_worker, checkpointer, startup;
    /* The offset of utilityStmt in PlannedStmt, plannodes.h */
    size_t utility_at;
    /* The offsets of aminsert in IndexAmRoutine, amapi.h, and of relpersistence in FormData_pg_class */
    size_t insert_at, persistence_at;
    /* The size of IndexAmRoutine where a handler returns a constant one; 0 where it allocates one. */
    size_t constant_routine_size;
    /* The offset of `variable` in the record of an integer or Boolean setting, guc_tables.h */
    size_t variable_at;
    /* bufmgr.h: the locks that writing a buffer to its file, and changing it, need */
    int buffer_flush, buffer_exclusive;
    /* A function of logicalworker.h, whose memory context has the same name; that which locks a buffer */
    const char *apply_messages, *lock_buffer;
};

static const struct major majors[] = {
    {17, 3, 10, 11, 120, 48, 114, 0, 144, 1, 2, "HandleParallelApplyMessages", "LockBuffer"},
    {18, 4, 11, 13, 144, 56, 118, 0, 144, 1, 2, "ProcessParallelApplyMessages", "LockBuffer"},
    {19, 4, 11, 13, 160, 56, 118, 248, 152, 2, 3, "ProcessParallelApplyMessages", "LockBufferInternal"},
};

// ---- constants ----

/* XactEvent, xact.h */
enum { XACT_COMMIT = 0, XACT_ABORT = 2, XACT_PREPARE = 4, XACT_PRE_COMMIT = 5, XACT_PRE_PREPARE = 7 };
/* SyncCommitLevel, xact.h */
enum { COMMIT_OFF = 0, COMMIT_LOCAL_FLUSH = 1, COMMIT_REMOTE_FLUSH = 3 };
/* ObjectAccessType, objectaccess.h */
enum { ACCESS_DROP = 1, ACCESS_FUNCTION_EXECUTE = 4 };
/* bufmgr.h; ProcSignalBarrierType, procsignal.h */
enum { READ_NORMAL = 0, BARRIER_CLOSE_FILES = 0 };
/* BackendType, miscadmin.h */
enum { B_INVALID = 0 };
/* GucContext and GucSource, guc.h */
enum { CONTEXT_POSTMASTER = 1, CONTEXT_USER = 6, SOURCE_DYNAMIC_DEFAULT = 1, SOURCE_SESSION = 13 };
/* rmgrlist.h, pg_control.h, xlog.h */
enum { RM_XLOG = 0, RM_LOGICALMSG = 21, XLOG_NOOP = 0x20, XLOG_MARK_UNIMPORTANT = 0x02 };
/* rmgrlist.h, xlogrecord.h, tablespace.h: the last is the offset of ts_path in xl_tblspc_create_rec */
enum { RM_TABLESPACE = 5, RM_INFO_MASK = 0xF0, TABLESPACE_CREATE = 0x00, TABLESPACE_PATH_AT = 4 };
/* rmgrlist.h, xloginsert.h */
enum { RM_GENERIC = 20, REGBUF_FORCE_IMAGE = 0x01, REGBUF_STANDARD = 0x08 };
/* xlogrecord.h, nbtxlog.h: a record that inserts into a leaf, without its tuple; a replication origin in it
 */
enum { BTREE_INSERT_SIZE = 48, RECORD_ORIGIN_SIZE = 3 };
/* pg_class.h */
enum { PERMANENT_RELATION = 'p' };
/* wait_classes.h: the highest byte of a wait event */
enum { WAIT_CLASS_IPC = 0x08, WAIT_CLASS_IO = 0x0A };
/* elog.h */
enum { LEVEL_WARNING = 19, LEVEL_ERROR = 21, LEVEL_FATAL = 22 };
/* CommandDest, dest.h */
enum { DEST_NONE = 0 };
/* WalSndState, walsender_private.h */
enum { SENDER_BACKUP = 1, SENDER_CATCHUP = 2, SENDER_STREAMING = 3, SENDER_STOPPING = 4 };
/* xlog.h; ReplicationSlotInvalidationCause, slot.h */
enum { CHECKPOINT_IMMEDIATE = 0x04, CHECKPOINT_FORCE = 0x08, CHECKPOINT_WAIT = 0x20, SLOT_WAL_REMOVED = 1 };

/* pg_config.h and pg_config_manual.h: BLCKSZ, RELSEG_SIZE, XLOG_BLCKSZ, NAMEDATALEN */
#define BLOCK_SIZE 8192
#define SEGMENT_BLOCKS 131072
#define WAL_PAGE_SIZE 8192
#define NAME_DATA_SIZE 64
/* Sizes of the WAL page headers, xlog_internal.h */
#define SHORT_HEADER_SIZE 24
#define LONG_HEADER_SIZE 40
/* Offset of ControlFileData.state, and DB_IN_PRODUCTION, pg_control.h */
#define CONTROL_STATE_AT 16
#define IN_PRODUCTION 6
/* OIDs of a catalog, a function and two tablespaces */
#define PG_DATABASE 1262
#define PG_BACKUP_START 2172
#define DEFAULT_TABLESPACE 1663u
#define GLOBAL_TABLESPACE 1664u
/* OIDs of pg_class, of its index, of oideq() and of the first role; BTEqualStrategyNumber; ACL_SELECT */
enum { PG_CLASS = 1259, PG_CLASS_BY_OID = 2662, OID_EQUAL = 184, BOOTSTRAP_SUPERUSER = 10 };
enum { STRATEGY_EQUAL = 3, PRIVILEGE_SELECT = 2 };
/* transam.h */
#define FIRST_USER_OID 16384u
/* relpath.h; the bits of a buffer's state, buf_internals.h */
#define MAIN_FORK 0
#define VM_FORK 2
#define INIT_FORK 3
#define BUFFER_PINS 0x3ffffu
#define BUFFER_LOCKED 0x400000u
#define BUFFER_DIRTY 0x800000u
#define BUFFER_VALID 0x1000000u
#define BUFFER_HAS_TAG 0x2000000u
#define BUFFER_PERMANENT 0x80000000u
/* lockdefs.h */
#define ACCESS_SHARE_LOCK 1
#define EXCLUSIVE_LOCK 7
/* The connection limit of a database whose DROP was interrupted, pg_database.h */
#define INVALID_DATABASE -2
/* PG_SHA256, cryptohash.h */
enum { PROOF_HASH = 3 };
/* Request codes of startup packets, pqcomm.h */
enum { CANCEL_REQUEST = 80877102, SSL_REQUEST = 80877103, GSS_REQUEST = 80877104 };

// ---- pages: offsets of fields, and their flags ----

/* PageHeaderData, and ItemIdData: offset in 15 bits, 2 of flags, length in 15 */
#define PD_LSN_HIGH 0
#define PD_LSN_LOW 4
#define PD_FLAGS 10
#define PD_LOWER 12
#define PD_UPPER 14
#define PD_SPECIAL 16
#define PD_PRUNE_XID 20
#define ITEMS_AT 24
#define PD_PAGE_FULL 0x0002u
#define LP_NORMAL 1u
#define LP_DEAD 3u

/* HeapTupleHeaderData */
#define T_XMIN 0
#define T_XMAX 4
#define T_CID 8
#define T_CTID_OFFSET 16
#define T_INFOMASK 20
#define T_HOFF 22
#define TUPLE_HEADER 23
#define HEAP_COMBOCID 0x0020u
#define HEAP_XMAX_LOCK_ONLY 0x0080u
#define XMIN_ENDED 0x0300u /* committed, aborted or frozen */
#define XMAX_ENDED 0x0c00u
#define HEAP_XMAX_IS_MULTI 0x1000u
#define SPECULATIVE 0xfffeu
#define FIRST_NORMAL_XID 3u

/* BTPageOpaqueData. Other special spaces of this size end with a number above MAX_BT_CYCLE_ID. */
#define BTREE_SPECIAL 16
#define BTPO_FLAGS (BLOCK_SIZE - 4)
#define BTPO_CYCLEID (BLOCK_SIZE - 2)
#define BTP_LEAF 0x01u
#define BTP_DELETED 0x04u
#define BTP_SPLIT_END 0x20u
#define MAX_BT_CYCLE_ID 0xFF7Fu

/* IndexTupleData. In a B-tree's posting list, its TID has the list's position and length. */
#define INDEX_TID_BLOCK_LOW 2
#define INDEX_TID_OFFSET 4
#define INDEX_INFO 6
#define INDEX_SIZE_MASK 0x1FFFu
#define INDEX_ALT_TID 0x2000u
#define BT_IS_POSTING 0x2000u
#define BT_OFFSET_MASK 0x0FFFu
#define TID_SIZE 6

// ---- statements ----

/* DefElem, parsenodes.h */
struct option {
    int tag;
    char *space, *name;
};

/* List, pg_list.h, of options */
struct list {
    int tag, length, capacity;
    struct option **elements;
};

/* CreatedbStmt, parsenodes.h */
struct create_database {
    int tag;
    char *name;
    struct list *options;
};

/* NotifyStmt, parsenodes.h */
struct notify {
    int tag;
    char *channel, *payload;
};

/* AlterRoleStmt, parsenodes.h */
struct alter_role {
    int tag;
    void *role;
    struct list *options;
};

/* DefElem with a Boolean (value.h) */
struct flag {
    struct option option;
    struct {
        int tag;
        bool is_on;
    } *value;
};

/* ListenStmt, UnlistenStmt and DeclareCursorStmt (parsenodes.h) all begin like this. */
struct naming {
    int tag;
    const char *name;
};

// ---- other structs ----

/* WalUsage, instrument.h: the WAL that this process has written. */
struct wal_usage {
    int64_t records, images;
    uint64_t bytes;
};

/* ReplicationSlot, slot.h, up to the beginning of its persistent data */
struct slot {
    uint64_t in_memory[3];
    char name[NAME_DATA_SIZE];
    uint32_t database; /* 0 in a physical slot */
};

/* The beginning of WalSnd, walsender_private.h */
struct sender {
    int pid, state;
    uint64_t sent;
};

/* config_int and config_bool, guc_tables.h, from major.variable_at on */
struct setting {
    void *variable;
    union {
        int integer;
        bool boolean;
    } boot;
};

/* The beginning of ErrorData, elog.h */
struct report {
    int level;
};

/* MemoryContextCallback, palloc.h */
struct reset_callback {
    void (*call)(void *arg);
    void *arg;
    struct reset_callback *next;
};

/* MemoryContextData, memnodes.h */
struct memory_context {
    int tag;
    bool is_reset, allowed_in_critical_section;
    size_t allocated;
    const void *methods;
    struct memory_context *parent, *first_child, *previous, *next;
    const char *name, *identifier;
    struct reset_callback *callbacks;
};

/* RelationData, rel.h */
struct relation {
    uint64_t generic[7];
    const char *class_row;
    void *columns;
};

/* RTEPermissionInfo, parsenodes.h */
struct permission {
    int tag;
    uint32_t relation;
};

/* ScanKeyData, skey.h, whole */
struct scan_key {
    uint64_t generic[8], value;
};

/* Acl, acl.h: an ArrayType with one dimension and no nulls, and its first AclItem */
struct access_list {
    int size, dimensions, data_at;
    uint32_t type;
    int count, first;
    uint32_t grantee, grantor;
    uint64_t privileges;
};

/* SockAddr, pqcomm.h */
struct socket_address {
    uint64_t bytes[16];
    uint32_t size;
};

/* Port, libpq-be.h */
struct port {
    int socket;
    bool noblock;
    uint32_t protocol;
    struct socket_address local, remote;
    char *remote_host, *remote_hostname;
    int lookup_state, lookup_error;
    char *remote_port;
};

/* HeapTupleData, htup.h */
struct tuple {
    uint32_t size;
    uint16_t tid[3];
    uint32_t table;
    const uint8_t *header;
};

/* FormData_pg_database, pg_database.h */
struct database {
    uint32_t oid;
    char name[NAME_DATA_SIZE];
    uint32_t owner, encoding;
    char locale_provider;
    bool is_template, allows_connections, has_login_trigger;
    int32_t connection_limit;
};

/* xl_logical_message, replication/message.h; prefix and content follow. */
struct message {
    uint32_t database;
    uint8_t transactional, padding[3];
    uint64_t prefix_size, content_size;
};

/* DecodedXLogRecord and XLogReaderState, xlogreader.h */
struct decoded_record {
    uint64_t generic[7];
    uint8_t info, manager, padding[14];
    char *main_data;
};

struct wal_reader {
    uint64_t generic[6], end, padding[6];
    struct decoded_record *record;
};

/* RelFileLocator, relfilelocator.h */
struct locator {
    uint32_t tablespace, database, relation;
};

/* BufferTag and BufferDescPadded, buf_internals.h */
struct buffer_tag {
    uint32_t tablespace, database, relation;
    int fork;
    uint32_t block;
};

struct buffer_descriptor {
    struct buffer_tag tag;
    int id;
    uint32_t state; /* the lower half, since PostgreSQL 19 */
    uint8_t padding[36];
};

/* RmgrData, xlog_internal.h */
struct resource_manager {
    const char *name;
    void (*redo)(struct wal_reader *reader);
    void *generic[6];
};

/* FunctionCallInfoBaseData, fmgr.h */
struct call {
    void *lookup, *context, *result_info;
    uint32_t collation;
    bool is_null;
    int16_t count;
    struct {
        uint64_t value;
        bool is_null;
    } arguments[];
};

typedef uint64_t (*sql_function)(struct call *call);

/* FmgrBuiltin, fmgrtab.h */
struct builtin {
    uint32_t oid;
    int16_t count;
    bool is_strict, returns_set;
    const char *name;
    sql_function function;
};

/* Asynchronous I/O, from PostgreSQL 18 on: miscadmin.h, aio.h and aio_internal.h */
enum { B_IO_WORKER = 12, AIO_SUBMITTED = 4, AIO_TARGET_RELATION = 1, AIO_READ = 1 };
enum { AIO_METHOD_SYNC = 0, AIO_METHOD_WORKER = 1 };

/* PgAioHandle, whole */
struct aio_handle {
    uint8_t state, target, op, padding[61];
    uint64_t generation, generic[6];
    uint32_t tablespace, database, relation, first, count;
};

/* PgAioBackend, whole */
struct aio_backend {
    uint32_t first_handle;
    uint64_t generic[39];
    uint32_t in_flight;
};

/* PgAioCtl */
struct aio_control {
    int padding;
    const volatile struct aio_backend *backends;
    uint64_t generic[3];
    uint32_t handle_count;
    const volatile struct aio_handle *handles;
};

#endif
