/**
 * The facade's operations on branches, carried out by an API server. They have the same arguments, results and
 * errors, so commands and the library use either. Directories and process IDs are those of the server's host.
 */
import type { Access } from '../../cluster/branches/access.js';
import type { ListedBranch } from '../../cluster/branches/list/list.js';
import { splitAtMoment } from '../../cluster/branches/registry/names.js';
import type { RestoredBranch } from '../../cluster/restore/of-branch.js';
import type { ShownBranch } from '../../cluster/branches/registry/shown.js';
import type {
  BranchDetails,
  Branches,
  DeleteOptions,
  NewBranch,
  NewBranchOptions,
  ResetOptions,
} from '../../cluster/manager/branches.js';
import type { SchemaDiff, SchemaDiffOptions } from '../../cluster/manager/databases.js';
import type { OperationOptions } from '../../cluster/manager/operation.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn } from '../../engine/lsn.js';
import { parseMoment } from '../../engine/moment.js';
import type {
  BranchObject,
  ChangeResponse,
  CreateRequest,
  CreateResponse,
  DiffResponse,
  ListResponse,
  RestoreRequest,
  UpdateRequest,
  UriResponse,
} from '../schemas.js';
import { ApiConnection, type ApiAddress } from './connection.js';

type Restored = Pick<RestoredBranch, 'branch' | 'from' | 'keptAs' | 'notice'>;

/** What both a ClusterManager's `branches` and RemoteBranches can do. */
export interface BranchService extends Pick<
  Branches,
  'create' | 'list' | 'get' | 'nameOf' | 'rename' | 'protect' | 'setExpiration' | 'setDestinations' | 'delete'
> {
  reset(name: string, options?: ResetOptions): Promise<Restored>;
  restore(name: string, source: string, options?: ResetOptions): Promise<Restored>;
}

/** A branch, now or at a moment. */
interface Source {
  readonly branch: BranchObject;
  readonly lsn?: string;
  readonly timestamp?: string;
}

type Listeners = Pick<OperationOptions, 'signal' | 'warn'>;

/** The server's limit. */
const TIMEOUT_MS_MAX = 600_000;

export class RemoteBranches implements BranchService {
  private readonly connection: ApiConnection;
  private projectPath: string | undefined;

  /** Throws USAGE_API_URL, USAGE_API_KEY, USAGE_TLS_REQUIRED. */
  constructor(address: ApiAddress) {
    this.connection = new ApiConnection(address);
  }

  /** A restricted key always gets a password for the branch, and never the superuser's. */
  async create(name: string, options: NewBranchOptions = {}): Promise<NewBranch> {
    const { parent = 'main', start = true, suspendAfterMs, signal, warn } = options;
    if (Object.keys(options.settings ?? {}).length > 0)
      throw new DbError('USAGE_BRANCH', "settings for a branch's server cannot be given through the API", {
        hint: 'Use ALTER SYSTEM or ALTER DATABASE in the branch.',
      });
    const { branch, lsn, timestamp } = sourceIn(await this.all(options), parent);
    const seconds = suspendAfterMs === undefined ? -1 : Math.ceil(suspendAfterMs / 1000);
    const body: CreateRequest = {
      branch: {
        name,
        parent_id: branch.id,
        parent_lsn: lsn,
        parent_timestamp: timestamp,
        expires_at: options.expiresAt?.toISOString(),
      },
      endpoints: [{ type: 'read_write', suspend_timeout_seconds: seconds }],
      aurora: {
        start,
        if_not_exists: options.ifNotExists ?? false,
        database: options.database,
        role: options.role,
        password: options.password ?? false,
        init_sql: options.initSql,
        allowed_destinations: options.allowedDestinations && [...options.allowedDestinations],
        port: options.port,
        timeout_ms: timeoutOf(options),
      },
    };
    const path = `${await this.project(options)}/branches`;
    const request = { method: 'POST', path, body, isRepeatable: options.ifNotExists, signal, warn } as const;
    const { aurora } = await this.connection.send<CreateResponse>({
      ...request,
      isUnlimited: options.initSql !== undefined,
    });
    for (const line of aurora.warnings) warn?.(line);
    const { directory: root, port, is_new: isNew, notice } = aurora;
    return { ...aurora.access, branch: aurora.branch, root, port, isNew, notice, clockWarning: null };
  }

