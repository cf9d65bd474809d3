/**
 * Sorts errors into a few kinds, so that a caller can react (or choose an HTTP status) without knowing every
 * code. The code remains the precise, stable name of what happened.
 */
import { isDbError } from '../../engine/errors.js';

export type ErrorKind =
  /** The cluster, branch, compute, storage node or backup that the request names does not exist. */
  | 'not-found'
  /** The request is well formed, but the current state forbids it: a name is taken, a branch is protected. */
  | 'conflict'
  /** The request itself is wrong, and repeating it cannot help. */
  | 'invalid'
  /** Something that the request needs is down, busy or slow. The same request may succeed later. */
  | 'unavailable'
  /** The caller's AbortSignal fired, or the process got a signal. */
  | 'cancelled'
  /** Anything else: damaged data, a failure of the system, a bug. */
  | 'internal';

/** Codes whose kind does not follow from their area (see KIND_OF_AREA). */
export const CODES_OF_KIND: Readonly<Record<ErrorKind, readonly string[]>> = {
  'not-found': [
    'BACKUP_NONE',
    'BRANCH_NO_PARENT',
    'BRANCH_UNKNOWN',
    'CLUSTER_MISSING',
    'CLUSTER_NO_COMPUTE',
    'CLUSTER_NO_TABLE',
    'DATABASE_UNKNOWN',
    'RESTORE_UNKNOWN',
    'ROLE_UNKNOWN',
    'USAGE_NODE',
    'USAGE_NO_NODE',
  ],
  conflict: [
    'BACKUP_OFF',
    'BACKUP_OTHER_HISTORY',
    'CLUSTER_CHANGED',
    'CLUSTER_COMPUTES',
    'CLUSTER_COMPUTE_EXISTS',
    'CLUSTER_DAEMON_RUNNING',
    'CLUSTER_ELSEWHERE',
    'CLUSTER_FORMAT',
    'CLUSTER_NOT_EMPTY',
    'CLUSTER_NOT_RUNNING',
    'CLUSTER_NO_CA',
    'CLUSTER_NO_NETWORK',
    'CLUSTER_NO_TLS',
    'CLUSTER_OLD_NODES',
    'CLUSTER_PORT_IN_USE',
    'CLUSTER_PRIMARY',
    'CLUSTER_RUNNING',
    'CLUSTER_SHARED',
    'CLUSTER_SPREAD',
    'CLUSTER_TABLE_EXISTS',
    'COMPUTE_BUSY',
    'COMPUTE_OLDER',
    'USAGE_NODE_ELSEWHERE',
    'USAGE_OLD_NODE',
    'USAGE_ROLE',
  ],
  invalid: [
    'BACKUP_KEY',
    'BACKUP_NO_CREDENTIALS',
    'BACKUP_SEVERAL',
    'BACKUP_STORE_DENIED',
    'BACKUP_STORE_REFUSED',
    'BACKUP_TOO_NEW',
    'BACKUP_TOO_OLD',
    'CLUSTER_DIR',
    'COMPUTE_BAD_SETTINGS',
  ],
  unavailable: [
    'BACKUP_STORE_AWAY',
    'BACKUP_STORE_FULL',
    'CLUSTER_BUSY',
    'CLUSTER_NOT_PROMOTED',
    'CLUSTER_TIMEOUT',
    'COMPUTE_NOT_READY',
    'COMPUTE_WAKE',
    'DOCUMENT_BUSY',
    'DOCUMENT_TOO_FEW',
    'INSPECT_NO_NODE',
    'MEMBER_TOO_FEW',
    'RESTORE_TOO_FEW',
  ],
  cancelled: ['INTERRUPTED'],
  internal: ['MEMBER_BAD_CONFIGURATION'],
};

/** The area of a code is its first word. */
const KIND_OF_AREA: ReadonlyMap<string, ErrorKind> = new Map([
  ['USAGE', 'invalid'],
  ['IMPORT', 'invalid'],
  ['MOMENT', 'invalid'],
  ['BRANCH', 'conflict'],
  ['DATABASE', 'conflict'],
  ['ROLE', 'conflict'],
  ['MEMBER', 'conflict'],
  ['RESTORE', 'conflict'],
  ['EPOCH', 'conflict'],
  ['NET', 'unavailable'],
  ['NODE', 'unavailable'],
  ['QUORUM', 'unavailable'],
]);

/**
 * Returns the kind of anything that a ClusterManager has thrown. It goes by the code rather than by
 * `reaction`, which is lost when a starting daemon reports its error.
 */
export function errorKind(err: unknown): ErrorKind {
  if (!isDbError(err)) return 'internal';
  const kinds = Object.keys(CODES_OF_KIND) as ErrorKind[];
  const listed = kinds.find((kind) => CODES_OF_KIND[kind].includes(err.code));
  return listed ?? KIND_OF_AREA.get(err.code.split('_')[0]!) ?? 'internal';
}
