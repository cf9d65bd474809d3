/** The last part of a primary's start: PostgreSQL, and the services that supply its pages and take its WAL. */
import path from 'node:path';
import { earlierWalOf } from '../../engine/copies/earlier-wal.js';
import { timelineOf } from '../../engine/copies/timeline.js';
import { type DbError, errorMessage } from '../../base/errors.js';
import type { RunDirs } from '../dirs.js';
import { mapFreedSpace } from './freed-space.js';
import type { DiskCache } from '../pagein/disk-cache.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import type { PageAgent, PageSource, SlotSource } from '../pagein/page-agent.js';
import { Shipper } from '../shipping/shipper.js';
import { BulkLoadLimit, StreamLimit, WalGate } from '../shipping/back-pressure.js';
import { UnloggedBlocks } from './unlogged-blocks.js';
import { Borrower } from '../borrowing/borrower.js';
import { ReadLsn } from '../pagein/read-lsn.js';
import { onDisk, type OnFailure } from '../run/start-steps.js';
import { makeDiskCache, startAgent } from '../run/start-paging.js';
import { startPostgres } from '../run/start-postgres.js';
import { cachedVolume, progressOfWriting } from '../run/cache-progress.js';
import type { PostgresProcess } from '../../postgres/process.js';
import { untilStopped } from '../../base/time/waiting.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { PrimarySource } from '../pagein/primary-source.js';
import { OldLog } from '../slots/old-log.js';
import type { SlotKeeper } from '../slots/slot-keeper.js';
import { SlotWatch } from '../slots/slot-watch.js';
import { knownQuorum, type RunContext } from '../run/context.js';
import { startingVolume, type PreparedDataDir } from './data-dir.js';
import type { Beginning, Recovery } from './recovery.js';

/** Up to this many times the target lag only bulk loads are throttled; beyond it, all writers are. */
const STREAM_LAG_FACTOR = 4;

/** The services that PostgreSQL needs from its first moment. */
export interface PageServices {
  source: PrimarySource;
  agent: PageAgent;
  /** Null: the compute's disk has no limit. */
  cache: DiskCache | null;
  blocks: UnloggedBlocks;
  oldLog: OldLog;
  /** Null unless the volume is a branch. */
  borrower: Borrower | null;
}

/** PostgreSQL, and the services that connect to it. */
export interface ServerServices {
  postgres: PostgresProcess;
  shipper: Shipper;
  bulkLoadLimit: BulkLoadLimit;
  streamLimit: StreamLimit;
  gate: WalGate;
  slotWatch: SlotWatch;
}

/** A start that has come as far as its data directory. */
export interface PreparedStart extends Recovery, PreparedDataDir {
  readonly onFailure: OnFailure;
  readonly stop: AbortSignal | undefined;
}

export async function startPageServices(context: RunContext, start: PreparedStart): Promise<PageServices> {
  const { config, install, links, log, reader } = context;
  const { socketDir } = config;
  const { beginning, dirs, directories, files, slots, onFailure, stop } = start;
  const { state, lease, writer } = start.epoch;
  const { point, contents } = beginning;
  const oldLog = new OldLog({
    dataDir: dirs.data,
    segmentSize: state.segmentSize,
    scratchDir: path.dirname(dirs.data),
    owner: install.runAs,
    timeline: timelineOf(state, contents.frame.files),
    earlier: earlierWalOf(contents.frame.files, config.volumeId),
    links,
    writer,
    quorum: () => knownQuorum(context),
  });
  const alter: PageSource['putFile'] = (name, content) => files.alter(name, content);
  const [isWoken, isWarm] = [context.hasActivator, start.warmer.adoption !== null];
  const source = new PrimarySource(reader, point.lsn, alter, socketDir, log, isWoken, lease, isWarm);
  onFailure(() => source.close());
  source.readLsn = await onDisk(context, () => new ReadLsn(dirs.maps, install.runAs, point.lsn));
  const wanted = { mapsDir: dirs.maps, start: startingVolume(config.volumeId, start) };
  const borrower = config.ofBranch ? await onDisk(context, () => new Borrower(context, wanted)) : null;
  onFailure(() => borrower?.close());
  const cache = await makeDiskCache(context, dirs, source, onFailure);
  const agent = await startAgent(
    context,
    dirs,
    { source: cache ?? source, directories, slots: slotSource(slots, oldLog, () => blocks), loans: borrower },
    onFailure,
  );

  const blocks = new UnloggedBlocks({
    ...config,
    dataDir: dirs.data,
    mapsDir: dirs.maps,
    log,
    owner: install.runAs,
    secret: context.secret,
  });
  onFailure(() => blocks.close());
  await untilStopped(restoreSpaceMaps(context, dirs, beginning, directories, blocks, stop), stop);

  directories.makeAhead(source.firstFiles);
  return { source, agent, cache, blocks, oldLog, borrower };
}

