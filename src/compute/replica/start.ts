/** The start of a replica, from the search for a checkpoint to a hot standby that accepts queries. */
import path from 'node:path';
import { historyFile } from '../../engine/copies/timeline.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import { relaySocketDir, type RunDirs } from '../dirs.js';
import { settingsFilesIn } from '../settings/edits.js';
import { takeEdits } from '../settings/take-edits.js';
import { isGone } from '../nodes/read-errors.js';
import type { LeaseKeeper } from '../nodes/lease.js';
import { readUnchanged } from '../nodes/unchanged.js';
import { LogRelay } from './log-relay.js';
import type { DiskCache } from '../pagein/disk-cache.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import type { PageAgent, PageSource } from '../pagein/page-agent.js';
import { standbySettings } from '../postgres/settings.js';
import { delayOfStart, RestartLease } from './apply-delay.js';
import { readPosition, writePosition } from '../run/replay-position.js';
import { newestFiles, noteSettingsFiles, type VolumeFiles } from './settings-files.js';
import { addSlots, lastSlots } from './own-slots.js';
import { addOtherFiles } from '../run/last-files.js';
import { settingsForSlots } from '../slots/slots-at-start.js';
import { lastStatistics } from './statistics.js';
import { writeFiles } from '../files/file-bundle.js';
import { findReplicaPoint, type ReplicaPoint } from './start-point.js';
import { ReplicationServer } from '../replication/server.js';
import { Timelines } from '../replication/timelines.js';
import { readControlFile, limitsWith, type Limits } from '../postgres/standby-limits.js';
import { onDisk, undoing, useDirectories } from '../run/start-steps.js';
import { beginLocally, warmerOfStart } from '../run/start-warm.js';
import type { CacheWarmer } from '../warm/cache-warmer.js';
import { committedWal } from '../warm/committed-wal.js';
import { Borrower } from '../borrowing/borrower.js';
import { ReadLsn } from '../pagein/read-lsn.js';
import { makeDiskCache, readWholeFork, startAgent } from '../run/start-paging.js';
import { startPostgres } from '../run/start-postgres.js';
import { cachedVolume, progressOfReplay } from '../run/cache-progress.js';
import type { PostgresProcess } from '../../postgres/process.js';
import { readContents, synthesizeDataDir } from '../run/data-dir.js';
import { untilStopped } from '../../base/time/waiting.js';
import { addBundle, singleFiles } from '../files/volume-bundles.js';
import { NAMED_FILES } from '../files/volume-files.js';
import { VolumeSource } from '../pagein/volume-source.js';
import type { RunContext } from '../run/context.js';

/** The parts of a running replica. */
export interface ReplicaParts {
  dirs: RunDirs;
  lease: LeaseKeeper;
  restartLease: RestartLease;
  point: ReplicaPoint;
  /** See FoundPoint; 0 if the start has kept the delay. */
  earlyUntilMs: number;
  /** The limits that PostgreSQL was started with. */
  limits: Limits;
  /** PostgreSQL's command line. */
  settings: Readonly<Record<string, string>>;
  /** The volume's files that it began with. */
  files: VolumeFiles;
  relay: LogRelay;
  server: ReplicationServer;
  agent: PageAgent;
  /** Null: the compute's disk has no limit. */
  cache: DiskCache | null;
  postgres: PostgresProcess;
  warmer: CacheWarmer;
  borrower: Borrower;
}

export interface ReplicaStartOptions {
  askCheckpoint(after: Lsn): void;
  /** Keeps the file that ALTER SYSTEM writes. Default: the statement fails. */
  storeFile?: PageSource['putFile'] | undefined;
  /**
   * Called when storage no longer has a page that PostgreSQL asks for: this replica was asleep, or cut off, for
   * longer than its lease.
   */
  onGone(err: DbError): void;
  /** Called before PostgreSQL starts, so that none of its messages is missed. */
  onServer(server: ReplicationServer, relay: LogRelay, point: ReplicaPoint, lease: LeaseKeeper): void;
}

/**
 * Sets up, in this order: start point and lease, data directory, WAL relay, page agent, and PostgreSQL as a
 * hot standby. Returns when that accepts sessions. Throws REPLICA_NO_CHECKPOINT, NODE_*, COMPUTE_*, and then
 * leaves nothing running. `stop` cancels the start (COMPUTE_STOPPED).
 */
