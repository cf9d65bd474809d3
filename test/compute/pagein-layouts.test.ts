/**
 * Checks what the page-in library copies from PostgreSQL's headers (preload/base/layouts.h and server.h) by
 * compiling static assertions against the real headers.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { MAJORS } from '../../src/engine/majors.js';
import { postgresOrSkip } from '../helpers/major.js';
import { useDirectory } from '../helpers/fixture.js';

const BASE = path.join(import.meta.dirname, '../../src/preload/base');

const HEADERS = `postgres access/genam access/htup_details access/nbtree access/table access/xact access/xlog
  access/xlog_internal access/xloginsert catalog/objectaccess catalog/pg_control catalog/pg_database
  catalog/pg_tablespace catalog/storage commands/tablespace executor/instrument libpq/auth libpq/crypt libpq/pqcomm
  miscadmin nodes/makefuncs nodes/memnodes replication/logicalworker replication/message replication/slot replication/syncrep
  replication/walsender replication/walsender_private replication/worker_internal storage/lmgr storage/pmsignal
  storage/proc storage/procarray storage/buf_internals storage/ipc
  executor/executor common/hmac utils/resowner utils/timestamp
  tcop/pquery tcop/tcopprot tcop/utility utils/acl utils/builtins utils/fmgroids utils/fmgrtab utils/guc_hooks
  utils/guc_tables utils/memutils utils/syscache utils/wait_event catalog/pg_authid
  access/nbtxlog utils/rel postmaster/bgwriter postmaster/postmaster
  executor/spi utils/lsyscache utils/snapmgr catalog/pg_subscription`.split(/\s+/);

const BTREE_AT = 'BLCKSZ - sizeof(BTPageOpaqueData)';

/** Each constant of the library, and PostgreSQL's expression for it. */
const CONSTANTS: Record<string, string> = {
  XACT_COMMIT: 'XACT_EVENT_COMMIT',
  XACT_ABORT: 'XACT_EVENT_ABORT',
  XACT_PREPARE: 'XACT_EVENT_PREPARE',
  XACT_PRE_COMMIT: 'XACT_EVENT_PRE_COMMIT',
  XACT_PRE_PREPARE: 'XACT_EVENT_PRE_PREPARE',
  COMMIT_OFF: 'SYNCHRONOUS_COMMIT_OFF',
  COMMIT_LOCAL_FLUSH: 'SYNCHRONOUS_COMMIT_LOCAL_FLUSH',
  COMMIT_REMOTE_FLUSH: 'SYNCHRONOUS_COMMIT_REMOTE_FLUSH',
  ACCESS_DROP: 'OAT_DROP',
  READ_NORMAL: 'RBM_NORMAL',
  BARRIER_CLOSE_FILES: 'PROCSIGNAL_BARRIER_SMGRRELEASE',
  FIRST_USER_OID: 'FirstNormalObjectId',
  ACCESS_FUNCTION_EXECUTE: 'OAT_FUNCTION_EXECUTE',
  PROOF_HASH: 'PG_SHA256',
  B_INVALID: 'B_INVALID',
  CONTEXT_POSTMASTER: 'PGC_POSTMASTER',
  CONTEXT_USER: 'PGC_USERSET',
  SOURCE_DYNAMIC_DEFAULT: 'PGC_S_DYNAMIC_DEFAULT',
  SOURCE_SESSION: 'PGC_S_SESSION',
  RM_XLOG: 'RM_XLOG_ID',
  RM_LOGICALMSG: 'RM_LOGICALMSG_ID',
  RM_TABLESPACE: 'RM_TBLSPC_ID',
  RM_INFO_MASK: 'XLR_RMGR_INFO_MASK',
  TABLESPACE_CREATE: 'XLOG_TBLSPC_CREATE',
  TABLESPACE_PATH_AT: 'offsetof(xl_tblspc_create_rec, ts_path)',
  XLOG_NOOP: 'XLOG_NOOP',
  XLOG_MARK_UNIMPORTANT: 'XLOG_MARK_UNIMPORTANT',
  WAIT_CLASS_IPC: 'PG_WAIT_IPC >> 24',
  WAIT_CLASS_IO: 'PG_WAIT_IO >> 24',
  LEVEL_WARNING: 'WARNING',
  LEVEL_ERROR: 'ERROR',
  LEVEL_FATAL: 'FATAL',
  DEST_NONE: 'DestNone',
  CHECKPOINT_IMMEDIATE: 'CHECKPOINT_IMMEDIATE',
  CHECKPOINT_FORCE: 'CHECKPOINT_FORCE',
  CHECKPOINT_WAIT: 'CHECKPOINT_WAIT',
  SLOT_WAL_REMOVED: 'RS_INVAL_WAL_REMOVED',
  SENDER_BACKUP: 'WALSNDSTATE_BACKUP',
  SENDER_CATCHUP: 'WALSNDSTATE_CATCHUP',
  SENDER_STREAMING: 'WALSNDSTATE_STREAMING',
  SENDER_STOPPING: 'WALSNDSTATE_STOPPING',
  BLOCK_SIZE: 'BLCKSZ',
  SEGMENT_BLOCKS: 'RELSEG_SIZE',
  WAL_PAGE_SIZE: 'XLOG_BLCKSZ',
  NAME_DATA_SIZE: 'NAMEDATALEN',
  SHORT_HEADER_SIZE: 'SizeOfXLogShortPHD',
  LONG_HEADER_SIZE: 'SizeOfXLogLongPHD',
  CONTROL_STATE_AT: 'offsetof(ControlFileData, state)',
  IN_PRODUCTION: 'DB_IN_PRODUCTION',
  PG_DATABASE: 'DatabaseRelationId',
  PG_CLASS: 'RelationRelationId',
  PG_CLASS_BY_OID: 'ClassOidIndexId',
  OID_EQUAL: 'F_OIDEQ',
  BOOTSTRAP_SUPERUSER: 'BOOTSTRAP_SUPERUSERID',
  STRATEGY_EQUAL: 'BTEqualStrategyNumber',
  PRIVILEGE_SELECT: 'ACL_SELECT',
  PG_BACKUP_START: 'F_PG_BACKUP_START',
  DEFAULT_TABLESPACE: 'DEFAULTTABLESPACE_OID',
  GLOBAL_TABLESPACE: 'GLOBALTABLESPACE_OID',
  MAIN_FORK: 'MAIN_FORKNUM',
  VM_FORK: 'VISIBILITYMAP_FORKNUM',
  INIT_FORK: 'INIT_FORKNUM',
  BUFFER_PINS: 'BUF_REFCOUNT_MASK',
  BUFFER_LOCKED: 'BM_LOCKED',
  BUFFER_DIRTY: 'BM_DIRTY',
  BUFFER_VALID: 'BM_VALID',
  BUFFER_HAS_TAG: 'BM_TAG_VALID',
  BUFFER_PERMANENT: 'BM_PERMANENT',
  ACCESS_SHARE_LOCK: 'AccessShareLock',
  EXCLUSIVE_LOCK: 'ExclusiveLock',
  INVALID_DATABASE: 'DATCONNLIMIT_INVALID_DB',
  CANCEL_REQUEST: 'CANCEL_REQUEST_CODE',
  SSL_REQUEST: 'NEGOTIATE_SSL_CODE',
  GSS_REQUEST: 'NEGOTIATE_GSS_CODE',
  PD_LSN_HIGH: 'offsetof(PageHeaderData, pd_lsn)',
  PD_LSN_LOW: 'offsetof(PageHeaderData, pd_lsn) + sizeof(uint32)',
  PD_LOWER: 'offsetof(PageHeaderData, pd_lower)',
  PD_UPPER: 'offsetof(PageHeaderData, pd_upper)',
  PD_SPECIAL: 'offsetof(PageHeaderData, pd_special)',
  PD_FLAGS: 'offsetof(PageHeaderData, pd_flags)',
  PD_PRUNE_XID: 'offsetof(PageHeaderData, pd_prune_xid)',
  PD_PAGE_FULL: 'PD_PAGE_FULL',
  ITEMS_AT: 'SizeOfPageHeaderData',
  LP_NORMAL: 'LP_NORMAL',
  T_XMIN: 'offsetof(HeapTupleHeaderData, t_choice.t_heap.t_xmin)',
  T_XMAX: 'offsetof(HeapTupleHeaderData, t_choice.t_heap.t_xmax)',
  T_CID: 'offsetof(HeapTupleHeaderData, t_choice.t_heap.t_field3.t_cid)',
  T_CTID_OFFSET: 'offsetof(HeapTupleHeaderData, t_ctid.ip_posid)',
  T_INFOMASK: 'offsetof(HeapTupleHeaderData, t_infomask)',
  T_HOFF: 'offsetof(HeapTupleHeaderData, t_hoff)',
  TUPLE_HEADER: 'SizeofHeapTupleHeader',
  HEAP_COMBOCID: 'HEAP_COMBOCID',
  HEAP_XMAX_LOCK_ONLY: 'HEAP_XMAX_LOCK_ONLY',
  XMIN_ENDED: 'HEAP_XMIN_COMMITTED | HEAP_XMIN_INVALID',
  XMAX_ENDED: 'HEAP_XMAX_COMMITTED | HEAP_XMAX_INVALID',
  HEAP_XMAX_IS_MULTI: 'HEAP_XMAX_IS_MULTI',
  SPECULATIVE: 'SpecTokenOffsetNumber',
  FIRST_NORMAL_XID: 'FirstNormalTransactionId',
  BTREE_SPECIAL: 'sizeof(BTPageOpaqueData)',
  BTPO_FLAGS: `${BTREE_AT} + offsetof(BTPageOpaqueData, btpo_flags)`,
  BTPO_CYCLEID: `${BTREE_AT} + offsetof(BTPageOpaqueData, btpo_cycleid)`,
  LP_DEAD: 'LP_DEAD',
  BTP_LEAF: 'BTP_LEAF',
  BTP_DELETED: 'BTP_DELETED',
  INDEX_SIZE_MASK: 'INDEX_SIZE_MASK',
  BTP_SPLIT_END: 'BTP_SPLIT_END',
  MAX_BT_CYCLE_ID: 'MAX_BT_CYCLE_ID',
  INDEX_TID_BLOCK_LOW: 'offsetof(IndexTupleData, t_tid.ip_blkid.bi_lo)',
  INDEX_TID_OFFSET: 'offsetof(IndexTupleData, t_tid.ip_posid)',
  INDEX_INFO: 'offsetof(IndexTupleData, t_info)',
  INDEX_ALT_TID: 'INDEX_ALT_TID_MASK',
  BT_IS_POSTING: 'BT_IS_POSTING',
  BT_OFFSET_MASK: 'BT_OFFSET_MASK',
  TID_SIZE: 'sizeof(ItemPointerData)',
  RM_GENERIC: 'RM_GENERIC_ID',
  REGBUF_FORCE_IMAGE: 'REGBUF_FORCE_IMAGE',
  REGBUF_STANDARD: 'REGBUF_STANDARD',
  BTREE_INSERT_SIZE:
    'SizeOfXLogRecord + SizeOfXLogRecordBlockHeader + sizeof(RelFileLocator) + sizeof(BlockNumber) + ' +
    'SizeOfXLogRecordDataHeaderShort + SizeOfBtreeInsert',
  RECORD_ORIGIN_SIZE: 'sizeof(char) + sizeof(RepOriginId)',
  PERMANENT_RELATION: 'RELPERSISTENCE_PERMANENT',
};

