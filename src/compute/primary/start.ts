/** The start of a writer's term, from the election to a PostgreSQL that takes queries. */
import path from 'node:path';
import { encodeSlots, SLOTS_FILE } from '../../engine/control/slots.js';
import type { ControlParameters } from '../../engine/control/index.js';
import { type DbError, errorMessage } from '../../engine/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { Rmgr } from '../../engine/wal/types.js';
import type { RunDirs } from '../dirs.js';
import { BLOCKS_FEATURE } from '../../net/features.js';
import { ConfigFiles } from '../settings/stored-files.js';
import { takeEdits } from '../settings/take-edits.js';
import { endLostTransactions, type EndOfCrash } from './end-of-crash.js';
import { beginEpoch, type BegunEpoch } from './epoch.js';
import { disableInherited } from './first-start.js';
import { freedBeforeCrash, mapFreedSpace, type FreedBlocks } from './freed-space.js';
import type { DiskCache } from '../pagein/disk-cache.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import type { PageAgent, PageSource, SlotSource } from '../pagein/page-agent.js';
import { applyResets, forgetResets, readResets } from '../settings/pending-resets.js';
import { postgresSettings, writeManagedFiles } from '../postgres/settings.js';
import { outlivesCrash } from '../files/kept-files.js';
import type { LeaseKeeper } from '../nodes/lease.js';
import { refuseOldStorage } from '../nodes/member-features.js';
import { Shipper } from '../shipping/shipper.js';
import { BulkLoadLimit, StreamLimit, WalGate } from '../shipping/back-pressure.js';
import { writeBareLog, writeOn } from './write-on.js';
import { EarlyLog, endsWithStatistics, startSegments, type ReadLog, type StartPoint } from './start-point.js';
import { FeatureUse, UnloggedBlocks } from './unlogged-blocks.js';
import { anyApplied } from '../nodes/waits.js';
import { settingAtStart } from '../settings/check.js';
import {
  adoptDirectories,
  cachedVolume,
  directoriesOfStart,
  makeDiskCache,
  onDisk,
  progressOfWriting,
  readWholeFork,
  startAgent,
  startPostgres,
  undoing,
} from '../run/start-steps.js';
import type { PostgresProcess } from '../postgres/process.js';
import { readAll, readContents, synthesizeDataDir, type VolumeContents } from '../run/data-dir.js';
import { untilStopped } from '../../net/time/waiting.js';
import { addBundle, singleFiles } from '../files/volume-bundles.js';
import { ALTERED_FILE, KEPT_FILES, NAMED_FILES } from '../files/volume-files.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { PrimarySource } from '../pagein/primary-source.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';
import { OldLog } from '../slots/old-log.js';
import { fileRecord, SlotKeeper } from '../slots/slot-keeper.js';
import { SlotWatch } from '../slots/slot-watch.js';
import { settingsForSlots, slotsAtStart, type SlotsAtStart } from '../slots/slots-at-start.js';
import { knownQuorum, type RunContext } from '../run/context.js';

/** Up to this many times the wanted lag only bulk loads are slowed; beyond it, all writers are. */
const STREAM_LAG_FACTOR = 4;

/** The parts of a primary's running term. */
export interface RunParts {
  dirs: RunDirs;
  lease: LeaseKeeper;
  writer: VolumeWriter;
  point: StartPoint;
  source: PrimarySource;
  agent: PageAgent;
  /** Null: the compute's disk has no limit. */
  cache: DiskCache | null;
  files: ConfigFiles;
  blocks: UnloggedBlocks;
  postgres: PostgresProcess;
  shipper: Shipper;
  bulkLoadLimit: BulkLoadLimit;
  streamLimit: StreamLimit;
  gate: WalGate;
  slots: SlotKeeper;
  slotWatch: SlotWatch;
  oldLog: OldLog;
}

/** The start point, the volume's contents there, and the blocks that were pruned shortly before a crash. */
interface Beginning extends EndOfCrash {
  readonly contents: VolumeContents;
  readonly freed: Promise<FreedBlocks>;
  /** Ends the search for freed blocks soon. */
  readonly freedIsEnough: () => void;
  /** The last stop was clean, so PostgreSQL's statistics are still true. */
  readonly isClean: boolean;
  /** Null: the first start of a branch. No standby has followed its log, so none asks for log before X. */
  readonly earlyLog: EarlyLog | null;
}

