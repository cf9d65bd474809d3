/** Turns the facade's results into the objects of the API. */
import { availableParallelism } from 'node:os';
import type { BranchEntry, BranchServer } from '../../cluster/branches/list/entries.js';
import { MAIN } from '../../cluster/branches/registry/registry.js';
import type { ShownBranch } from '../../cluster/branches/registry/shown.js';
import type { Database } from '../../cluster/catalog/databases.js';
import type { Role } from '../../cluster/catalog/roles.js';
import { DbError } from '../../base/errors.js';
import { majorOf } from '../../engine/majors.js';
import type {
  BranchObject,
  DatabaseObject,
  EndpointObject,
  OperationObject,
  ProjectObject,
  RoleObject,
} from '../schemas.js';
import type { OperationRecord } from '../store/operations.js';
import { hostOf, proxyHostOf, type Gateway } from './addresses.js';

export interface Place {
  readonly projectId: string;
  /** A gateway for all branches, which connection URIs then name; null: they name the branch's own port. */
  readonly gateway: Gateway | null;
}

const PLATFORM = 'openaurora';
const SOURCE = 'aurora';
const ORIGIN = { region_id: 'local', provisioner: PLATFORM, creation_source: SOURCE };
const PROCESSORS = availableParallelism();
/** Neon's command-line tool tells an ID from a name by this form: "br" and three words. */
export const MAIN_ID = 'br-main-0-0';

export function idOf(branch: ShownBranch): string {
  return branch.name === MAIN ? MAIN_ID : `br-${(branch.identity ?? branch.volumeId).slice(0, 18)}`;
}

/** Undefined if the branch was never reset or restored. A kept state has an identity without that. */
function lastResetOf({
  name,
  identity,
  isPutAside,
  keptAt,
  createdAt,
  updatedAt,
}: ShownBranch): string | undefined {
  if (name === MAIN) return updatedAt;
  return identity === undefined || isPutAside || keptAt !== undefined ? undefined : createdAt;
}

/** PostgreSQL keeps no times for roles and databases, so they have those of their branch, as its endpoint does. */
function timesOf({ createdAt, existsSince = createdAt, updatedAt = createdAt }: ShownBranch): {
  created_at: string;
  updated_at: string;
} {
  return { created_at: existsSince, updated_at: [existsSince, createdAt, updatedAt].sort().at(-1)! };
}

/** `server`: main's. */
export function projectObject(
  { projectId: id, gateway }: Place,
  main: ShownBranch,
  server: BranchServer | null,
  superuser: string,
): ProjectObject {
  const times = timesOf(main);
  return {
    id,
    name: id,
    owner_id: superuser,
    pg_version: majorOf(main).postgresMajor,
    platform_id: PLATFORM,
    ...ORIGIN,
    proxy_host: server ? proxyHostOf(gateway, server) : '',
    store_passwords: true,
    branch_logical_size_limit: 0,
    branch_logical_size_limit_bytes: 0,
    ...times,
    consumption_period_start: times.created_at,
    consumption_period_end: times.created_at,
  };
}

export function branchObject(projectId: string, branch: BranchEntry): BranchObject {
  const isMain = branch.name === MAIN;
  const [times, lastReset] = [timesOf(branch), lastResetOf(branch)];
  return {
    id: idOf(branch),
    project_id: projectId,
    name: branch.name,
    ...(branch.parent && {
      parent_id: idOf(branch.parent),
      parent_lsn: branch.lsn,
      parent_timestamp: branch.committedAt ?? undefined,
    }),
    current_state: branch.state === 'ready' ? 'ready' : 'init',
    default: isMain,
    primary: isMain,
    protected: branch.isProtected,
    creation_source: SOURCE,
    ...times,
    state_changed_at: lastReset ?? times.created_at,
    expires_at: branch.expiresAt ?? undefined,
    last_reset_at: lastReset,
  };
}

export function endpointObject(
  { projectId, gateway }: Place,
  branch: ShownBranch,
  server: BranchServer,
): EndpointObject {
  const { suspendAfterMs, asleepSince } = server;
  return {
    id: branch.label,
    project_id: projectId,
    branch_id: idOf(branch),
    type: 'read_write',
    host: hostOf(gateway, branch.label, server),
    proxy_host: proxyHostOf(gateway, server),
    current_state: server.isUp && asleepSince === null ? 'active' : 'idle',
    suspend_timeout_seconds: suspendAfterMs === null ? -1 : Math.ceil(suspendAfterMs / 1000),
    suspended_at: asleepSince ?? undefined,
    ...ORIGIN,
    settings: {},
    autoscaling_limit_min_cu: PROCESSORS,
    autoscaling_limit_max_cu: PROCESSORS,
    pooler_enabled: false,
    pooler_mode: 'transaction',
    disabled: false,
    passwordless_access: false,
    ...timesOf(branch),
  };
}

export function roleObject(branch: ShownBranch, { name, isPrivileged }: Role): RoleObject {
  return { branch_id: idOf(branch), name, protected: isPrivileged, ...timesOf(branch) };
}

export function databaseObject(branch: ShownBranch, { oid, name, owner }: Database): DatabaseObject {
  return { id: oid, branch_id: idOf(branch), name, owner_name: owner, ...timesOf(branch) };
}

export function operationObject(projectId: string, record: OperationRecord): OperationObject {
  const { id, action, state, error, createdAt, updatedAt } = record;
  return {
    id,
    project_id: projectId,
    branch_id: record.branchId ?? undefined,
    action,
    status: state === 'interrupted' ? 'failed' : state,
    error: error ?? undefined,
    failures_count: error === null ? 0 : 1,
    created_at: createdAt,
    updated_at: updatedAt,
    total_duration_ms: Date.parse(updatedAt) - Date.parse(createdAt),
  };
}

/**
 * Returns a moment as the facade takes it; null if none is given. No branch's name has a space, so with the
 * leading one the text cannot be mistaken for a name.
 */
export function momentText(lsn: string | undefined, time: string | undefined): string | null {
  if (lsn !== undefined && time !== undefined)
    throw new DbError('USAGE_API_REQUEST', 'invalid request: it has both an LSN and a timestamp');
  const moment = lsn ?? time;
  return moment === undefined ? null : ` ${moment}`;
}

/** BRANCH or BRANCH@MOMENT. */
export function branchAt({ name }: ShownBranch, moment: string | null): string {
  return moment === null ? name : `${name}@${moment}`;
}

/** Throws USAGE_API_REQUEST. */
export function expiryOf(text: string | null | undefined): Date | null {
  if (text === undefined || text === null) return null;
  const time = new Date(text);
  // The registry compares times as text, which needs years of four digits.
  if (time.getTime() > Date.now() && time.getUTCFullYear() <= 9999) return time;
  throw new DbError('USAGE_API_REQUEST', 'invalid request: expires_at must be a time in the future');
}