export async function startReplica(
  context: RunContext,
  options: ReplicaStartOptions,
  stop?: AbortSignal,
): Promise<ReplicaParts> {
  const { config, install, links, log, reader } = context;
  const { volumeId } = config;
  const begun = performance.now();
  return undoing(context, async (onFailure) => {
    const statistics = await lastStatistics(context);
    const resumption = await onDisk(context, () => lastSlots(context));
    const local = await beginLocally(context, onFailure);
    const { dirs } = local;
    const { askCheckpoint } = options;
    const replayed = await onDisk(context, () => readPosition(dirs, volumeId));
    let reading: Promise<{ files: VolumeFiles; delayMs: number }> | undefined;
    const stored = (): NonNullable<typeof reading> =>
      (reading ??= newestFiles(context, INVALID_LSN).then(async (files) => ({
        files,
        delayMs: await onDisk(context, () => delayOfStart(context, dirs, files)),
      })));
    const cached = typeof local.found === 'string' ? null : local.found.kept.endLsn;
    const wanted = {
      context,
      resumption,
      replayed,
      cached,
      askCheckpoint,
      delayMs: async () => (await stored()).delayMs,
    };
    const { point, lease, earlyUntilMs = 0 } = await findReplicaPoint(wanted, stop);
    onFailure(() => lease.close());
    const { files, delayMs } = await stored();
    const restartLease = new RestartLease(context, point.redo);
    onFailure(() => restartLease.close());
    await untilStopped(restartLease.require({ hasDelay: delayMs > 0, hasSlots: resumption !== null }), stop);
    await onDisk(context, () => writePosition(dirs, { volumeId, lsn: point.minRecoveryPoint }, delayMs > 0));
    const { systemIdentifier, segmentSize, checkpoint, postgresMajor } = point.state;
    const limits = limitsWith(context.standbyLimits.with(point.limits), config.settings);
    const socketDir = relaySocketDir(config.socketDir);
    const settings = standbySettings(config, dirs, { socketDir, port: config.port }, limits);
    const volume = {
      volumeId,
      systemId: systemIdentifier,
      timeline: checkpoint.thisTimeLineId,
    };
    const starting = {
      volume,
      lsn: point.lsn,
      isPrimary: false,
      segmentSize,
      postgresMajor,
      ...committedWal(reader),
    };
    const warmer = await warmerOfStart(context, local, starting, onFailure, stop);
    const directories = await makeStandbyDir(context, dirs, point, files, lease, warmer, stop);
    const unedited = await onDisk(context, () => settingsFilesIn(dirs.data, settings));
    const edited = await onDisk(context, () => takeEdits(context, dirs, settings));
    await onDisk(context, () => writeFiles(dirs.data, statistics(point.state), install.runAs, true));
    if (resumption) {
      const slots = await onDisk(context, () => addSlots(context, dirs, resumption, point));
      Object.assign(settings, (await settingsForSlots(context, dirs.data, settings, slots)).settings);
    }
    const madeMs = performance.now() - begun;
    const relay = new LogRelay(links, log);
    // PostgreSQL 19 does not ask a server for WAL beyond the position that the server reports.
    relay.heard(point.lsn);
    const server = new ReplicationServer(relay, {
      socketPath: path.join(socketDir, `.s.PGSQL.${config.port}`),
      owner: install.runAs,
      systemId: systemIdentifier,
      timelines: new Timelines(point, segmentSize),
      serverVersion: install.version,
      segmentSize,
      log,
    });
    options.onServer(server, relay, point, lease);
    await server.start();
    onFailure(() => server.close());
    const source = new VolumeSource(reader, point.lsn, options.storeFile ?? refuseToStore, lease);
    const adoptedLsn = warmer.adoption?.extent.endLsn ?? INVALID_LSN;
    const firstLsn = adoptedLsn > point.lsn ? adoptedLsn : point.lsn;
    source.readLsn = await onDisk(context, () => new ReadLsn(dirs.maps, install.runAs, firstLsn));
    const cache = await makeDiskCache(context, dirs, source, onFailure);
    const { promise: reached, resolve: onReached } = Promise.withResolvers<void>();
    const borrowing = {
      mapsDir: dirs.maps,
      start: { ...starting, lsn: point.minRecoveryPoint },
      replica: { reached, position: lease, roomBytes: cache?.roomBytes ?? Number.MAX_SAFE_INTEGER },
    };
    const borrower = await onDisk(context, () => new Borrower(context, borrowing));
    onFailure(() => borrower.close());
    const agent = await startAgent(
      context,
      dirs,
      { source: cache ?? source, directories, loans: borrower },
      onFailure,
      (err) => {
        if (isGone(err)) options.onGone(err);
      },
    );
    const postgres = await startPostgres(context, dirs, settings, onFailure, { cache, stop }).catch(
      (err: unknown) => {
        const needed = readControlFile(dirs.data);
        if (needed) context.standbyLimits.need(needed.parameters);
        throw err;
      },
    );
    // A kept block has the page of the minimum recovery point, so its stamp must not be lower.
    await onDisk(context, () => source.readLsn?.raise(point.minRecoveryPoint));
    onReached();
    cache?.start(cachedVolume(context, source, agent, progressOfReplay));
    const rewritten = [...context.warnings.rewritten].map(([name, content]) => ({ name, content }));
    await onDisk(context, () =>
      noteSettingsFiles(context, dirs, settings, [...unedited, ...rewritten], edited?.files ?? []),
    );
    await borrower.begun;
    relay.onEpoch = () => warmer.saw(point.redo, relay.history);
    relay.onEpoch();
    useDirectories(dirs, context, warmer.start({ directories, agent, cache }));
    log.info(
      {
        lsn: formatLsn(point.lsn),
        checkpoint: formatLsn(point.checkpointLsn),
        minRecoveryPoint: formatLsn(point.minRecoveryPoint),
        postgresPid: postgres.pid,
        dataDirMs: Math.round(madeMs),
        totalMs: Math.round(performance.now() - begun),
      },
      'the replica is ready',
    );
    return {
      dirs,
      lease,
      restartLease,
      point,
      earlyUntilMs,
      limits,
      settings,
      files,
      relay,
      server,
      agent,
      cache,
      postgres,
      warmer,
      borrower,
    };
  });
}