  async list(options: OperationOptions = {}): Promise<ListedBranch[]> {
    return (await this.all(options, { aurora: 'true' })).flatMap(({ aurora }) => aurora ?? []);
  }

  async nameOf(label: string): Promise<string | null> {
    return (await this.list()).find((one) => one.label === label)?.name ?? null;
  }

  /** The URL is null if the key may not connect to the branch, or has no role there. */
  async get(name: string, options: Parameters<Branches['get']>[1] = {}): Promise<BranchDetails> {
    const { role, database, signal, warn } = options;
    const { id, current_state: state } = branchIn(await this.all(options), name);
    const project = await this.project(options);
    const read = <T>(path: string, query: Record<string, string | undefined>): Promise<T> =>
      this.connection.send<T>({ method: 'GET', path: project + path, query, signal, warn });
    let access: Access | undefined;
    try {
      const query = { branch_id: id, role_name: role, database_name: database, aurora_start: 'false' };
      if (state === 'ready') access = (await read<UriResponse>('/connection_uri', query)).aurora;
    } catch (err) {
      if (!isDbError(err) || !['API_FORBIDDEN', 'ROLE_PRIVILEGED'].includes(err.code) || role !== undefined)
        throw err;
      warn?.(`warning: there is no URL: ${err.message}`);
    }
    const { branch } = await read<{ branch: BranchObject }>(`/branches/${id}`, { aurora: 'true' });
    return { ...branch.aurora!, url: null, jdbcUrl: null, connection: null, ...access };
  }

  reset(name: string, options: ResetOptions = {}): Promise<Restored> {
    return this.restore(name, '^parent', options);
  }

  async restore(name: string, source: string, options: ResetOptions = {}): Promise<Restored> {
    const { preserveAs, initSql, signal, warn, progress } = options;
    const all = await this.all(options);
    const target = branchIn(all, name);
    if (target.default)
      throw new DbError('BRANCH_PROTECTED', 'cannot reset or restore the main branch with this command', {
        hint: 'Restore it with: aurora restore --to MOMENT',
      });
    const from = sourceIn(all, source, target);
    const body: RestoreRequest = {
      source_branch_id: from.branch.id,
      source_lsn: from.lsn,
      source_timestamp: from.timestamp,
      preserve_under_name: preserveAs,
      aurora: { init_sql: initSql, timeout_ms: timeoutOf(options) },
    };
    const { aurora } = await this.connection.send<ChangeResponse>({
      method: 'POST',
      path: `${await this.project(options)}/branches/${target.id}/restore`,
      body,
      // Otherwise each attempt would keep a state.
      isRepeatable: preserveAs === undefined && from.branch !== target,
      isUnlimited: from.branch !== target,
      signal,
      warn,
    });
    for (const line of aurora.notice) progress?.(line);
    return {
      branch: aurora.branch,
      from: from.branch.name,
      keptAs: aurora.kept_as ?? null,
      notice: aurora.notice,
    };
  }

  rename(name: string, newName: string): Promise<void> {
    return this.update(name, { name: newName });
  }

  protect(name: string, isProtected = true): Promise<void> {
    return this.update(name, { protected: isProtected });
  }

  setExpiration(name: string, expiresAt: Date | null): Promise<void> {
    return this.update(name, { expires_at: expiresAt?.toISOString() ?? null });
  }

  setDestinations(name: string, destinations: readonly string[]): Promise<void> {
    return this.update(name, {}, { allowed_destinations: [...destinations] });
  }