/**
 * Election, data directory, PostgreSQL, WAL stream, in this order. Throws QUORUM_LOST,
 * EPOCH_*, COMPUTE_*, and leaves nothing running then. `onStreamLost`: PostgreSQL
 * runs, but its WAL cannot be had. `stop` ends the start (COMPUTE_STOPPED).
 */
export async function startPrimaryRun(
  context: RunContext,
  onStreamLost: (err: DbError) => void,
  stop?: AbortSignal,
): Promise<RunParts> {
  const { config, install, links, log, reader } = context;
  const begun = performance.now();
  return undoing(context, async (onFailure) => {
    const dirs = await directoriesOfStart(context, onFailure);
    const epoch = await beginEpoch(context, onFailure, stop);
    const { core, state, lease, writer } = epoch;
    await untilStopped(refuseOldStorage(install.version, context.features), stop);
    // After a crash in the middle of a bulk load the nodes may have much
    // log to work off first: they get the whole time that the starter has.
    await untilStopped(anyApplied(links, epoch.point.lsn, config.electTimeoutMs), stop);
    const electedMs = performance.now() - begun;
    const found = await untilStopped(whereToBegin(context, epoch), stop);
    const kept = await untilStopped(slotsAtStart(context, found.contents.frame, state), stop);
    const beginning = kept.isChanged
      ? await untilStopped(afterSlots(context, epoch, found, kept), stop)
      : found;
    const { point, contents } = beginning;
    const { frame } = contents;

    const settings = postgresSettings(config, dirs);
    const { socketDir, port, superuser } = config;
    const server = { socketDir, port, superuser, log };
    const files = new ConfigFiles({
      ...server,
      dataDir: dirs.data,
      root: dirs.root,
      settings,
      secret: context.secret,
      install,
      notes: context.notes,
    });
    onFailure(() => files.close());
    const directories = await makeDataDir(context, dirs, beginning, stop);
    const edited = await onDisk(context, () => takeEdits(context, dirs, settings));
    const resets = config.resetsFile === null ? [] : readResets(config.resetsFile);
    const afterResets = await onDisk(context, () => applyResets(dirs.data, resets, install.runAs));
    const madeMs = performance.now() - begun;
    if (frame.twoPhase.length > 0)
      Object.assign(settings, await roomForPrepared(context, dirs, settings, frame, state.parameters));
    const { segmentSize, checkpoint } = state;
    const place = { dataDir: dirs.data, segmentSize };
    const slots = new SlotKeeper({ ...place, volumeId: config.volumeId, secret: context.secret }, kept);
    await onDisk(context, () => slots.writeFiles(install.runAs));
    const forSlots = await settingsForSlots(context, dirs.data, settings, kept.slots);
    Object.assign(settings, forSlots.settings);
    const oldLog = new OldLog({
      ...place,
      scratchDir: path.dirname(dirs.data),
      owner: install.runAs,
      timeline: checkpoint.thisTimeLineId,
      links,
      writer,
      writeQuorum: () => knownQuorum(context).writeQuorum,
    });
    const alter: PageSource['putFile'] = (name, content) => files.alter(name, content);
    const source = new PrimarySource(reader, point.lsn, alter, socketDir, log, context.hasActivator, lease);
    onFailure(() => source.close());
    const cache = await makeDiskCache(context, dirs, source, onFailure);
    const agent = await startAgent(
      context,
      dirs,
      { source: cache ?? source, directories, slots: slotSource(slots, oldLog) },
      onFailure,
    );

    const blocks = UnloggedBlocks.create({
      dataDir: dirs.data,
      mapsDir: dirs.maps,
      ...server,
      owner: install.runAs,
      secret: context.secret,
      use: new FeatureUse(frame.files, BLOCKS_FEATURE, context.features),
    });
    onFailure(() => blocks.close());
    await untilStopped(restoreSpaceMaps(context, dirs, beginning, directories, blocks), stop);

    directories.makeAhead(source.firstFiles);
    const gate = WalGate.create(dirs.walGate, state.segmentSize, point.lsn);
    onFailure(() => gate.close());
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
    await untilStopped(shipper.start(state.systemIdentifier), stop);
    // The writer may have been fenced before the term had a listener.
    if (writer.fencedBy) throw writer.fencedBy;
    await untilStopped(files.start(frame.files, edited), stop);
    blocks.start();
    const sessions = new VolumeSessions(server);
    const stored = { keeper: slots, oldLog, segmentSize, raised: forSlots.raised };
    const slotWatch = new SlotWatch({ sessions, log, stored });
    onFailure(() => slotWatch.close());
    slotWatch.start();
    cache?.start(cachedVolume(context, source, agent, progressOfWriting));
    if (afterResets) await untilStopped(files.storeBegun(ALTERED_FILE, afterResets), stop);
    if (config.resetsFile !== null) forgetResets(config.resetsFile, resets);
    adoptDirectories(dirs, context);
    lease.moveTo(() => writer.commitLsn);
    log.info(
      {
        epoch: core.epoch,
        lsn: formatLsn(point.lsn),
        postgresPid: postgres.pid,
        electedMs: Math.round(electedMs),
        dataDirMs: Math.round(madeMs - electedMs),
        totalMs: Math.round(performance.now() - begun),
      },
      'PostgreSQL is ready',
    );
    return {
      dirs,
      lease,
      writer,
      point,
      source,
      agent,
      files,
      postgres,
      shipper,
      bulkLoadLimit,
      streamLimit,
      gate,
      blocks,
      cache,
      slots,
      slotWatch,
      oldLog,
    };
  });
}

