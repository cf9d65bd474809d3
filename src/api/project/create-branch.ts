/** The request that creates a branch, and answers with the way to connect to it. */
import { randomBytes } from 'node:crypto';
import type { Access, AccessOptions } from '../../cluster/branches/access.js';
import { DEFAULT_DATABASE } from '../../cluster/branches/url.js';
import type { InUse } from '../../cluster/catalog/in-use.js';
import type { NewBranch, NewBranchOptions } from '../../cluster/manager/branches.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import type { CreateRequest, CreateResponse } from '../schemas.js';
import { parametersOf } from './addresses.js';
import { accessFor, routed, withPassword } from './credentials.js';
import {
  branchAt,
  branchObject,
  databaseObject,
  endpointObject,
  expiryOf,
  MAIN_ID,
  momentText,
  roleObject,
} from './objects.js';
import type { Project } from './project.js';
import { notFound, notSupported } from './refusals.js';
import { assertFullKey, assertMayUse, visible, type Caller } from './rights.js';

/** As in Neon. */
const DEFAULT_SUSPEND_SECONDS = 300;

export function createBranch(
  project: Project,
  caller: Caller,
  request: CreateRequest,
): Promise<CreateResponse> {
  const { branch: wanted = {}, aurora = {} } = request;
  const name = wanted.name ?? `branch-${randomBytes(4).toString('hex')}`;
  const options = optionsOf(caller, request);
  const moment = momentText(wanted.parent_lsn, wanted.parent_timestamp);
  const { branches } = project.cluster;

  return project.inTurn(caller, name, async (initSqlSignal) => {
    const ifNotExists = aurora.if_not_exists || isRepetition(project, caller, name);
    const existing = await project.named(name);
    if (existing && ifNotExists) assertMayUse(caller, existing);
    const parent = branchAt(await project.find(wanted.parent_id ?? MAIN_ID), moment);
    const create = (): Promise<CreateResponse> =>
      project.record(caller, { action: 'create_branch', branch: name }, async () => {
        const warnings: string[] = [];
        const warn = (line: string): void => void warnings.push(line);
        const made = await branches.create(name, { ...options, parent, ifNotExists, warn, initSqlSignal });
        try {
          const answer = await describe(project, caller, request, made, warnings);
          if (!wanted.protected) return answer;
          await branches.protect(name);
          return { ...answer, branch: { ...answer.branch, protected: true } };
        } catch (err) {
          // The caller would not learn its ID, and so could not delete it.
          if (made.isNew) await branches.delete(name, { ifExists: true });
          throw err;
        }
      });
    return existing ? create() : project.withinBranchLimit(name, create);
  });
}

/** Neon's clients cannot ask for "if not exists", but must be able to repeat a request that a crash cut off. */
function isRepetition({ operations }: Project, { key }: Caller, name: string): boolean {
  const last = operations.latestOf(name);
  return last?.action === 'create_branch' && last.state === 'interrupted' && last.keyId === key.id;
}

function isStarted({ endpoints = [], aurora }: CreateRequest): boolean {
  return endpoints.length > 0 && aurora?.start !== false;
}

/** Throws API_NOT_SUPPORTED, API_FORBIDDEN, USAGE_API_REQUEST. */
function optionsOf(caller: Caller, request: CreateRequest): NewBranchOptions {
  const { branch = {}, endpoints = [], aurora = {} } = request;
  const [endpoint, ...others] = endpoints;
  const { init_source: source = 'parent-data' } = branch;
  if (source !== 'parent-data') throw notSupported(`init_source "${source}"`);
  if (branch.archived) throw notSupported('an archived branch');
  if (others.length > 0 || (endpoint && endpoint.type !== 'read_write'))
    throw notSupported('any endpoint but a single one of type read_write');
  assertFullKey(caller, {
    'protect a branch': branch.protected === true,
    'run init SQL, which has the rights of the superuser': aurora.init_sql !== undefined,
    'change where a branch may connect': (aurora.allowed_destinations ?? []).length > 0,
    'choose a password': typeof aurora.password === 'string',
    // It could be the port of another cluster's server, while that is stopped.
    'choose a port': aurora.port !== undefined,
  });
  const seconds = endpoint?.suspend_timeout_seconds || DEFAULT_SUSPEND_SECONDS;
  return {
    start: isStarted(request),
    expiresAt: expiryOf(branch.expires_at),
    suspendAfterMs: seconds < 0 ? undefined : seconds * 1000,
    database: aurora.database,
    initSql: aurora.init_sql,
    allowedDestinations: aurora.allowed_destinations,
    // These callers get the password of a database's owner, which is stored beside the branch's own.
    withholdsPassword: caller.key.isRestricted || request.aurora === undefined,
    port: aurora.port,
    timeoutMs: aurora.timeout_ms,
    // A branch's first password is set whatever its role may do, so it is never for a restricted key.
    ...(caller.key.isRestricted
      ? { password: true }
      : { password: aurora.password ?? true, role: aurora.role }),
  };
}

async function describe(
  project: Project,
  caller: Caller,
  request: CreateRequest,
  made: NewBranch,
  warnings: string[],
): Promise<Omit<CreateResponse, 'operations'>> {
  const { cluster, id } = project;
  const { aurora } = request;
  const { name } = made.branch;
  const branch = await project.named(name);
  if (!branch) throw notFound('branch', name);
  assertMayUse(caller, branch);
  const manager = isStarted(request) ? await cluster.forBranch(name) : null;
  const inUse = manager && (await manager.databases.inUse());
  const { roles = [], databases = [] } = inUse ?? {};
  const wanted = aurora ?? (inUse ? likeliest(inUse, branch.isMasked) : {});
  const without = (): Access => routed(project, branch, withPassword(made, null));
  const access =
    manager || !caller.key.isRestricted
      ? await accessFor(project, caller, branch, wanted).catch((err: unknown) => {
          if (aurora?.role !== undefined || !isDbError(err, 'ROLE_PRIVILEGED')) throw err;
          warnings.push(`warning: the URL has no password: ${errorMessage(err)}`);
          return without();
        })
      : without();
  const server = manager && (await cluster.branches.server(name));
  return {
    branch: branchObject(id, branch),
    endpoints: server ? [endpointObject(project.options, branch, server)] : [],
    roles: roles.map((role) => roleObject(branch, role)),
    databases: databases.map((database) => databaseObject(branch, database)),
    connection_uris: manager
      ? connectionUris(access, parametersOf(project.options.gateway, branch.label, access.connection))
      : undefined,
    aurora: {
      branch: visible(caller, made.branch),
      access,
      directory: made.root,
      port: made.port,
      is_new: made.isNew,
      notice: [...made.notice],
      warnings,
    },
  };
}

/** Neon's request names no database. If the user has created just one, that and its owner are meant. */
function likeliest({ roles, databases, hasDefault }: InUse, isMasked: boolean): AccessOptions {
  const [first, ...others] = databases.filter(({ name }) => name !== DEFAULT_DATABASE);
  if (!first || (others.length > 0 && hasDefault)) return {};
  const canLogIn = roles.some(
    ({ name, canLogin, isPrivileged }) => name === first.owner && canLogin && !(isMasked && isPrivileged),
  );
  return { database: first.name, role: canLogIn ? first.owner : undefined };
}

function connectionUris(
  { url, connection }: Access,
  { host, role }: { host: string; role: string },
): CreateResponse['connection_uris'] {
  const { password, database } = connection;
  if (password === null) return undefined;
  return [
    { connection_uri: url, connection_parameters: { host, pooler_host: host, database, role, password } },
  ];
}