/** A struct of the library, PostgreSQL's type, and their members as `ours:theirs`, or one name if both agree. */
const STRUCTS: readonly (readonly [string, string, string])[] = [
  ['struct option', 'DefElem', 'tag:type space:defnamespace name:defname'],
  ['struct list', 'List', 'tag:type length capacity:max_length elements'],
  ['struct create_database', 'CreatedbStmt', 'tag:type name:dbname options'],
  ['struct socket_address', 'SockAddr', 'bytes:addr size:salen'],
  [
    'struct port',
    'Port',
    `socket:sock noblock protocol:proto local:laddr remote:raddr remote_host remote_hostname
     lookup_state:remote_hostname_resolv lookup_error:remote_hostname_errcode remote_port`,
  ],
  ['struct notify', 'NotifyStmt', 'tag:type channel:conditionname payload'],
  ['struct alter_role', 'AlterRoleStmt', 'tag:type role options'],
  ['struct flag', 'DefElem', 'option.name:defname value:arg'],
  ['__typeof__(*((struct flag *) 0)->value)', 'Boolean', 'tag:type is_on:boolval'],
  ['struct naming', 'ListenStmt', 'tag:type name:conditionname'],
  ['struct naming', 'UnlistenStmt', 'tag:type name:conditionname'],
  ['struct naming', 'DeclareCursorStmt', 'tag:type name:portalname'],
  ['struct wal_usage', 'WalUsage', 'records:wal_records images:wal_fpi bytes:wal_bytes'],
  ['struct slot', 'ReplicationSlot', 'name:data.name database:data.database'],
  ['struct decoded_record', 'DecodedXLogRecord', 'info:header.xl_info manager:header.xl_rmid main_data'],
  ['struct wal_reader', 'XLogReaderState', 'end:EndRecPtr record'],
  [
    'struct buffer_tag',
    'BufferTag',
    'tablespace:spcOid database:dbOid relation:relNumber fork:forkNum block:blockNum',
  ],
  ['struct locator', 'RelFileLocator', 'tablespace:spcOid database:dbOid relation:relNumber'],
  ['struct buffer_descriptor', 'BufferDesc', 'tag id:buf_id'],
  ['struct resource_manager', 'RmgrData', 'name:rm_name redo:rm_redo'],
  ['struct sender', 'WalSnd', 'pid state sent:sentPtr'],
  ['struct report', 'ErrorData', 'level:elevel'],
  ['struct reset_callback', 'MemoryContextCallback', 'call:func arg next'],
  [
    'struct memory_context',
    'MemoryContextData',
    `tag:type is_reset:isReset allowed_in_critical_section:allowInCritSection allocated:mem_allocated methods
     parent first_child:firstchild previous:prevchild next:nextchild name identifier:ident callbacks:reset_cbs`,
  ],
  ['struct permission', 'RTEPermissionInfo', 'tag:type relation:relid'],
  ['struct scan_key', 'ScanKeyData', 'value:sk_argument'],
  [
    'struct access_list',
    'struct { ArrayType head; int count; int first; AclItem item; }',
    `size:head.vl_len_ dimensions:head.ndim data_at:head.dataoffset type:head.elemtype count first
     grantee:item.ai_grantee grantor:item.ai_grantor privileges:item.ai_privs`,
  ],
  ['struct relation', 'RelationData', 'class_row:rd_rel columns:rd_att'],
  ['struct tuple', 'HeapTupleData', 'size:t_len tid:t_self table:t_tableOid header:t_data'],
  [
    'struct database',
    'FormData_pg_database',
    `oid name:datname owner:datdba encoding locale_provider:datlocprovider is_template:datistemplate
     allows_connections:datallowconn has_login_trigger:dathasloginevt connection_limit:datconnlimit`,
  ],
  [
    'struct message',
    'xl_logical_message',
    'database:dbId transactional prefix_size content_size:message_size',
  ],
  [
    'struct call',
    'FunctionCallInfoBaseData',
    `lookup:flinfo context result_info:resultinfo collation:fncollation is_null:isnull count:nargs
     arguments[1].value:args[1].value arguments[1].is_null:args[1].isnull`,
  ],
  [
    'struct builtin',
    'FmgrBuiltin',
    'oid:foid count:nargs is_strict:strict returns_set:retset name:funcName function:func',
  ],
];