/**
 * Finds where PostgreSQL begins: at the epoch's first checkpoint, or at another one behind the records that disable
 * a new copy's subscriptions, or end what a crash cut off. Throws as endLostTransactions(), NODE_BEHIND.
 */
async function whereToBegin(context: RunContext, epoch: BegunEpoch): Promise<Beginning> {
  const { config, links } = context;
  const { core, state, recoveryLsn, point, writer } = epoch;
  const { lsn } = point;
  const fromNodes: ReadLog = (begin, end) => writer.readLog(begin, end);
  // A branch's first start does not wait for the space that its parent freed since the last checkpoint: a
  // VACUUM finds it.
  const isFirst = config.ofBranch && core.epoch === 1;
  // Up to a whole segment: it comes while a node lists the rest.
  const earlyLog = isFirst ? null : new EarlyLog(fromNodes, recoveryLsn, state.segmentSize);
  const enough = new AbortController();
  const freedIsEnough = (): void => enough.abort();
  const ending = endsWithStatistics(fromNodes, state, recoveryLsn);
  const freed = ending.then(
    (isClean) =>
      isClean || state.lastRecordLsn === 0 || earlyLog === null
        ? new Map()
        : freedBeforeCrash(context, epoch, earlyLog.read, enough.signal),
    () => new Map(), // and the start fails with that
  );
  const [contents, isClean] = await Promise.all([readContents(context, lsn), ending]);
  let begin = await disableInherited(context, epoch, contents.frame);
  const readAt = async <T>(read: (context: RunContext, at: Lsn) => Promise<T>): Promise<T> => {
    if (begin.point !== point) await anyApplied(links, begin.point.lsn, config.electTimeoutMs);
    return read(context, begin.point.lsn);
  };
  // Files that transactions of its parent have left, a later start of the branch finds.
  if (!isClean && state.lastRecordLsn !== 0 && !isFirst)
    begin = await endLostTransactions(
      context,
      { ...begin, writer, state: begin.point.state },
      await readAt(readAll),
    );
  const current = begin.point === point ? contents : await readAt(readContents);
  return { ...begin, contents: current, isClean, earlyLog, freed, freedIsEnough };
}