/** Starts PostgreSQL and the stream of its WAL, then the services that need sessions. `lateStop` cancels all but the first. */
export async function startServer(
  context: RunContext,
  start: PreparedStart,
  { source, agent, cache, blocks, oldLog }: PageServices,
  lateStop: AbortSignal,
  onStreamLost: (err: DbError) => void,
): Promise<ServerServices> {
  const { config, log } = context;
  const { socketDir, port, superuser } = config;
  const server = { socketDir, port, superuser, log };
  const { dirs, settings, files, edited, slots, raised, onFailure, stop } = start;
  const { state, writer } = start.epoch;
  const { point, contents } = start.beginning;
  const gate = WalGate.create(dirs.walGate, state.segmentSize, point.lsn);
  onFailure(() => gate.close());
  gate.setOrders(slots.orders);
  slots.on('checkpoint', () => gate.setOrders(slots.orders));
  const postgres = await startPostgres(context, dirs, settings, onFailure, {
    walGate: dirs.walGate,
    cache,
    stop,
  });
  const bulkLoadLimit = new BulkLoadLimit(config.backPressure, gate);
  const { lagBytes } = config.backPressure;
  const streamLimit = new StreamLimit({ ...config.backPressure, lagBytes: STREAM_LAG_FACTOR * lagBytes });
  const shipper = new Shipper(
    writer,
    {
      bulkLoadLimit,
      streamLimit,
      gate,
      socketDir,
      port,
      user: superuser,
      timeline: state.checkpoint.thisTimeLineId,
      sessions: new VolumeSessions(server),
      log,
    },
    onStreamLost,
  );
  onFailure(() => shipper.close());
  await untilStopped(shipper.start(state.systemIdentifier), lateStop);
  // The writer may have been fenced before the run had a listener.
  if (writer.fencedBy) throw writer.fencedBy;
  await untilStopped(files.start(contents.frame.files, edited), lateStop);
  blocks.start();
  const sessions = new VolumeSessions(server);
  const stored = { keeper: slots, oldLog, segmentSize: state.segmentSize, raised };
  const slotWatch = new SlotWatch({ sessions, log, stored });
  onFailure(() => slotWatch.close());
  slotWatch.start();
  cache?.start(cachedVolume(context, source, agent, progressOfWriting));
  return { postgres, shipper, bulkLoadLimit, streamLimit, gate, slotWatch };
}

function slotSource(slots: SlotKeeper, oldLog: OldLog, blocks: () => UnloggedBlocks): SlotSource {
  return {
    change: (change) => slots.change(change),
    unlogged: () => slots.unlogged(),
    checkpoint: (content) => slots.checkpoint(content),
    writtenBlocks: (which) => blocks().records(which),
    fetchSegment: (name) => oldLog.fetch(name),
  };
}

/**
 * Enters the space that was freed before a crash in the free space maps. A failure only makes tables grow.
 */
async function restoreSpaceMaps(
  { install, reader, log }: RunContext,
  dirs: RunDirs,
  { point, contents, freed, freedIsEnough }: Beginning,
  directories: DatabaseDirectories,
  blocks: UnloggedBlocks,
  stop: AbortSignal | undefined,
): Promise<void> {
  freedIsEnough(); // PostgreSQL waits for nothing else now
  try {
    const dir = {
      dirs,
      owner: install.runAs,
      reader,
      directories,
      contents,
      lsn: point.lsn,
      postgresMajor: point.state.postgresMajor,
    };
    for (const { file, blocks: numbers } of await mapFreedSpace(dir, await freed)) blocks.add(file, numbers);
  } catch (err) {
    // A stop does not wait for this, and removes the directory.
    if (!stop?.aborted)
      log.warn({ err: errorMessage(err) }, 'free space maps lack the space that was freed before the crash');
  }
}