/** What only PostgreSQL 18 and later have. */
const AIO = {
  since: 18,
  constants: {
    B_IO_WORKER: 'B_IO_WORKER',
    AIO_SUBMITTED: 'PGAIO_HS_SUBMITTED',
    AIO_TARGET_RELATION: 'PGAIO_TID_SMGR',
    AIO_READ: 'PGAIO_OP_READV',
    AIO_METHOD_SYNC: 'IOMETHOD_SYNC',
    AIO_METHOD_WORKER: 'IOMETHOD_WORKER',
  },
  structs: [
    [
      'struct aio_handle',
      'PgAioHandle',
      `state target op generation tablespace:target_data.smgr.rlocator.spcOid database:target_data.smgr.rlocator.dbOid
       relation:target_data.smgr.rlocator.relNumber first:target_data.smgr.blockNum count:target_data.smgr.nblocks`,
    ],
    ['struct aio_backend', 'PgAioBackend', 'first_handle:io_handle_off in_flight:in_flight_ios.count'],
    [
      'struct aio_control',
      'PgAioCtl',
      'backends:backend_state handle_count:io_handle_count handles:io_handles',
    ],
  ],
  sizes: [
    'sizeof(struct our_aio_handle) == sizeof(PgAioHandle)',
    'sizeof(struct our_aio_backend) == sizeof(PgAioBackend)',
    'sizeof(*pgaio_ctl) == sizeof(struct our_aio_control)',
  ],
} as const;
const ALL_CONSTANTS = { ...CONSTANTS, ...AIO.constants };
const ALL_STRUCTS = [...STRUCTS, ...AIO.structs];

