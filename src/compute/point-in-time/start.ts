/**
 * The start of a point-in-time compute: lease, data directory, settings and source of pages. Its WAL is not
 * shipped.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { logicalStateOf } from '../../engine/copies/logical-state.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { assertNotRefused } from '../replication/refusal.js';
import { majorOf } from '../../engine/majors.js';
import { ForkNumber } from '../../engine/wal/types.js';
import type { StorageClient } from '../../net/storage-client.js';
import { Borrower } from '../borrowing/borrower.js';
import type { ComputeConfig, PointInTimeConfig } from '../config.js';
import type { RunDirs } from '../dirs.js';
import { addBundle, singleFiles } from '../files/volume-bundles.js';
import { ALTERED_FILE, NAMED_FILES } from '../files/volume-files.js';
import { anyConnected } from '../nodes/waits.js';
import { isGone } from '../nodes/read-errors.js';
import type { ReadTiming } from '../nodes/read-timing.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { LeaseKeeper } from '../nodes/lease.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import type { CachedVolume, DiskCache } from '../pagein/disk-cache.js';
import { FirstReads } from '../pagein/first-reads.js';
import type { PageAgent, PageSource } from '../pagein/page-agent.js';
import { VolumeSource } from '../pagein/volume-source.js';
import type { PostgresProcess } from '../../postgres/process.js';
import { postgresSettings, standbySettings } from '../postgres/settings.js';
import { limitsWith, type Limits } from '../postgres/standby-limits.js';
import { writeBareLog } from '../primary/write-on.js';
import { makeStartPoint, type StartPoint } from '../primary/start-point.js';
import type { RunContext } from '../run/context.js';
import { directoriesOfStart, onDisk, undoing, useDirectories } from '../run/start-steps.js';
import { makeDiskCache, readWholeFork, startAgent } from '../run/start-paging.js';
import { startPostgres } from '../run/start-postgres.js';
import { readContents, synthesizeDataDir, type VolumeContents } from '../run/data-dir.js';
import { untilStopped } from '../../base/time/waiting.js';
import { findMoment, momentOf, pointInTimeLease } from '../run/moment.js';

const ASK_MS = 30_000;

/** The parts of a running point-in-time compute. */
export interface PointInTimeParts {
  dirs: RunDirs;
  /** The point in time. */
  lsn: Lsn;
  /** The latest time of a commit up to there, in microseconds since 1970. */
  committedAt: bigint | null;
  clockWarning: string | null;
  point: StartPoint;
  /** Prepared transactions that hold their locks there. */
  prepared: number;
  lease: LeaseKeeper;
  source: PointInTimeSource;
  agent: PageAgent;
  /** Null: the compute's disk has no limit. */
  cache: DiskCache | null;
  postgres: PostgresProcess;
  /** Null if it reads backups. */
  borrower: Borrower | null;
}

/**
 * Returns when PostgreSQL accepts sessions. `onGone` is called when storage no longer keeps that history.
 * Throws PAST_GONE, USAGE_MOMENT, NODE_*, COMPUTE_*, and then leaves nothing running.
 */