  async delete(name: string, options: DeleteOptions = {}): Promise<ShownBranch | null> {
    const { ifExists = false, signal, warn } = options;
    try {
      const { id } = branchIn(await this.all(options), name);
      const path = `${await this.project(options)}/branches/${id}`;
      const request = { method: 'DELETE', path, isRepeatable: ifExists, signal, warn } as const;
      const { aurora } = await this.connection.send<ChangeResponse>(request);
      for (const line of aurora.notice) warn?.(line);
      return aurora.branch;
    } catch (err) {
      if (ifExists && isDbError(err, 'BRANCH_UNKNOWN')) return null;
      throw err;
    }
  }

  /** As a ClusterManager's databases.diffSchemas(). */
  async diffSchemas(from: string, to: string, options: SchemaDiffOptions = {}): Promise<SchemaDiff> {
    const { database, signal, warn } = options;
    const all = await this.all(options);
    const [base, { branch, lsn, timestamp }] = [sourceIn(all, from), sourceIn(all, to)];
    const ofBase = { base_branch_id: base.branch.id, base_lsn: base.lsn, base_timestamp: base.timestamp };
    const { aurora } = await this.connection.send<DiffResponse>({
      method: 'GET',
      path: `${await this.project(options)}/branches/${branch.id}/compare_schema`,
      query: { ...ofBase, lsn, timestamp, db_name: database },
      signal,
      warn,
    });
    for (const line of aurora.warnings) warn?.(line);
    return { databases: aurora.databases };
  }

  private async update(
    name: string,
    branch: UpdateRequest['branch'],
    aurora?: UpdateRequest['aurora'],
  ): Promise<void> {
    const { id } = branchIn(await this.all({}), name);
    const path = `${await this.project({})}/branches/${id}`;
    await this.connection.send({ method: 'PATCH', path, body: { branch, aurora }, isRepeatable: true });
  }

  private async all({ signal, warn }: Listeners, more: Record<string, string> = {}): Promise<BranchObject[]> {
    const path = `${await this.project({ signal, warn })}/branches`;
    const query = { sort_by: 'name', sort_order: 'asc', ...more };
    return (await this.connection.send<ListResponse>({ method: 'GET', path, query, signal, warn })).branches;
  }

  /** Returns the path of the server's one project. */
  private async project({ signal, warn }: Listeners): Promise<string> {
    if (this.projectPath !== undefined) return this.projectPath;
    const request = { method: 'GET', path: '/projects', signal, warn } as const;
    const { projects } = await this.connection.send<{ projects: [{ id: string }] }>(request);
    return (this.projectPath = `/projects/${encodeURIComponent(projects[0].id)}`);
  }
}

function timeoutOf({ timeoutMs }: OperationOptions): number | undefined {
  return timeoutMs && Math.min(Math.ceil(timeoutMs), TIMEOUT_MS_MAX);
}

function branchIn(all: readonly BranchObject[], name: string): BranchObject {
  const branch = all.find((one) => one.name === name);
  if (branch) return branch;
  throw new DbError('BRANCH_UNKNOWN', `there is no branch "${name}"`, {
    hint: `There are: ${all.map((one) => one.name).join(', ')}`,
  });
}

/** Resolves BRANCH[@MOMENT], with this host's time zone. With a target, BRANCH may be ^self or ^parent. */
function sourceIn(all: readonly BranchObject[], text: string, target?: BranchObject): Source {
  const { name, asOf } = splitAtMoment(text, (part) => all.some((one) => one.name === part));
  const branch =
    target && name === '^self'
      ? target
      : target && name === '^parent'
        ? all.find(({ id }) => id === target.parent_id)
        : branchIn(all, name);
  if (!branch)
    throw new DbError('BRANCH_NO_PARENT', `the parent of branch "${target!.name}" no longer exists`);
  if (asOf === null) return { branch };
  const moment = parseMoment(asOf, new Date());
  if (moment.kind === 'lsn') return { branch, lsn: formatLsn(moment.lsn) };
  const micros = String(((moment.micros % 1000n) + 1000n) % 1000n).padStart(3, '0');
  return {
    branch,
    timestamp: new Date(Number(moment.micros / 1000n)).toISOString().replace('Z', `${micros}Z`),
  };
}