/** The numbers in a row of `majors`, after the version, and PostgreSQL's expressions for them. */
const BY_MAJOR = {
  autovacuum_worker: 'B_AUTOVAC_WORKER',
  checkpointer: 'B_CHECKPOINTER',
  startup: 'B_STARTUP',
  utility_at: 'offsetof(PlannedStmt, utilityStmt)',
  insert_at: 'offsetof(IndexAmRoutine, aminsert)',
  persistence_at: 'offsetof(FormData_pg_class, relpersistence)',
  constant_routine_size: 'CONSTANT_ROUTINE_SIZE',
  variable_at: 'offsetof(INTEGER_SETTING, INTEGER(variable))',
  buffer_flush: 'FLUSH_LOCK',
  buffer_exclusive: 'BUFFER_LOCK_EXCLUSIVE',
};

/** Gives one name to what the versions declare differently. */
const COMMON_NAMES = `
#if PG_VERSION_NUM >= 190000
#define CONSTANT_ROUTINE_SIZE sizeof(IndexAmRoutine)
#define INTEGER_SETTING struct config_generic
#define BOOLEAN_SETTING struct config_generic
#define INTEGER(member) _int.member
#define BOOLEAN(member) _bool.member
#define FLUSH_LOCK BUFFER_LOCK_SHARE_EXCLUSIVE
#define CHECKPOINT_IMMEDIATE CHECKPOINT_FAST
#define RepOriginId ReplOriginId
#else
#define CONSTANT_ROUTINE_SIZE 0
#define INTEGER_SETTING struct config_int
#define BOOLEAN_SETTING struct config_bool
#define INTEGER(member) member
#define BOOLEAN(member) member
#define FLUSH_LOCK BUFFER_LOCK_SHARE
#endif`;