export async function startPointInTime(
  context: RunContext,
  past: PointInTimeConfig,
  onGone: (err: DbError) => void,
  stop: AbortSignal,
): Promise<PointInTimeParts> {
  const { config, links, reader, log } = context;
  const begun = performance.now();
  const sinceMs = (): number => Math.round(performance.now() - begun);
  return undoing(context, async (onFailure) => {
    const [dirs] = await Promise.all([
      directoriesOfStart(context, onFailure),
      anyConnected(links, config.electTimeoutMs, stop),
    ]);
    const connectedMs = sinceMs();
    const leaseName = pointInTimeLease(config.name);
    const wanted = { moment: momentOf(past.moment), lease: leaseName, timeoutMs: config.electTimeoutMs };
    const { lsn, committedAt, clockWarning } = await untilStopped(findMoment(context, wanted), stop);
    await assertNotRefused(config.followDir, config.volumeId, lsn);
    const lease = new LeaseKeeper(leaseName, links, () => lsn, log);
    onFailure(() => lease.close());
    await untilStopped(lease.take(), stop).catch((err: unknown) => {
      throw isDbError(err, 'NODE_HISTORY_GONE') ? historyGone(lsn, err) : err;
    });
    const [state, contents] = await untilStopped(
      Promise.all([
        reader.read('the control state', (node) => node.controlState({ lsn }, ASK_MS)),
        readContents(context, lsn),
      ]),
      stop,
    );
    const readMs = sinceMs();
    const point = makeStartPoint(state, lsn, Math.floor(Date.now() / 1000));
    // The last session's reads may be of any table, and each could cost an object of the backups.
    const readsDir = past.session && !past.backups ? config.socketDir : null;
    const source = new PointInTimeSource(reader, lsn, past.scratch, onGone, readsDir);
    const kept: VolumeContents = {
      frame: contents.frame,
      relations: (place) => source.whileKept(() => contents.relations(place)),
    };
    const directories = await makeDataDir(context, dirs, {
      lsn,
      point,
      contents: kept,
      isStandby: !past.scratch,
    });
    if (past.session && !majorOf(state).unknownSettings.includes('io_workers'))
      await startWithFewWorkers(dirs.data);
    const madeMs = sinceMs();
    const prepared = contents.frame.twoPhase.length;
    const settings = past.scratch
      ? scratchSettings(config, dirs, prepared && Math.max(prepared, state.parameters.maxPreparedXacts))
      : readOnlySettings(config, dirs, limitsWith(state.parameters, config.settings));
    const cache = await makeDiskCache(context, dirs, source, onFailure);
    const borrowing = {
      mapsDir: dirs.maps,
      start: { volume: config, postgresMajor: state.postgresMajor, lsn, isPrimary: past.scratch },
    };
    const borrower = past.backups ? null : await onDisk(context, () => new Borrower(context, borrowing));
    onFailure(() => borrower?.close());
    const agent = await startAgent(
      context,
      dirs,
      { source: cache ?? source, directories, loans: borrower },
      onFailure,
    );
    directories.makeAhead(source.firstFiles);
    const postgres = await startPostgres(context, dirs, settings, onFailure, { cache, stop });
    cache?.start({ ...cachedPointInTime(reader, lsn, past.scratch), evicted: () => agent.spareDisk() });
    const logical = past.scratch ? logicalStateOf(contents.frame.files) : null;
    if (logical?.isReleased === false)
      await untilStopped((await import('../logical/release.js')).releaseScratch(context, logical), stop);
    useDirectories(dirs, context);
    if (past.session)
      addOtherWorkers(dirs.data, postgres, (err) =>
        log.warn({ err: errorMessage(err) }, 'PostgreSQL keeps one I/O worker'),
      );
    lease.holdBy((node) => holdPages(past, { name: leaseName, lsn }, node));
    const { pid: postgresPid } = postgres;
    log.info(
      {
        lsn: formatLsn(lsn),
        scratch: past.scratch,
        prepared,
        postgresPid,
        connectedMs,
        readMs,
        madeMs,
        totalMs: sinceMs(),
      },
      'PostgreSQL is ready, as of a point in time',
    );
    return {
      dirs,
      lsn,
      committedAt,
      clockWarning,
      point,
      prepared,
      lease,
      source,
      agent,
      cache,
      postgres,
      borrower,
    };
  });
}

/** Once it runs, a point-in-time compute needs pages but no WAL. */
async function holdPages(
  { scratch, session, expiresAt }: PointInTimeConfig,
  lease: { name: string; lsn: Lsn },
  node: StorageClient,
): Promise<{ horizon: Lsn; ttlMs: number }> {
  const purpose = session
    ? 'a point-in-time session'
    : scratch
      ? 'a scratch compute'
      : 'a point-in-time compute';
  return node.holdPointInTime({ ...lease, purpose, leftMs: Math.max(1, expiresAt - Date.now()) }, ASK_MS);
}

async function makeDataDir(
  context: RunContext,
  dirs: RunDirs,
  at: { lsn: Lsn; point: StartPoint; contents: VolumeContents; isStandby: boolean },
): Promise<DatabaseDirectories> {
  const { install, reader } = context;
  const { lsn, point, contents, isStandby } = at;
  const { frame, relations } = contents;
  const signal = isStandby ? [{ name: 'standby.signal', content: Buffer.alloc(0) }] : [];
  const directories = await onDisk(context, () =>
    synthesizeDataDir({
      dirs,
      install,
      manifest: { ...frame, files: [...singleFiles(frame.files), ...signal] },
      relations,
      state: point.state,
      controlFile: point.controlFile,
      walSegments: [],
      keepStatistics: false,
      readFork: (fork) => readWholeFork(reader, fork, lsn),
    }),
  );
  await onDisk(context, () => writeBareLog(dirs.data, point, lsn, install.runAs));
  await onDisk(context, () => addBundle(context, dirs.data, frame.files, NAMED_FILES));
  return directories;
}

/**
 * The volume as the disk cache sees it. Reading changes only hint bits, so storage has every block of a
 * read-only compute. A scratch compute's own changes exist nowhere else, so they are never evicted.
 */
function cachedPointInTime(reader: ReadRouter, lsn: Lsn, scratch: boolean): CachedVolume {
  const size = (rel: Parameters<CachedVolume['size']>[0]): Promise<number | null> =>
    reader.read('the size of a relation', (node) =>
      node.relationSize({ ...rel, fork: ForkNumber.main, lsn }),
    );
  return {
    progress: () => Promise.resolve({ lsn, oldestXid: 0 }),
    applied: () => Promise.resolve(),
    size: scratch ? () => Promise.resolve(null) : size,
    moveTo: () => undefined,
    close: () => Promise.resolve(),
  };
}

