/**
 * Starts point-in-time computes, either named ones or those that last for one session such as psql's, and
 * words the messages for their users.
 */
import { randomInt } from 'node:crypto';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import type { PointInTimeConfig } from '../../compute/config.js';
import { controlSocketPath, fitsSocketPaths, type PointInTimeStatus } from '../../compute/control/status.js';
import { momentText } from '../../compute/run/moment.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatMicros, microsOfIso, parseMoment, type Moment } from '../../engine/moment.js';
import type { PointInTimeServer, StartPointInTime } from '../../psql/as-of.js';
import { parseCommandLine } from '../../psql/options.js';
import { creationAsLsn, assertNoFormer, inHistory, withFormerHint } from '../branches/create/former.js';
import { endDaemon, startDaemon } from '../daemons/daemon-process.js';
import { computeConfig } from '../daemons/start.js';
import { computesDirectory } from '../files/compute-directories.js';
import { clusterLayout, daemonLogFile } from '../directory/layout.js';
import type { StartHooks } from '../directory/lock.js';
import { whileStartingHere, whileStartingIn } from '../daemons/start-turn.js';
import { assertOwner } from '../directory/owner.js';
import { withCluster, type Context } from '../operation/context.js';
import { operationOf, type OperationRequest } from '../operation/operation.js';
import {
  clearUpPointInTime,
  clearUpSessionDirectories,
  forgetPointInTime,
  pointInTimeComputes,
} from '../records/point-in-time-records.js';
import { computeDaemonName, storagePid } from '../directory/running.js';
import { assertPortFree, freePort } from '../ports.js';
import { shellWord } from '../../base/shell-word.js';
import { memberTls } from '../tls/access.js';
import type { Reader } from './from-backups.js';

/**
 * The range of port numbers for sessions' computes, which listen only on a unix socket. No other server uses
 * such a low number, and a directory named after the number reserves it.
 */
const SESSION_PORTS = 1024;
const END_MS = 10_000;
const DEFAULT_EXPIRES_MS = 8 * 3_600_000;

export interface PointInTimeOptions extends OperationRequest {
  /** As parseMoment() takes it. */
  asOf: string;
  /** The compute is removed after this time. Default: 8 hours. */
  expiresMs?: number;
  /** Settings for PostgreSQL's command line. */
  settings?: Record<string, string>;
  /** See ComputeConfig; absent: as the cluster has it. */
  cacheBytes?: number | undefined;
  hooks?: StartHooks;
  /** See DaemonSpec. */
  onSpawned?: () => void;
  /** Stops a session's compute before this process ends. */
  done?: AbortSignal;
}

export interface NamedPointInTimeOptions extends PointInTimeOptions {
  name: string;
  /** Default: any free port. */
  port?: number | undefined;
  /** Accept writes, which no other compute sees. Default: false. */
  scratch?: boolean;
}

export interface StartedPointInTime {
  readonly name: string;
  /** Directory of its socket. */
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly past: PointInTimeStatus;
}

/**
 * Starts a compute that stays until it is stopped or expires. Throws USAGE_MOMENT, USAGE_COMPUTE_NAME,
 * CLUSTER_COMPUTE_EXISTS, CLUSTER_PORT_IN_USE, and what startSessionPointInTime throws.
 */
export async function startNamedPointInTime(options: NamedPointInTimeOptions): Promise<StartedPointInTime> {
  const { name, scratch = false } = options;
  const moment = parseMoment(options.asOf, new Date());
  assertNoFormer(options.root, moment, options.progress);
  return whileStartingIn(options, async (context) => {
    const former = pointInTimeComputes(context.layout).find((one) => one.name === name && one.pid === null);
    if (former) await forgetPointInTime(context.layout, former);
    // Imported here rather than at the top, so that sessions, which a user waits for, start without it.
    const { assertNewName } = await import('../computes/computes.js');
    assertNewName(context, name);
    const port = options.port ?? (await freePort());
    if (context.manifest.computes.some((compute) => compute.port === port))
      throw new DbError('CLUSTER_PORT_IN_USE', `port ${port} is another compute's`);
    await assertPortFree(port, 'Choose another one with -p, or none: then any that is free is taken.');
    const dir = path.join(computesDirectory(context.manifest.volume, context.manifest.computes), name);
    await fs.mkdir(path.dirname(dir), { recursive: true, mode: 0o711 });
    await fs.mkdir(dir, { mode: 0o711 });
    return start(
      context,
      { name, port, dir, moment: creationAsLsn(options.root, moment) },
      { scratch, session: false },
      options,
    );
  }).catch((err: unknown) => {
    // The compute would belong to the other branch, for listing and stopping, so the user has to name that
    // branch.
    throw withFormerHint(err, options.root, moment);
  });
}