/** The functions that have fewer parameters before PostgreSQL 19, and the one that it lacks. */
const EARLIER_ARITY: Record<string, number> = { GetOldestActiveTransactionId: 0, _bt_search: 5 };
const GONE = '_bt_freestack';

/** Members that no pair in STRUCTS describes, with their checks. */
const OTHER_MEMBERS = {
  'struct setting': ['variable', 'integer', 'boolean', 'boot'],
  'struct buffer_descriptor': ['state'],
} as Record<string, string[]>;
const OTHER_CHECKS = [
  'offsetof(struct our_buffer_descriptor, state) == offsetof(BufferDesc, state)',
  'offsetof(INTEGER_SETTING, INTEGER(variable)) == offsetof(BOOLEAN_SETTING, BOOLEAN(variable))',
  ...['INTEGER', 'BOOLEAN'].map(
    (kind) =>
      `offsetof(struct our_setting, boot) == offsetof(${kind}_SETTING, ${kind}(boot_val)) - offsetof(${kind}_SETTING, ${kind}(variable))`,
  ),
  'BT_WRITE == BUFFER_LOCK_EXCLUSIVE',
];

/** Members that only stand for bytes that the library skips. */
const FILLERS = ['in_memory', 'generic', 'padding'];

const withoutComments = (file: string): string =>
  readFileSync(path.join(BASE, file), 'utf8').replaceAll(/\/\*[^]*?\*\/|\/\/.*/g, '');