/**
 * PostgreSQL starts its I/O workers one by one before it accepts a client, and our settings ask for many, for
 * scans of storage. So a session starts with one, and the others follow shortly after.
 */
const LINE = '\nio_workers = 1 # until the first question is answered\n';
/** The delay of the other workers: the first query comes at once, and needs the processors. */
const OTHERS_MS = 500;

async function startWithFewWorkers(dataDir: string): Promise<void> {
  const file = path.join(dataDir, ALTERED_FILE);
  if (existsSync(file)) await fs.appendFile(file, LINE);
}

/**
 * Raises the I/O workers to their setting. Never throws: without them scans are slower, but no answer changes.
 */
function addOtherWorkers(dataDir: string, postgres: PostgresProcess, onError: (err: unknown) => void): void {
  const add = async (): Promise<void> => {
    if (!postgres.running) return;
    const file = path.join(dataDir, ALTERED_FILE);
    const text = await fs.readFile(file, 'utf8');
    if (!text.includes(LINE)) return;
    await fs.writeFile(file, text.replace(LINE, ''));
    postgres.signal('SIGHUP');
  };
  setTimeout(() => void add().catch(onError), OTHERS_MS).unref();
}

/**
 * Settings for read-only and scratch computes: no standby streams their WAL, and the compute of a session is
 * reachable only through its socket.
 */
function forBoth({ past, host }: ComputeConfig): Record<string, string> {
  return {
    listen_addresses: past?.session ? '' : host,
    synchronous_standby_names: '',
    // There is no WAL before the start to summarize.
    summarize_wal: 'off',
  };
}

/**
 * The settings of a hot standby without a primary. It accepts readers at once and can write nothing, not even
 * a transaction id.
 */
function readOnlySettings(config: ComputeConfig, dirs: RunDirs, limits: Limits): Record<string, string> {
  return {
    ...standbySettings(config, dirs, { socketDir: config.socketDir, port: config.port }, limits),
    ...forBoth(config),
    primary_conninfo: '',
    // It writes no WAL.
    wal_buffers: '64kB',
    hot_standby_feedback: 'off',
  };
}

/** `prepared` is the number of prepared transactions, which PostgreSQL must allow or it does not start. */
function scratchSettings(config: ComputeConfig, dirs: RunDirs, prepared: number): Record<string, string> {
  return {
    ...postgresSettings(config, dirs),
    ...forBoth(config),
    ...(prepared > 0 && { max_prepared_transactions: String(prepared) }),
  };
}

/** Pages as of a point in time, for as long as the storage nodes keep them. */
class PointInTimeSource implements PageSource {
  private readonly volume: VolumeSource;
  private readonly first: FirstReads | null;

  /**
   * `onGone` is called when the history is no longer kept, so that no absent block can be fetched. `readsDir`
   * is the directory for the list of first reads; null unless this is the compute of a session.
   */
  constructor(
    reader: ReadRouter,
    private readonly lsn: Lsn,
    private readonly scratch: boolean,
    private readonly onGone: (err: DbError) => void,
    readsDir: string | null,
  ) {
    this.volume = new VolumeSource(reader, lsn, () => Promise.resolve());
    const fetch: PageSource['fetch'] = (...blocks) => this.volume.fetch(...blocks);
    this.first = readsDir === null ? null : new FirstReads(readsDir, fetch);
    void this.first?.begin();
  }

  fetch(path: string, firstBlock: number, count: number, timing?: ReadTiming): Promise<Buffer> {
    return this.whileKept(async () => {
      const ahead = await this.first?.take(path, firstBlock, count);
      if (ahead) timing?.tookAhead(firstBlock, count, timing.beginMs);
      return ahead ?? this.volume.fetch(path, firstBlock, count, timing);
    });
  }

  lsnOfFile(): Lsn {
    return this.lsn;
  }

  /** Makes any other point-in-time read. Throws PAST_GONE, and as `read`. */
  async whileKept<T>(read: () => Promise<T>): Promise<T> {
    try {
      return await read();
    } catch (err) {
      if (!isGone(err)) throw err;
      const gone = historyGone(this.lsn, err);
      this.onGone(gone);
      throw gone;
    }
  }

  get firstFiles(): string[] {
    return this.first?.files ?? [];
  }

  async close(): Promise<void> {
    await this.first?.end();
  }

  /** ALTER SYSTEM: the file is changed in the data directory, and nowhere else. */
  putFile(name: string): Promise<void> {
    if (this.scratch) return Promise.resolve();
    return Promise.reject(
      new DbError('COMPUTE_READ_ONLY', `"${name}" cannot be changed on a point-in-time compute`, {
        reaction: 'usage',
      }),
    );
  }
}

function historyGone(lsn: Lsn, cause: unknown): DbError {
  return new DbError('PAST_GONE', `the storage nodes do not keep history as of ${formatLsn(lsn)} any more`, {
    reaction: 'usage',
    hint: 'Choose a later moment.',
    cause,
  });
}