/**
 * Starts a read-only compute for a session. It stops when `done` fires, or when this process exits for any
 * reason. A moment that the storage nodes no longer have is read from the backups, which can be
 * cancelled. Throws USAGE_MOMENT,
 * MOMENT_TOO_OLD, MOMENT_AHEAD, CLUSTER_NOT_RUNNING, CLUSTER_TIMEOUT, BACKUP_*, INTERRUPTED, and its daemon's error.
 */
export function startSessionPointInTime(options: PointInTimeOptions): Promise<StartedPointInTime> {
  const moment = parseMoment(options.asOf, new Date());
  assertOwner(clusterLayout(options.root));
  const startIn = async (root: string): Promise<StartedPointInTime> => {
    // A kept state may not have been started since the cluster was moved, and then has no directory for sockets.
    if (root !== options.root)
      await whileStartingHere(clusterLayout(root), { timeoutMs: operationOf(options).timeoutMs }, () =>
        Promise.resolve(),
      );
    return startSession(root, creationAsLsn(root, moment), options);
  };
  return inHistory(options.root, moment, startIn, options.warn).catch((err: unknown) => {
    if (!isDbError(err, 'MOMENT_TOO_OLD')) throw err;
    return startFromBackups(moment, err, options);
  });
}

/** The compute is an ordinary session's, with the same socket directory and settings, but reads another volume. */
async function startFromBackups(
  moment: Moment,
  tooOld: DbError,
  options: PointInTimeOptions,
): Promise<StartedPointInTime> {
  // The caller need not wait for a process any longer, and can show what is being done.
  options.onSpawned?.();
  const { startReader } = await import('./from-backups.js');
  const { expiresMs = DEFAULT_EXPIRES_MS } = options;
  const ended = new AbortController();
  options.done?.addEventListener('abort', () => ended.abort(), { once: true });
  try {
    const reader = await startReader(moment, tooOld, {
      ...operationOf(options),
      expiresMs,
      done: ended.signal,
    });
    if (options.done?.aborted) ended.abort();
    // Unencrypted backups lack private keys, and a socket needs none.
    const settings = { ...options.settings, ssl: 'off' };
    return await startSession(options.root, reader.moment, { ...options, settings }, reader);
  } catch (err) {
    ended.abort();
    throw err;
  }
}

function startSession(
  root: string,
  moment: Moment,
  options: PointInTimeOptions,
  reader?: Reader,
): Promise<StartedPointInTime> {
  return withCluster({ ...options, root }, async (context) => {
    const { volume, computes } = context.manifest;
    const directory = computesDirectory(volume, computes);
    await fs.mkdir(directory, { recursive: true, mode: 0o711 });
    const { port, dir, name } = await sessionDirectory(directory);
    const clearing = Promise.all([
      clearUpPointInTime(context.layout),
      clearUpSessionDirectories(context.layout, directory, computes),
    ]);
    const started = await start(
      context,
      { name, port, dir, moment, reader },
      { scratch: false, session: true, ...(reader && { backups: reader.backups }) },
      options,
    );
    await clearing;
    return started;
  });
}

async function sessionDirectory(directory: string): Promise<{ port: number; dir: string; name: string }> {
  for (let tries = SESSION_PORTS; tries > 0; tries--) {
    const port = randomInt(1, SESSION_PORTS);
    const name = `session-${port}`;
    const dir = path.join(directory, name);
    try {
      await fs.mkdir(dir, { mode: 0o711 });
      return { port, dir, name };
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'EEXIST') throw err;
    }
  }
  throw new DbError('CLUSTER_COMPUTES', 'too many point-in-time sessions are open');
}

