/** The second part of a primary's start: its data directory, settings and replication slots. */
import type { ControlParameters } from '../../engine/control/index.js';
import { storedUnlogged, type StoredUnlogged } from '../../engine/copies/unlogged-file.js';
import { formatLsn } from '../../engine/lsn.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import type { RunDirs } from '../dirs.js';
import { ConfigFiles } from '../settings/stored-files.js';
import { removeFormerLimits } from '../settings/former-limits.js';
import { takeEdits, type TakenEdits } from '../settings/take-edits.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import { applyResets, readResets } from '../settings/pending-resets.js';
import { postgresSettings } from '../postgres/settings.js';
import { SECRET_CHECK_SETTING, secretCheck } from '../replication/source.js';
import { outlivesCrash } from '../files/kept-files.js';
import { isOther } from '../files/other-files.js';
import { addOtherFiles } from '../run/last-files.js';
import { writeBareLog } from './write-on.js';
import { startSegments } from './start-point.js';
import { settingAtStart } from '../settings/check.js';
import { onDisk, type OnFailure } from '../run/start-steps.js';
import { readWholeFork } from '../run/start-paging.js';
import { warmerOfStart, type LocalStart } from '../run/start-warm.js';
import type { StartingVolume } from '../warm/kept-cache.js';
import type { CacheWarmer } from '../warm/cache-warmer.js';
import { synthesizeDataDir } from '../run/data-dir.js';
import { untilStopped } from '../../base/time/waiting.js';
import { addBundle, singleFiles } from '../files/volume-bundles.js';
import { KEPT_FILES, NAMED_FILES } from '../files/volume-files.js';
import { SlotKeeper } from '../slots/slot-keeper.js';
import { settingsForSlots } from '../slots/slots-at-start.js';
import type { RunContext } from '../run/context.js';
import type { Beginning, Recovery } from './recovery.js';

export interface PreparedDataDir {
  readonly dirs: RunDirs;
  readonly directories: DatabaseDirectories;
  readonly warmer: CacheWarmer;
  /** Null: unlogged relations begin empty. */
  readonly stored: StoredUnlogged | null;
  /** The settings for PostgreSQL's command line. */
  readonly settings: Record<string, string>;
  readonly files: ConfigFiles;
  readonly slots: SlotKeeper;
  /** The settings that had to be raised for the slots. */
  readonly raised: string[];
  /** The changes to settings files that must be stored in the volume once PostgreSQL runs. */
  readonly edited: TakenEdits | null;
  readonly resets: string[];
  readonly afterResets: Buffer | null;
  readonly afterLimits: Buffer | null;
  /** When the files were written, by performance.now(). */
  readonly madeAtMs: number;
}

/** Throws COMPUTE_*, NODE_*. */
export async function prepareDataDir(
  context: RunContext,
  local: LocalStart,
  recovery: Recovery,
  onFailure: OnFailure,
  stop: AbortSignal | undefined,
): Promise<PreparedDataDir> {
  const { config, install, log, secret } = context;
  const { volumeId } = config;
  const { dirs } = local;
  const { epoch, beginning, keptSlots } = recovery;
  const { segmentSize, parameters } = epoch.state;
  const { frame } = beginning.contents;
  const settings = postgresSettings(config, dirs);
  settings[SECRET_CHECK_SETTING] = secretCheck(secret);
  const files = new ConfigFiles({
    ...config,
    log,
    dataDir: dirs.data,
    root: dirs.root,
    settings,
    secret,
    install,
    warnings: context.warnings,
  });
  onFailure(() => files.close());
  const warmer = await warmerOfStart(context, local, startingVolume(volumeId, recovery), onFailure, stop);
  const stored = storedUnlogged(frame.files, volumeId, epoch.state);
  const directories = await makeDataDir(context, dirs, beginning, { warmer, stored }, stop);
  const edited = await onDisk(context, () => takeEdits(context, dirs, settings));
  const resets = config.resetsFile === null ? [] : readResets(config.resetsFile);
  const afterResets = await onDisk(context, () => applyResets(dirs.data, resets, install.runAs));
  const afterLimits = await onDisk(context, () => removeFormerLimits(dirs.data, install.runAs));
  const madeAtMs = performance.now();
  if (frame.twoPhase.length > 0)
    Object.assign(settings, await limitForPrepared(context, dirs, settings, frame, parameters));
  const slots = new SlotKeeper({ dataDir: dirs.data, segmentSize, volumeId, secret }, keptSlots);
  await onDisk(context, () => slots.writeFiles(install.runAs));
  const forSlots = await settingsForSlots(context, dirs.data, settings, keptSlots.slots);
  Object.assign(settings, forSlots.settings);
  const { raised } = forSlots;
  return {
    dirs,
    directories,
    warmer,
    stored,
    settings,
    files,
    slots,
    raised,
    edited,
    resets,
    afterResets,
    afterLimits,
    madeAtMs,
  };
}

export function startingVolume(volumeId: string, { epoch, beginning }: Recovery): StartingVolume {
  const { state, lsn } = beginning.point;
  return {
    volume: { volumeId, systemId: state.systemIdentifier, timeline: state.checkpoint.thisTimeLineId },
    lsn,
    isPrimary: true,
    segmentSize: state.segmentSize,
    postgresMajor: state.postgresMajor,
    read: (begin, end) => epoch.writer.readLog(begin, end),
    history: () => Promise.resolve(epoch.core.history),
  };
}

/** Builds a data directory as of the start point. */
async function makeDataDir(
  context: RunContext,
  dirs: RunDirs,
  { point, recoveryLsn, contents, isClean: keepStatistics, earlyLog }: Beginning,
  { warmer, stored }: Pick<PreparedDataDir, 'warmer' | 'stored'>,
  stop: AbortSignal | undefined,
): Promise<DatabaseDirectories> {
  const { install, reader, log } = context;
  const { lsn } = point;
  const { frame, relations } = contents;
  const walSegments = earlyLog ? await untilStopped(startSegments(earlyLog, point, recoveryLsn), stop) : [];
  const directories = await onDisk(context, () =>
    synthesizeDataDir({
      dirs,
      install,
      manifest: { ...frame, files: singleFiles(frame.files) },
      relations,
      state: point.state,
      controlFile: point.controlFile,
      walSegments,
      keepStatistics,
      kept: warmer.adoption,
      unlogged: stored,
      readFork: (fork) => readWholeFork(reader, fork, lsn),
    }),
  );
  if (!earlyLog) await onDisk(context, () => writeBareLog(dirs.data, point, recoveryLsn, install.runAs));
  const wanted = (name: string): boolean => !isOther(name) && (keepStatistics || outlivesCrash(name));
  await onDisk(context, () => addBundle(context, dirs.data, frame.files, NAMED_FILES));
  await onDisk(context, () => addBundle(context, dirs.data, frame.files, KEPT_FILES, { wanted }));
  await onDisk(context, () => addOtherFiles(context, dirs, frame.files));
  log.info({ databases: directories.count, lsn: formatLsn(lsn) }, 'data directory made from storage');
  return directories;
}

/**
 * PostgreSQL does not start with more prepared transactions than max_prepared_transactions. The primary that
 * prepared them may have had a higher limit than this compute: from its own options, or because the setting
 * was lowered since.
 */
async function limitForPrepared(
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
  const capacity = Math.max(logged, twoPhase.length);
  log.warn(
    { prepared: twoPhase.length, own, capacity },
    `${name} is raised to the former primary's value, because it left prepared transactions`,
  );
  return { [name]: String(capacity) };
}