/** Refuses to store a file: only the primary writes to storage. */
function refuseToStore(name: string): Promise<void> {
  return Promise.reject(
    new DbError('COMPUTE_READ_ONLY', `"${name}" cannot be changed on a replica: change it on the primary`, {
      reaction: 'usage',
    }),
  );
}

async function makeStandbyDir(
  context: RunContext,
  dirs: RunDirs,
  { lsn, state, controlFile, timeline }: ReplicaPoint,
  settings: VolumeFiles,
  lease: LeaseKeeper,
  warmer: CacheWarmer,
  stop: AbortSignal | undefined,
): Promise<DatabaseDirectories> {
  const { install, reader, log } = context;
  const { frame, relations } = await untilStopped(readContents(context, lsn, lease), stop);
  const signal = { name: 'standby.signal', content: Buffer.alloc(0) };
  const directories = await onDisk(context, () =>
    synthesizeDataDir({
      dirs,
      install,
      manifest: { ...frame, files: [...singleFiles(settings), signal] },
      relations,
      state,
      controlFile,
      // All WAL comes from the relay, starting at the beginning of the segment.
      walSegments: [],
      // Those in the volume are the primary's.
      keepStatistics: false,
      kept: warmer.adoption,
      readFork: (fork) => readUnchanged(lsn, lease, (at) => readWholeFork(reader, fork, at)),
    }),
  );
  // The timeline may have begun after the checkpoint, or after the volume's files were read.
  if (timeline.ancestors.length > 0)
    await onDisk(context, () => writeFiles(dirs.data, [historyFile(timeline)], install.runAs, true));
  await onDisk(context, () => addBundle(context, dirs.data, settings, NAMED_FILES));
  await onDisk(context, () => addOtherFiles(context, dirs, frame.files));
  log.info(
    { databases: directories.count, lsn: formatLsn(lsn) },
    'data directory of a standby made from storage',
  );
  return directories;
}
