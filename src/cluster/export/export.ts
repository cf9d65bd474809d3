/** Exports a volume as of one LSN into the data directory of a plain PostgreSQL. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { reachableBy } from '../../postgres/account.js';
import { creationAsLsn, inHistory } from '../branches/create/former.js';
import { postgresOf, type PgInstall } from '../../postgres/install.js';
import { DataDirFiles, writeDatabases, writeFrame } from '../../compute/run/data-dir.js';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import { resumeInDirectory } from '../../compute/logical/copies.js';
import { catalogsAt } from '../../compute/nodes/catalogs.js';
import { withFakeLsn } from '../../engine/control/index.js';
import { storedUnlogged } from '../../engine/copies/unlogged-file.js';
import { emptiedNames } from '../../engine/copies/unlogged.js';
import { inheritedNotice, withoutCronJobs } from '../../engine/copies/inherited.js';
import { assertComplete, logicalStateOf } from '../../engine/copies/logical-state.js';
import { subscriptionCatalog } from '../../engine/copies/subscriptions.js';
import { DbError, errnoWords } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { majorOf } from '../../engine/majors.js';
import type { Moment } from '../../engine/moment.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { databaseDir } from '../../engine/wal/relation-path.js';
import { shortBytes } from '../../terminal/units.js';
import { assertNotMasked } from '../records/branch-rules.js';
import { ExportDirectory, sync } from './directory.js';
import { copyPages, pageFiles, runsAtOnce } from './pages.js';
import { recoveringPoint, stoppedPoint } from './point.js';
import { plainFiles, settingsForLimits, writeBundles } from './settings.js';
import { ExportSource } from './source.js';

/** Disk space left free, so that PostgreSQL can start. */
const SPARE_BYTES = 64 * 1024 * 1024;
const SUSPENDED_CHECKS =
  'warning: while main follows a database, some CHECK constraints accept all rows, and so they do in this export. Export a branch to have them enforced.';
const NO_WORKERS = `warning: replay may enable subscriptions, so ${ALTERED_FILE} sets max_logical_replication_workers = 0. Remove that line once those that must not run are disabled.`;

export interface ExportOptions {
  /** The cluster's directory. */
  readonly root: string;
  /** The directory to create. If it exists, it must be empty. */
  readonly dataDir: string;
  /** The point in time to export; null means now. */
  readonly moment: Moment | null;
  readonly checksums: boolean;
  /** Creates a directory that starts by replaying the cluster's WAL, instead of one that is ready at once. */
  readonly forRecovery: boolean;
  /** Selects relations that get empty files, for a directory of which only the catalogs are read. */
  readonly leavesEmpty?: (fork: RelationFork) => boolean;
  /** Cancels the export and removes what it has written. */
  readonly stop: AbortSignal;
  onPages(done: number, total: number): void;
  /** Receives warnings for the user. */
  warn(line: string): void;
}

export interface Exported {
  readonly pgdata: string;
  /** The major version of PostgreSQL that can start on it. */
  readonly postgresMajor: number;
  /** The LSN that all files are as of. */
  readonly lsn: string;
  /** The account that owns the directory, if it is not the current one. */
  readonly owner: string | null;
  /** The first WAL segment that its recovery requests; null if it needs none. */
  readonly replayFrom: string | null;
  readonly files: number;
  readonly bytes: number;
  /** Messages about the subscriptions and jobs that were disabled in it, and the unlogged relations that are empty. */
  readonly notice: readonly string[];
}

/**
 * Creates a data directory that PostgreSQL starts as if after a clean shutdown. Everything is on disk when
 * this returns, and nothing is left if it throws: EXPORT_*, CLUSTER_*, NODE_*, MOMENT_*, or `stop`'s reason.
 */
export function exportCluster(options: ExportOptions): Promise<Exported> {
  const { root, moment, warn } = options;
  if (moment === null) return exportFrom(root, options);
  return inHistory(
    root,
    moment,
    (directory) => exportFrom(directory, { ...options, moment: creationAsLsn(directory, moment) }),
    warn,
  );
}

async function exportFrom(root: string, options: ExportOptions): Promise<Exported> {
  // Without its tables, the directory is an upgrade's own.
  if (!options.leavesEmpty) assertNotMasked(root, 'an export');
  await using source = await ExportSource.open(root, options.stop, options.warn);
  const install = await postgresOf(source.volume);
  const directory = ExportDirectory.claim(options.dataDir, install.runAs);
  try {
    return await fill(directory, source, install, options);
  } catch (err) {
    directory.undo();
    throw onDisk(err, options.dataDir);
  }
}

