/**
 * Steps that the starts of all terms share: undoing, folders, page agent, disk cache, and PostgreSQL.
 */
import { existsSync } from 'node:fs';
import { readFile, statfs } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, errnoWords, errorMessage } from '../../engine/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { RefusalLog } from '../../net/refusal-log.js';
import {
  newRunDirs,
  otherDataDirs,
  publishRun,
  removeDirectory,
  removeOtherRuns,
  type RunDirs,
  activatorSocketPath,
} from '../dirs.js';
import { settingValues } from '../files/named-files.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { pageinEnvironment, probePagein, type PageinEnvironment } from '../pagein/build.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import { defaultLimit, DiskCache, type CachedVolume } from '../pagein/disk-cache.js';
import { PageAgent, type PageSource, type SlotSource } from '../pagein/page-agent.js';
import { MapFiles } from '../pagein/files.js';
import type { Progress } from '../pagein/sweeper.js';
import type { VolumeSource } from '../pagein/volume-source.js';
import { refuseCustomRmgrs } from '../postgres/custom-rmgr.js';
import { freeSharedMemory } from '../postgres/former.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { PostgresProcess } from '../postgres/process.js';
import { insteadOfRefused } from '../postgres/settings.js';
import { findEdits } from '../settings/edits.js';
import { withoutEffect } from '../settings/without-effect.js';
import { untilStopped } from '../../net/time/waiting.js';
import type { RunContext } from './context.js';
import { withSettings } from './start-settings.js';
import { forgetTried } from './tried-postgres.js';

/** Timeout for one page: longer than a storage node's restart, shorter than a user would wait. */
const PAGE_TIMEOUT_MS = 60_000;
/** A disk with this much free has room for another data directory. */
const ROOMY_SHARE = 0.5;
const ROOMY_BYTES = 4 * 1024 ** 3;
/** DiskCacheOptions.restMs of a limit that the user has not set. */
const CACHE_REST_MS = 60_000;
/** Blocks of one request when a whole fork is read. */
const FORK_READ_BLOCKS = 1024;

type Step = () => Promise<void> | void;

/**
 * Runs `start`, which notes how to undo each of its steps; when it
 * fails they are undone, the last first, and its error is thrown.
 */
export async function undoing<T>(
  { log }: Pick<RunContext, 'log'>,
  start: (onFailure: (step: Step) => void) => Promise<T>,
): Promise<T> {
  const undo: Step[] = [];
  try {
    return await start((step) => undo.push(step));
  } catch (err) {
    for (const step of undo.reverse()) {
      try {
        await step();
      } catch (undoErr) {
        log.warn({ err: errorMessage(undoErr) }, 'after a failed start not everything could be undone');
      }
    }
    throw err;
  }
}

/**
 * Runs a step that makes files; a disk error gets a message and a hint. Throws COMPUTE_DISK, and as the step.
 */
export async function onDisk<T>({ dirs }: Pick<RunContext, 'dirs'>, step: () => T | Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (cause) {
    if (typeof (cause as NodeJS.ErrnoException).errno !== 'number') throw cause;
    throw new DbError(
      'COMPUTE_DISK',
      `could not make a data directory in "${dirs.root}": ${errnoWords(cause)}`,
      {
        reaction: 'usage',
        hint: 'It holds nothing that is not in the volume. Make room there, or let the account write to it; then start the compute again.',
        cause,
      },
    );
  }
}

/**
 * Makes new folders, which are removed when the start fails. Those of earlier terms go in the background once
 * PostgreSQL runs, but on a nearly full disk they go first: they may be what fills it. Throws COMPUTE_DISK.
 */
export async function directoriesOfStart(
  context: RunContext,
  onFailure: (step: Step) => void,
): Promise<RunDirs> {
  const { past, ofBranch, settings } = context.config;
  const isOnly = past?.session || (ofBranch && !existsSync(context.dirs.current));
  const dirs = await onDisk(context, () => newRunDirs(context.dirs, isOnly));
  onFailure(() => removeDirectory(path.dirname(dirs.data)));
  const { bavail, blocks, bsize } = await statfs(dirs.root);
  if (bavail * bsize < Math.min(blocks * bsize * ROOMY_SHARE, ROOMY_BYTES))
    await onDisk(context, async () =>
      removeOtherRuns(dirs, (await findEdits(dirs.current, settings))?.dataDir),
    );
  return dirs;
}