/** Logs the slots as this start has found them, so that storage stops holding log for those that are gone. */
async function afterSlots(
  context: RunContext,
  { writer }: BegunEpoch,
  before: Beginning,
  { slots, forSize }: SlotsAtStart,
): Promise<Beginning> {
  const { config, links, secret } = context;
  const { state } = before.point;
  const mainData = fileRecord(
    secret,
    SLOTS_FILE,
    encodeSlots(config.volumeId, slots, state.segmentSize, forSize),
  );
  const next = writeOn({ ...before, writer, state }, [
    { rmid: Rmgr.LogicalMessage, info: 0, xid: 0, mainData },
  ]);
  await writer.committed(next.point.lsn, config.electTimeoutMs);
  await anyApplied(links, next.point.lsn, config.electTimeoutMs);
  return { ...before, ...next, contents: await readContents(context, next.point.lsn) };
}

function slotSource(slots: SlotKeeper, oldLog: OldLog): SlotSource {
  return {
    change: (change) => slots.change(change),
    unlogged: () => slots.unlogged(),
    fetchSegment: (name) => oldLog.fetch(name),
  };
}

/**
 * Puts the space that was freed before a crash into the free space maps. Without it tables grow, but nothing is
 * wrong.
 */
async function restoreSpaceMaps(
  { install, reader, log }: RunContext,
  dirs: RunDirs,
  { point, contents, freed, freedIsEnough }: Beginning,
  directories: DatabaseDirectories,
  blocks: UnloggedBlocks,
): Promise<void> {
  freedIsEnough(); // PostgreSQL waits for nothing else now
  try {
    const dir = { dirs, owner: install.runAs, reader, directories, contents, lsn: point.lsn };
    for (const { file, blocks: numbers } of await mapFreedSpace(dir, await freed)) blocks.add(file, numbers);
  } catch (err) {
    log.warn({ err: errorMessage(err) }, 'free space maps lack the space that was freed before the crash');
  }
}

/** Throws away the old data directory and makes one as of the start point. */
async function makeDataDir(
  context: RunContext,
  dirs: RunDirs,
  { point, recoveryLsn, contents, isClean: keepStatistics, earlyLog }: Beginning,
  stop: AbortSignal | undefined,
): Promise<DatabaseDirectories> {
  const { config, install, reader, log } = context;
  const { lsn } = point;
  const { frame, relations } = contents;
  const walSegments = earlyLog ? await untilStopped(startSegments(earlyLog, point, recoveryLsn), stop) : [];
  const directories = await onDisk(context, () =>
    synthesizeDataDir({
      dirs,
      runAs: install.runAs,
      manifest: { ...frame, files: singleFiles(frame.files) },
      relations,
      state: point.state,
      controlFile: point.controlFile,
      walSegments,
      keepStatistics,
      readFork: (fork) => readWholeFork(reader, fork, lsn),
    }),
  );
  if (!earlyLog) await onDisk(context, () => writeBareLog(dirs.data, point, recoveryLsn, install.runAs));
  await onDisk(context, () => writeManagedFiles(config, dirs, install));
  const wanted = keepStatistics ? (): boolean => true : outlivesCrash;
  await onDisk(context, () => addBundle(context, dirs.data, frame.files, NAMED_FILES));
  await onDisk(context, () => addBundle(context, dirs.data, frame.files, KEPT_FILES, { wanted }));
  log.info({ databases: directories.count, lsn: formatLsn(lsn) }, 'data directory made from storage');
  return directories;
}

/**
 * PostgreSQL does not start with more prepared transactions than it has room
 * for. The primary that prepared them may have had more than this compute is set
 * to: its own options, or a setting lowered since.
 */
async function roomForPrepared(
  { install, log }: RunContext,
  dirs: RunDirs,
  settings: Readonly<Record<string, string>>,
  { twoPhase }: DataDirFrame,
  { maxPreparedXacts: logged }: ControlParameters,
): Promise<Record<string, string>> {
  const name = 'max_prepared_transactions';
  // Files with an error are repaired later in the start, which may change any value.
  const own = Number(await settingAtStart(install, dirs.data, settings, name).catch(() => 0));
  if (own >= twoPhase.length) return {};
  const room = Math.max(logged, twoPhase.length);
  log.warn(
    { prepared: twoPhase.length, own, room },
    `${name} is as on the former primary: it left prepared transactions`,
  );
  return { [name]: String(room) };
}