/** Starts the daemon. If that fails, all of its files are removed. */
async function start(
  context: Context,
  compute: { name: string; port: number; dir: string; moment: Moment; reader?: Reader | undefined },
  kind: Pick<PointInTimeConfig, 'scratch' | 'session' | 'backups'>,
  { expiresMs = DEFAULT_EXPIRES_MS, settings, cacheBytes, hooks, onSpawned, done }: PointInTimeOptions,
): Promise<StartedPointInTime> {
  const { layout, manifest, timeoutMs } = context;
  const { name, port, dir, moment } = compute;
  const { volume } = manifest;
  const { socketDir: host, superuser: user } = volume;
  const daemon = computeDaemonName(name);
  const past: PointInTimeConfig = { ...kind, moment: momentText(moment), expiresAt: Date.now() + expiresMs };
  try {
    if (!fitsSocketPaths(host, name))
      throw new DbError('CLUSTER_DIR', `the path of the socket directory is too long: ${host}`);
    if (!manifest.storageNodes.some((node) => node.dir === '' || storagePid(layout, node.id) !== null))
      throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${layout.root}" is not running`, {
        hint: `Start it with: aurora start -D ${shellWord(layout.root)}`,
      });
    const tls = await memberTls(layout, volume, 'tool');
    const info = { name, role: 'replica', port, dir } as const;
    const config = {
      ...computeConfig(context, info, tls, { settings }),
      ...(cacheBytes !== undefined && { cacheBytes }),
      ...compute.reader?.config,
      past,
    };
    const logFile = kind.session ? path.join(dir, 'daemon.log') : daemonLogFile(layout, daemon);
    const spec = { name: daemon, runDir: layout.run, logFile, config, isTied: kind.session, done, onSpawned };
    const started = await startDaemon({ kind: 'compute', ...spec }, timeoutMs, 'ready', hooks?.signal);
    return { name, host, port, user, past: started.past! };
  } catch (err) {
    await endDaemon(layout.run, daemon, 'SIGKILL', END_MS);
    await forgetPointInTime(layout, { name, dir, socketDir: host, port });
    const control = controlSocketPath(host, name);
    if (existsSync(control)) await fs.rm(control, { force: true });
    if (isDbError(err, 'CLUSTER_TIMEOUT'))
      throw new DbError(
        'CLUSTER_TIMEOUT',
        `the compute as of that moment did not start within ${timeoutMs / 1000} s`,
      );
    throw err;
  }
}

/** Options that psql either refuses together with --as-of, or handles without a server. */
const ELSEWHERE = new Set(['h', 'p', 'V', '?', 'help']);

/**
 * `onSpawned` is called as soon as the server's process exists. Throws what startSessionPointInTime throws.
 */
async function sessionServer(
  root: string,
  asOf: string,
  warn: (line: string) => void,
  onSpawned?: () => void,
): Promise<PointInTimeServer> {
  const { host, port, user, past } = await startSessionPointInTime({ root, asOf, warn, onSpawned });
  for (const line of warningsOf(past)) warn(line);
  return { host, port, user, about: aboutMoment(past) };
}

/**
 * Returns the function with which psql starts a point-in-time compute. If the command line asks for one, its
 * process is spawned before this returns, so that it starts while the rest of psql loads. Any error is thrown
 * when psql asks for the server.
 */
export async function pointInTimeStarter(root: string, argv: string[]): Promise<StartPointInTime> {
  const wanted = momentIn(argv);
  if (wanted === null) return (asOf, warn) => sessionServer(root, asOf, warn);
  let server: Promise<PointInTimeServer>;
  const early: string[] = [];
  let print = (line: string): void => void early.push(line);
  await new Promise<void>((resolve) => {
    server = sessionServer(root, wanted, (line) => print(line), resolve);
    server.catch(() => resolve());
  });
  return (asOf, warn) => {
    if (asOf !== wanted) return sessionServer(root, asOf, warn);
    for (const line of early) warn(line);
    print = warn;
    return server;
  };
}

/**
 * Returns the value of --as-of on psql's command line; null if there is none, or if psql may not need a
 * server.
 */
function momentIn(argv: string[]): string | null {
  const parsed = parseCommandLine(argv);
  if ('problem' in parsed || parsed.options.some(([letter]) => ELSEWHERE.has(letter))) return null;
  const names = [
    ...parsed.operands,
    ...parsed.options.flatMap(([letter, value]) => (letter === 'd' ? value : [])),
  ];
  if (names.some((name) => /[=:]/.test(name))) return null;
  return parsed.options.findLast(([letter]) => letter === 'as-of')?.[1] ?? null;
}

/** Describes the moment that was found, for the user. */
export function aboutMoment({ lsn, committedAt, scratch }: PointInTimeStatus): string[] {
  const last = committedAt === null ? '' : `; the last transaction before is of ${localTime(committedAt)}`;
  const writes = scratch
    ? 'It accepts writes, which no other compute sees and which are lost when it stops.'
    : 'Nothing can be changed here.';
  return [`This is ${lsn}${last}.`, writes];
}

export function warningsOf({ preparedTransactions: count, clockWarning }: PointInTimeStatus): string[] {
  const clock = clockWarning === undefined ? [] : [clockWarning];
  if (count === 0) return clock;
  const who = count === 1 ? '1 prepared transaction holds its' : `${count} prepared transactions hold their`;
  return [...clock, `${who} locks at that moment, as pg_prepared_xacts shows`];
}

/** Formats a time in the local time zone, as PostgreSQL prints it. */
export function localTime(iso: string): string {
  return formatMicros(microsOfIso(iso));
}