/** From now on these are the compute's folders; those of earlier lives go in the background. */
export function adoptDirectories(dirs: RunDirs, { log, install }: Pick<RunContext, 'log' | 'install'>): void {
  publishRun(dirs);
  const warn = (what: string) => (err: unknown) => log.warn({ err: errorMessage(err) }, what);
  const clear = async (): Promise<void> => {
    for (const dir of await otherDataDirs(dirs))
      await freeSharedMemory(install, dir).catch(warn('the shared memory of a killed PostgreSQL stays'));
    await removeOtherRuns(dirs);
  };
  clear().catch(warn('an old data directory could not be removed'));
}

function pageinOf({ pageinLibrary }: Pick<RunContext, 'pageinLibrary'>, dirs: RunDirs): PageinEnvironment {
  return {
    library: pageinLibrary,
    dataDir: dirs.data,
    mapsDir: dirs.maps,
    agentSocket: dirs.agentSocket,
    timeoutMs: PAGE_TIMEOUT_MS,
  };
}

/**
 * Makes the cache that keeps these folders within their limit; it is closed when the start fails. Null: there
 * is no limit.
 */
export async function makeDiskCache(
  context: RunContext,
  dirs: RunDirs,
  source: PageSource,
  onFailure: (step: Step) => void,
): Promise<DiskCache | null> {
  const { config, install, log } = context;
  const limitBytes = config.cacheBytes ?? (await defaultLimit(dirs.root));
  if (limitBytes === 0) return null;
  const restMs = config.cacheBytes === null ? CACHE_REST_MS : 0;
  const options = {
    install,
    pagein: pageinOf(context, dirs),
    source,
    limitBytes,
    restMs,
    pace: context.links.pace,
    log,
  };
  const cache = await onDisk(context, () => DiskCache.create(options));
  onFailure(() => cache.close());
  return cache;
}

/** The agent that answers the page-in library of these folders' PostgreSQL; closed when the start fails. */
export async function startAgent(
  { install, log }: Pick<RunContext, 'install' | 'log'>,
  dirs: RunDirs,
  {
    source,
    directories,
    slots,
  }: { source: PageSource; directories: DatabaseDirectories; slots?: SlotSource },
  onFailure: (step: Step) => void,
  onError?: (err: unknown) => void,
): Promise<PageAgent> {
  const refusals = new RefusalLog(log, 'page request');
  const agent = new PageAgent(source, {
    socketPath: dirs.agentSocket,
    owner: install.runAs,
    directories,
    slots,
    maps: new MapFiles(dirs.maps, dirs.data),
    onRefused: (err) => refusals.refused(dirs.agentSocket, err),
    ...(onError && { onError }),
  });
  await agent.start();
  onFailure(() => agent.close());
  return agent;
}

/**
 * PostgreSQL with the page-in library, once it lets sessions in; ended
 * when the start fails. Throws COMPUTE_PG_START, COMPUTE_CUSTOM_RMGR, COMPUTE_STOPPED.
 */
export async function startPostgres(
  context: RunContext,
  dirs: RunDirs,
  wanted: Record<string, string>,
  onFailure: (step: Step) => void,
  options: { walGate?: string; cache: DiskCache | null; stop: AbortSignal | undefined },
): Promise<PostgresProcess> {
  const { install, config } = context;
  const { walGate, cache, stop } = options;
  const env = pageinEnvironment({
    ...pageinOf(context, dirs),
    superuser: config.superuser,
    ...(walGate === undefined ? {} : { walGate }),
    ...(cache === null ? {} : { sweeps: cache.sweeps }),
    ...(config.past ? {} : { door: activatorSocketPath(config.socketDir, config.name) }),
  });
  const logFile = config.postgresLog ?? dirs.postgresLog;
  const settings = { ...insteadOfRefused(await settingValues(dirs.data), context.log), ...wanted };
  const where = "the compute's configuration";
  const given = Object.entries(config.settings).map(([name, value]) => [name, { value, where }] as const);
  context.notes.set('given', withoutEffect(given, settings));
  const postgres = await withSettings(context, dirs, settings, async (inUse) => {
    const server = { install, dataDir: dirs.data, settings: inUse };
    // The log of a compute of the past never reaches storage.
    if (!config.past) await untilStopped(refuseCustomRmgrs(server), stop);
    return PostgresProcess.start({ ...server, env, logFile }, stop);
  }).catch(async (err: unknown) => {
    await forgetTried(config); // a part of it may be missing, which the next start puts right
    throw err;
  });
  onFailure(() => postgres.kill());
  await assertPreloaded(context, postgres);
  return postgres;
}

/**
 * Without the library absent blocks would be zeros. It may not have been tried before this start, and a linker
 * that does not preload a library only warns. Throws CLUSTER_PAGEIN_UNUSABLE with the linker's message,
 * COMPUTE_PG_START.
 */
