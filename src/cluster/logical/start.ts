/** Creates a cluster that follows one database by logical replication, or gives such a cluster its source again. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FollowStatus } from '../../compute/control/status.js';
import { removalAdvice } from '../../compute/logical/source/publication.js';
import { majorWith } from '../../engine/majors.js';
import { defaultMajor, findPostgres, postgresOf, type PgInstall } from '../../postgres/install.js';
import { refuseFor } from '../../postgres/needs.js';
import { readLogicalSource, writeLogicalSource } from '../../compute/replication/logical-source.js';
import { sourceName } from '../../compute/replication/source.js';
import { FOLLOWER_SLOT_PREFIX } from '../../engine/control/slots.js';
import type { Exclusions } from '../../engine/copies/logical-state.js';
import { DbError, isDbError, type ErrorCode } from '../../base/errors.js';
import { createCluster, type ClusterOptions } from '../create/create.js';
import { startCluster } from '../daemons/start.js';
import { operationOf, type Operation } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { assertEmpty } from '../files/new-directory.js';
import { awaitWriter, notFollowing, restartFollower } from '../follow/follower.js';
import { ownSlot, resolveSource, type SourceOptions } from '../follow/source-url.js';
import { assertPortFree } from '../ports.js';
import { followsLogically } from '../status/mode.js';
import { withWriter } from '../status/writer.js';
import { checkSource, wantsPassword, type Checked } from './check.js';

/** Not "postgres": at most services that is an ordinary role, which owns the application's tables. */
const SUPERUSER = 'aurora_admin';
const REFRESH_MS = 300_000;
const PROGRESS_MS = 250;
/** The pause before PostgreSQL starts another apply worker. Replicas have the same, and would warn of any other. */
const SETTINGS = ['-c', 'wal_retrieve_retry_interval=200ms'];

export interface LogicalOptions {
  /** If either is given, both replace the exclusions of a cluster that exists. */
  readonly excludedSchemas?: readonly string[] | undefined;
  readonly excludedTables?: readonly string[] | undefined;
  /** The interval at which what replication does not carry is copied again. Default: as before, or 5 minutes. */
  readonly refreshMs?: number | undefined;
  /** Use the locale C.UTF-8 if this host lacks the database's. */
  ignoresCollations?: boolean | undefined;
}

export interface StartOptions
  extends Operation, LogicalOptions, Omit<ClusterOptions & SourceOptions, keyof Operation> {
  readonly url: string;
}

interface Examined extends Checked {
  readonly connection: string;
  readonly exclusions: Exclusions;
}

/** Changes nothing. Throws FOLLOW_OBSTACLE, FOLLOW_NO_SOURCE, VOLUME_NOT_FOLLOWING, USAGE_*. */
export async function examineSource(options: StartOptions): Promise<Examined> {
  const { root, progress, excludedSchemas, excludedTables, ignoresCollations = false } = options;
  const layout = clusterLayout(root);
  const isNew = !existsSync(layout.manifest);
  if (!isNew && !(await followsLogically(root)))
    throw new DbError('VOLUME_NOT_FOLLOWING', 'main does not follow a database by logical replication', {
      reaction: 'usage',
      hint: 'For a new copy, give an empty directory.',
    });
  const before = isNew
    ? null
    : ((await readLogicalSource(layout.follow)) ??
      (await withWriter(root, (writer) => writer?.status?.follow?.logical)));
  const given = { schemas: excludedSchemas ?? [], tables: excludedTables ?? [] };
  if ([...given.schemas, ...given.tables].some((pattern) => /^$|^\.|\.$/.test(pattern)))
    throw new DbError('USAGE_ARGUMENTS', 'an exclusion needs a name, such as "audit" or "public.log_*"');
  const areExclusionsGiven = Boolean(excludedSchemas ?? excludedTables);
  const exclusions = before && !areExclusionsGiven ? before.exclusions : given;
  const connection = await resolveSource(options.url, options, wantsPassword);
  progress(`checking ${sourceName({ connection })}`);
  const installFor = async (sourceMajor: number): Promise<PgInstall> => {
    if (!isNew) return postgresOf(Cluster.use(root, ({ manifest }) => manifest.volume));
    // Main's pg_dump reads the schema, and it refuses a later server.
    const wishes = { bindir: options.pgBindir, user: options.runAs };
    const served = majorWith('postgresMajor', sourceMajor) ? sourceMajor : 0;
    const postgresMajor = Math.max(served, (await defaultMajor(wishes)).postgresMajor);
    return findPostgres({ ...wishes, postgresMajor, progress });
  };
  const name = isNew ? `${FOLLOWER_SLOT_PREFIX}check` : ownSlot(layout);
  const checked = await checkSource({
    connection,
    name,
    exclusions,
    areExclusionsGiven,
    installFor,
    isNew,
    ignoresCollations,
  });
  if (before && before.database !== checked.database)
    throw new DbError(
      'USAGE_CONNECTION',
      `main follows database "${before.database}", not "${checked.database}"`,
      {
        hint: 'For another database, give an empty directory.',
      },
    );
  return { ...checked, connection, exclusions };
}