const matches = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((m) => m[1]!);
const check = (condition: string): string => `_Static_assert(${condition}, "${condition}");`;

/** Prefixes the library's constants and structs, since some have the same names as PostgreSQL's. */
function prefixed(code: string): string {
  return code
    .replaceAll(/\b[A-Z][A-Z_]+\b/g, (name) => (name in ALL_CONSTANTS ? `OUR_${name}` : name))
    .replaceAll(/\bstruct (?=\w)/g, 'struct our_');
}

/** Checks the row of a major version, and gives its function the name that `struct server` has for it. */
function majorChecks(layouts: string, major: number): string[] {
  const [, numbers, name, lock] = new RegExp(`\\{${major}, ([\\d, ]+), "(\\w+)", "(\\w+)"\\}`).exec(layouts)!;
  const values = numbers!.split(', ');
  return [
    ...Object.values(BY_MAJOR).map((theirs, i) => check(`${values[i]} == ${theirs}`)),
    `__typeof__(${name}) ProcessParallelApplyMessages;`,
    check(`__builtin_types_compatible_p(__typeof__(${lock}), __typeof__(LockBuffer))`),
  ];
}

function layoutChecks(major: number): string[] {
  const hasAio = major >= AIO.since;
  const constants = Object.entries(hasAio ? ALL_CONSTANTS : CONSTANTS).map(
    ([name, value]) => `(int) OUR_${name} == (int) (${value})`,
  );
  const members = (hasAio ? ALL_STRUCTS : STRUCTS).flatMap(([struct, type, pairs]) =>
    pairs.split(/\s+/).flatMap((pair) => {
      const [ours, theirs = ours] = pair.split(':');
      const size = `sizeof(((${prefixed(struct)} *) 0)->${ours}) == sizeof(((${type} *) 0)->${theirs})`;
      return [size, `offsetof(${prefixed(struct)}, ${ours}) == offsetof(${type}, ${theirs})`];
    }),
  );
  // The library steps through arrays of the first four, and writes the last to the WAL.
  const sizes = [
    'sizeof(struct our_resource_manager) == sizeof(RmgrData)',
    'sizeof(struct our_buffer_descriptor) == sizeof(BufferDescPadded)',
    'sizeof(struct our_builtin) == sizeof(FmgrBuiltin)',
    'sizeof(struct our_option *) == sizeof(ListCell)',
    'sizeof(struct our_scan_key) == sizeof(ScanKeyData)',
    'sizeof(struct our_message) == SizeOfLogicalMessage',
  ];
  return [...constants, ...members, ...sizes, ...OTHER_CHECKS, ...(hasAio ? AIO.sizes : [])].map(check);
}

/** Checks the size of each variable of `struct server`, and each function's arity and size of result. */
function symbolChecks(header: string, major: number): string[] {
  const members = /^struct server \{([^]*?)^\}/m.exec(header)![1]!.split(';').slice(0, -1);
  return members.flatMap((member) => {
    const [, name, parameters] = /\(\*(\w+)\)\(([^]*)\)/.exec(member) ?? [];
    if (name === GONE && major >= 19) return [];
    if (parameters !== undefined) {
      const list = parameters === 'void' ? [] : parameters.replaceAll(/\([^()]*\)/g, '').split(',');
      const zeros = (locator: string, count = list.length): string =>
        list
          .slice(0, count)
          .filter((one) => one.trim() !== '...')
          .map((one) => (/locator \w/.test(one) ? `(${locator}){0}` : '0'))
          .join();
      return [
        check(
          `sizeof(server.${name}(${zeros('struct our_locator')})) == sizeof((${name})(${zeros('RelFileLocator', major < 19 ? EARLIER_ARITY[name!] : undefined)}))`,
        ),
      ];
    }
    // Two variables are arrays, and the library declares only the beginning of WalUsage.
    return matches(member, /\*(\w+)/g).map((variable) => {
      if (['fmgr_builtins', 'RmgrTable'].includes(variable))
        return check(`sizeof(*server.${variable}) == sizeof(*${variable})`);
      const relation = variable === 'pgWalUsage' ? '<=' : '==';
      return check(`sizeof(*server.${variable}) ${relation} sizeof(${variable})`);
    });
  });
}