async function assertPreloaded(
  { config, install, pageinLibrary }: RunContext,
  { pid }: PostgresProcess,
): Promise<void> {
  if ((await readFile(`/proc/${pid}/maps`, 'latin1')).includes(pageinLibrary)) return;
  await forgetTried(config);
  await probePagein(pageinLibrary, install);
  throw new DbError('COMPUTE_PG_START', 'PostgreSQL runs without the page-in library', { reaction: 'retry' });
}

/** All blocks of a fork (an init fork has one, or none). Throws NODE_NONE_READABLE. */
export async function readWholeFork(reader: ReadRouter, fork: RelationFork, lsn: Lsn): Promise<Buffer> {
  const parts: Buffer[] = [];
  for (let blkno = 0; blkno < fork.nblocks; blkno += FORK_READ_BLOCKS) {
    const count = Math.min(FORK_READ_BLOCKS, fork.nblocks - blkno);
    parts.push(await reader.read('an init fork', (node) => node.getPages({ ...fork, blkno, count, lsn })));
  }
  return Buffer.concat(parts);
}

// ---- the progress of PostgreSQL and of storage, for the disk cache ----

/**
 * Timeout for storage nodes, which may have much log to work off; changed blocks stay until a later attempt
 * when it ends.
 */
const APPLIED_MS = 60_000;
/** How long to wait for the other nodes once the first has applied the log. */
const OTHERS_MS = 200;
/** How often, and how long, a replica is asked whether it has replayed what it had received. */
const REPLAY_POLL_MS = 50;
const REPLAY_MS = 60_000;

type Rows = Record<string, string>[];
export type FindProgress = (sessions: VolumeSessions, signal: AbortSignal) => Promise<Progress>;

/** Writes a message without meaning behind all records that there are, and flushes it, so that storage gets it. */
export const progressOfWriting: FindProgress = async (sessions) => {
  const lsn = await sessions.logMessage('aurora.cache', Buffer.alloc(0));
  const sql = 'select pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())::pg_catalog.text as xid';
  const [row] = (await sessions.run(sql)) as Rows;
  return { lsn, oldestXid: Number(BigInt.asUintN(32, BigInt(row!['xid']!))) };
};

/**
 * Waits until a replica has replayed what it had received, and with it the record that it was at. Pages must not be newer
 * than what it has replayed, so this is where they are read. Throws COMPUTE_SWEEPER when it takes too long.
 */
export const progressOfReplay: FindProgress = async (sessions, signal) => {
  const sql = `select pg_catalog.pg_last_wal_receive_lsn()::pg_catalog.text as received, pg_catalog.pg_last_wal_replay_lsn()::pg_catalog.text as replayed`;
  let received: Lsn | null = null;
  for (const deadline = performance.now() + REPLAY_MS; performance.now() < deadline;) {
    const [row] = (await sessions.run(sql)) as Rows;
    received ??= parseLsn(row!['received']!);
    const replayed = parseLsn(row!['replayed']!);
    // No transaction of its own changes anything.
    if (replayed >= received) return { lsn: replayed, oldestXid: 0 };
    await sleep(REPLAY_POLL_MS, undefined, { signal });
  }
  throw new DbError('COMPUTE_SWEEPER', 'the replica has not replayed yet what it had received');
};

export function cachedVolume(
  { config, links, reader, log }: RunContext,
  source: VolumeSource,
  agent: PageAgent,
  find: FindProgress,
): CachedVolume {
  const { socketDir, port, superuser } = config;
  const sessions = new VolumeSessions({ socketDir, port, superuser, log });
  const closing = new AbortController();
  return {
    progress: () => find(sessions, closing.signal),
    /** One node will do to read from; the others get some time, or it would have to answer for all. */
    async applied(lsn) {
      const nodes = links.connected().map((node) => node.waitApplied({ lsn, timeoutMs: APPLIED_MS }));
      const all = Promise.allSettled(nodes);
      await untilStopped(Promise.any(nodes), closing.signal);
      await Promise.race([all, sleep(OTHERS_MS)]);
    },
    size(rel, lsn) {
      const fork = { ...rel, fork: ForkNumber.main, lsn };
      const answer = reader.read('the size of a relation', (node) => node.relationSize(fork));
      return untilStopped(answer, closing.signal);
    },
    moveTo(lsn) {
      source.moveTo(lsn);
      agent.forget();
    },
    close() {
      closing.abort();
      return sessions.close();
    },
  };
}