/** Returns when main is a consistent copy. The daemon makes it, and continues if this process ends. */
export async function startLogical(options: StartOptions): Promise<FollowStatus> {
  const { root, progress, warn } = options;
  const layout = clusterLayout(root);
  const isNew = !existsSync(layout.manifest);
  if (isNew) {
    assertEmpty(layout.root);
    await assertPortFree(options.port, 'Choose another one with -p.');
  }
  const { connection, exclusions, systemId, database, initdbArgs, notice, postgresMajor } =
    await examineSource(options);
  for (const line of notice) warn(line);
  if (isNew)
    await createCluster({
      ...options,
      postgresMajor,
      superuser: SUPERUSER,
      authLocal: 'trust',
      authHost: 'scram-sha-256',
      password: null,
      initdbArgs: [...initdbArgs, ...SETTINGS],
      database: database === 'postgres' ? undefined : database,
    });
  const slot = ownSlot(layout);
  await whileChanging(layout, async () => {
    const { volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
    const former = await readLogicalSource(layout.follow);
    // At the same address, the former source was upgraded or replaced, and the advice would drop the new slot.
    if (
      former?.connection &&
      former.systemId !== systemId &&
      sourceName({ connection: former.connection }) !== sourceName({ connection })
    )
      warn(`warning: the former source keeps WAL until you run there: ${removalAdvice(former.slot)}`);
    const refreshMs = options.refreshMs ?? former?.refreshMs ?? REFRESH_MS;
    const source = {
      volumeId,
      connection,
      isStopped: false,
      systemId,
      database,
      slot,
      exclusions,
      refreshMs,
    };
    await writeLogicalSource(layout.follow, source);
  });
  progress(
    `the source gets a replication slot, a publication for each table and, if the role may, event triggers, all named "${slot}...", until "aurora follow stop"`,
  );
  await startCluster(operationOf(options)).catch(async (err: unknown) => {
    if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
    await restartFollower(options);
  });
  progress('the cluster continues if this command is interrupted');
  const status = await awaitConsistent(options);
  refuseFor(
    status.logical!.notFollowed.flatMap(({ object, reason, kind }) =>
      kind === 'lasting' ? `${object}: ${reason}` : [],
    ),
    'FOLLOW_OBSTACLE',
    'cannot follow all of the source',
    'The rest is followed. Remove the cause, or run the command again with --exclude-table.',
  );
  return status;
}

/** The time of a copy does not count. Throws the reason why main cannot follow, VOLUME_NOT_FOLLOWING, CLUSTER_*. */
export async function awaitConsistent(operation: Operation): Promise<FollowStatus> {
  for (let shown: string | null = null; ;) {
    const status = await awaitWriter(operation, 'main is not a consistent copy yet', ({ follow, state }) => {
      if (state === 'starting') return null;
      if (!follow?.logical) throw notFollowing();
      if (follow.state === 'failed' || follow.state === 'stopped')
        throw new DbError(follow.code as ErrorCode, follow.problem!, {
          hint: follow.hint ?? 'The cluster keeps trying, until "aurora follow stop".',
        });
      return follow.state === 'streaming' || follow.state === 'copying' ? follow : null;
    });
    if (status.state === 'streaming') return status;
    if (status.problem !== shown) operation.progress((shown = status.problem!));
    await sleep(PROGRESS_MS);
  }
}
