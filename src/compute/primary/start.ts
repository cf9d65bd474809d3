/** The start of a primary's run, from the election to a PostgreSQL that accepts queries. */
import type { LogicalState } from '../../engine/copies/logical-state.js';
import type { DbError } from '../../base/errors.js';
import { formatLsn } from '../../engine/lsn.js';
import type { RunDirs } from '../dirs.js';
import type { ConfigFiles } from '../settings/stored-files.js';
import { MAIN_FILE } from '../settings/flattened.js';
import { forgetResets } from '../settings/pending-resets.js';
import type { LeaseKeeper } from '../nodes/lease.js';
import type { StartPoint } from './start-point.js';
import { forgetPosition } from '../run/replay-position.js';
import { onDisk, undoing, useDirectories } from '../run/start-steps.js';
import { beginLocally } from '../run/start-warm.js';
import type { CacheWarmer } from '../warm/cache-warmer.js';
import { untilStopped } from '../../base/time/waiting.js';
import { ALTERED_FILE } from '../files/volume-files.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';
import type { SlotKeeper } from '../slots/slot-keeper.js';
import type { RunContext } from '../run/context.js';
import { prepareDataDir } from './data-dir.js';
import { LateStop, type StopSignals } from './late-stop.js';
import { guardMinorRelease } from './minor-release.js';
import { markIfFollowing } from './read-only.js';
import { recover } from './recovery.js';
import { startPageServices, startServer, type PageServices, type ServerServices } from './services.js';
import { UnloggedRelations } from './unlogged-relations.js';
import { UNLOGGED_FILE } from '../../engine/copies/unlogged-file.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { VolumeSessions } from '../postgres/sessions.js';

/** The parts of a running primary. */
export interface RunParts extends PageServices, ServerServices {
  dirs: RunDirs;
  lease: LeaseKeeper;
  writer: VolumeWriter;
  point: StartPoint;
  files: ConfigFiles;
  slots: SlotKeeper;
  warmer: CacheWarmer;
  unlogged: UnloggedRelations;
  /** Null unless the volume follows a database by logical replication, or is a new copy of such a volume. */
  logical: LogicalState | null;
}

/**
 * Runs recovery, makes the data directory, and starts the services. Throws QUORUM_LOST, EPOCH_*, COMPUTE_*,
 * and then leaves nothing running. `onStreamLost` is called if PostgreSQL runs but its WAL can no longer be
 * read. `stops` cancel the start (COMPUTE_STOPPED), but see LateStop.
 */
export async function startPrimaryRun(
  context: RunContext,
  onStreamLost: (err: DbError) => void,
  stops: StopSignals,
): Promise<RunParts> {
  const stop = stops.any;
  const { config, log } = context;
  const begun = performance.now();
  return undoing(context, async (onFailure) => {
    const local = await beginLocally(context, onFailure);
    const recovery = await recover(context, onFailure, stop);
    await onDisk(context, () => forgetPosition(context.dirs));
    const dataDir = await prepareDataDir(context, local, recovery, onFailure, stop);
    const { files: volumeFiles } = recovery.beginning.contents.frame;
    const logical = await onDisk(context, () => markIfFollowing(config, dataDir.dirs, volumeFiles));
    const checkRelease = await onDisk(context, () => guardMinorRelease(context, dataDir.dirs, volumeFiles));
    const start = { ...recovery, ...dataDir, onFailure, stop };
    const pages = await startPageServices(context, start);
    const { core, lease, writer } = recovery.epoch;
    const { point, recoveryLsn } = recovery.beginning;
    const { dirs, directories, files, slots, warmer, resets, afterResets } = dataDir;
    const unlogged = new UnloggedRelations(dirs, point.state, dataDir.stored);
    using late = new LateStop(context, stops, unlogged);
    writer.once('fenced', () => late.cannotFinish());
    const onLost = (err: DbError): void => {
      late.cannotFinish();
      onStreamLost(err);
    };
    const server = await startServer(context, start, pages, late.signal, onLost);
    await untilStopped(checkRelease(), late.signal);
    await pages.borrower?.begun;

    if (afterResets) await untilStopped(files.storeBegun(ALTERED_FILE, afterResets), late.signal);
    if (dataDir.afterLimits)
      await untilStopped(files.storeBegun(MAIN_FILE, dataDir.afterLimits), late.signal);
    if (config.resetsFile !== null) forgetResets(config.resetsFile, resets);
    // This comes last, so that a start which fails leaves the unlogged relations for the next one.
    if (dataDir.stored) await outdateUnlogged(context, late.signal);
    const { agent, cache, source } = pages;
    const beforePrewarm = (): Promise<void> => source.savePrefetchList();
    warmer.saw(recoveryLsn, core.history);
    const paging = { directories, agent, cache, beforePrewarm };
    useDirectories(dirs, context, warmer.start(paging));
    // A branch is to take little disk space, and a user's policies decide alone.
    if (!context.config.ofBranch && !context.policies) warmer.followMisses(paging);
    lease.moveTo(() => writer.commitLsn);
    log.info(
      {
        epoch: core.epoch,
        lsn: formatLsn(point.lsn),
        postgresPid: server.postgres.pid,
        electedMs: Math.round(recovery.electedAtMs - begun),
        dataDirMs: Math.round(dataDir.madeAtMs - recovery.electedAtMs),
        totalMs: Math.round(performance.now() - begun),
      },
      'PostgreSQL is ready',
    );
    return { dirs, lease, writer, point, files, slots, warmer, unlogged, logical, ...pages, ...server };
  });
}

/** From now on, a crash empties the unlogged relations. */
async function outdateUnlogged({ config, log, secret }: RunContext, stop: AbortSignal): Promise<void> {
  const sessions = new VolumeSessions({ ...config, log });
  const message = encodeFileMessage(secret, UNLOGGED_FILE, Buffer.alloc(0));
  await untilStopped(sessions.logMessage(FILE_MESSAGE_PREFIX, message), stop).finally(() => sessions.close());
}