describe("the page-in library's copies of PostgreSQL's declarations", () => {
  const layouts = withoutComments('layouts.h');
  const server = withoutComments('server.h').replace('#include "layouts.h"', '');

  it('are all known to this test', () => {
    const constants = matches(layouts, /\b([A-Z][A-Z_]+)(?= =|(?<=#define \w+) \S)/g);
    assert.deepEqual(constants.sort(), Object.keys(ALL_CONSTANTS).sort());
    const unchecked = [...layouts.matchAll(/^(struct \w+) \{([^]*?)^\}/gm)].flatMap(([, struct, body]) => {
      const rows = ALL_STRUCTS.filter(([ours]) => new RegExp(`${struct}\\b`).test(ours));
      const known = [
        ...FILLERS,
        ...(struct === 'struct major'
          ? ['version', ...Object.keys(BY_MAJOR), 'apply_messages', 'lock_buffer']
          : []),
        ...(OTHER_MEMBERS[struct!] ?? []),
        ...rows.flatMap(([, , pairs]) => matches(pairs.replaceAll(/:\S+/g, ''), /(\w+)/g)),
      ];
      const members = matches(body!, /(\w+)(?:\[\w*\])?[,;]/g);
      return members.filter((member) => !known.includes(member)).map((member) => `${struct}.${member}`);
    });
    assert.deepEqual(unchecked, []);
  });

  for (const major of MAJORS)
    describe(`compiled with the server headers of ${major.postgresMajor}`, () => {
      let includeDir: string;
      const temp = useDirectory();

      /** Returns the compiler's error messages. */
      function compile(ours: string, checks: readonly string[]): string {
        const headers = major.postgresMajor >= AIO.since ? [...HEADERS, 'storage/aio_internal'] : HEADERS;
        const includes = headers.map((name) => `#include "${name}.h"`);
        const { status, stderr } = spawnSync(
          'cc',
          [
            '-fsyntax-only',
            '-w',
            '-D_GNU_SOURCE',
            '-I',
            includeDir,
            '-I',
            path.dirname(includeDir),
            '-idirafter',
            temp.dir,
            '-xc',
            '-',
          ],
          {
            input: [...includes, COMMON_NAMES, prefixed(ours), ...checks].join('\n'),
            encoding: 'utf8',
          },
        );
        return status === 0 ? '' : stderr || 'the compiler did not run';
      }

      // PostgreSQL from conda-forge was built with an old glibc, and includes a header that has since been removed.
      before(() => {
        writeFileSync(temp.path('xlocale.h'), '');
      });

      before(async function () {
        if (process.platform !== 'linux') this.skip();
        this.timeout(600_000); // it may have to be fetched
        const pgConfig = path.join((await postgresOrSkip(this, major.postgresMajor)).bindir, 'pg_config');
        // Distributions put pg_config and the headers into separate packages.
        if (!existsSync(pgConfig)) this.skip();
        includeDir = execFileSync(pgConfig, ['--includedir-server'], { encoding: 'utf8' }).trim();
        if (!existsSync(path.join(includeDir, 'postgres.h'))) this.skip();
      });

      it('have the same values, offsets and sizes', () => {
        assert.equal(
          compile(layouts + server, [
            ...majorChecks(layouts, major.postgresMajor),
            ...layoutChecks(major.postgresMajor),
            ...symbolChecks(server, major.postgresMajor),
          ]),
          '',
        );
      });

      it('are rejected when a member has moved or a constant has changed', () => {
        const wrong = layouts.replace('in_memory[3]', 'in_memory[2]').replaceAll(/(\{\d+), \d+,/g, '$1, 99,');
        const errors = compile(wrong, [
          ...majorChecks(wrong, major.postgresMajor),
          ...layoutChecks(major.postgresMajor),
        ]);
        assert.match(errors, /ReplicationSlot/);
        assert.match(errors, /B_AUTOVAC_WORKER/);
      });
    });
});