async function fill(
  directory: ExportDirectory,
  source: ExportSource,
  install: PgInstall,
  options: ExportOptions,
): Promise<Exported> {
  const { stop, warn } = options;
  const { dir } = directory;
  const owner = install.runAs;
  const makePoint = options.forRecovery ? recoveringPoint : stoppedPoint;
  const point = await makePoint(source, options.moment, options.checksums);
  const { lsn: at, state } = point;
  const manifest = await source.read('the list of relations', (node) => node.manifest({ lsn: at }));
  const catalogs = catalogsAt(source, manifest);
  // PostgreSQL's recovery would empty them anyway.
  const unlogged = options.forRecovery ? null : storedUnlogged(manifest.files, source.volume.volumeId, state);
  const emptied = (): Promise<string[]> => emptiedNames(catalogs, manifest.relations, unlogged, state);
  const copy = { catalogs, files: manifest.files, state, emptied };
  const relations = manifest.relations.map((fork) =>
    options.leavesEmpty?.(fork) ? { ...fork, nblocks: 0 } : fork,
  );
  const frame = {
    ...point,
    manifest: { ...manifest, relations, files: await plainFiles(withoutCronJobs(copy), warn) },
  };
  const notice = await inheritedNotice(copy);
  const logical = logicalStateOf(copy.files);
  if (!options.forRecovery) assertComplete(logical);
  // A directory that replays WAL must have the very pages that it was written for.
  if (options.forRecovery && logical?.hasSuspendedChecks) notice.push(SUSPENDED_CHECKS);
  // The WAL that it replays may enable a subscription again, or bring a new one.
  const mayEnable = point.wanted !== null && (await hasSubscriptions(source, [at, point.wanted]));

  const files = [...pageFiles(source, frame, at, unlogged)];
  const total = files.reduce((sum, { pages }) => sum + pages, 0);
  await requireSpace(dir, total * BLCKSZ + state.segmentSize);
  const writer = new DataDirFiles(dir, owner);
  writeFrame(writer, frame);
  writeDatabases(writer, manifest, state);
  if (options.forRecovery) writer.write('recovery.signal', '');
  for (const directoryOf of new Set(
    manifest.relations.map((fork) => databaseDir(fork.spcOid, fork.dbOid, state)),
  ))
    writer.mkdir(directoryOf);
  const { secret } = source;
  await writeBundles(dir, { files: manifest.files, secret, install, isClean: point.keepStatistics, warn });
  const limits = {
    ...point.limits,
    max_prepared_transactions: Math.max(
      manifest.twoPhase.length,
      point.limits.max_prepared_transactions ?? 0,
    ),
  };
  // Without it PostgreSQL treats them as damaged during recovery.
  const inPlace = manifest.tablespaces.length === 0 ? '' : 'allow_in_place_tablespaces = on\n';
  const noWorkers = mayEnable ? 'max_logical_replication_workers = 0\n' : '';
  await fs.appendFile(
    path.join(dir, ALTERED_FILE),
    inPlace + noWorkers + (await settingsForLimits(install, dir, limits)),
  );
  await sync(dir, true);

  let done = 0;
  await copyPages(files, {
    dataDir: dir,
    owner,
    checksums: options.checksums,
    atOnce: runsAtOnce(source.nodes),
    stop,
    onPages: (count) => options.onPages((done += count), total),
  });
  await sync(dir, false);
  stop.throwIfAborted();
  await directory.complete(
    unlogged ? withFakeLsn(point.controlFile, unlogged.fakeLsn) : point.controlFile,
    owner,
  );
  if (!options.forRecovery && logical?.isReleased === false)
    notice.push(...(await resumeInDirectory(install, dir, logical)));
  if (owner && !(await reachableBy(owner, path.join(dir, 'PG_VERSION'))))
    warn(
      `account "${owner.name}", which owns ${dir}, cannot reach it: it lacks search permission on a parent directory`,
    );
  return {
    pgdata: dir,
    postgresMajor: majorOf(state).postgresMajor,
    lsn: formatLsn(at),
    owner: owner?.name ?? null,
    replayFrom: point.replayFrom,
    files: writer.files + files.length,
    bytes: total * BLCKSZ,
    notice: mayEnable ? [...notice, NO_WORKERS] : notice,
  };
}

/** Whether pg_subscription has any page at one of these LSNs. */
async function hasSubscriptions(source: ExportSource, lsns: readonly Lsn[]): Promise<boolean> {
  for (const lsn of lsns) {
    const frame = await source.read('the list of databases', (node) => node.manifest({ lsn }));
    if ((await catalogsAt(source, frame).pages(subscriptionCatalog(frame.relmaps))).length > 0) return true;
  }
  return false;
}

async function requireSpace(dir: string, bytes: number): Promise<void> {
  const { bavail, frsize } = await fs.statfs(dir);
  const free = bavail * frsize;
  if (free >= bytes + SPARE_BYTES) return;
  throw new DbError(
    'EXPORT_NO_SPACE',
    `the data directory needs ${shortBytes(bytes)}, and ${shortBytes(free)} are free where "${dir}" is`,
    {
      hint: 'Specify a directory on another disk, or free some space.',
    },
  );
}

/** Turns an error of the file system into EXPORT_DISK. */
function onDisk(err: unknown, dataDir: string): unknown {
  if (typeof (err as NodeJS.ErrnoException).errno !== 'number') return err;
  return new DbError('EXPORT_DISK', `could not write to "${dataDir}": ${errnoWords(err)}`, { cause: err });
}
