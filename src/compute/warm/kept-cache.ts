/**
 * The file in which a run describes its cache, and the check of that description by the next start. Nothing is
 * synced: the description is valid only within one boot and one mount.
 */
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { isAbsent } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { helpersHaveEnded, whileSessionsEnd } from '../../postgres/former.js';
import { addChangesIn, Changes, type ReadWal } from './changes.js';
import {
  doubtAboutFiles,
  isSameHistory,
  sampleOf,
  spanToRead,
  type BegunRun,
  type ColdReason,
  type KeptCache,
  type VolumeIdentity,
} from './rule.js';
import { bufferListOf, readSuddenEnd, staleDatabasesOf } from './sudden-end.js';
import { surroundingsOf } from './surroundings.js';

/** Next to the run's data directory. */
const KEPT_FILE = 'kept-cache.json';
/** Any server that runs in a data directory writes this file. */
const CONTROL_FILE = 'global/pg_control';
/** No server writes this one. */
const VERSION_FILE = 'PG_VERSION';

/** The cache of the last run, whose files are as that run left them. */
export interface FoundCache {
  readonly dataDir: string;
  readonly kept: KeptCache;
  /** The ctime of the description. No file of the cache has a later one. */
  readonly keptAtMs: number;
  /** The blocks for which the description does not hold. */
  readonly changes: Changes;
  /** See SuddenEnd. */
  readonly hasFault: boolean;
}

/** The volume as a start finds it. */
export interface StartingVolume extends OfMajorVersion {
  readonly volume: VolumeIdentity;
  /** The LSN that the new data directory is created for. */
  readonly lsn: Lsn;
  readonly isPrimary: boolean;
  readonly segmentSize: number;
  /** Reads committed WAL. */
  readonly read: ReadWal;
  /** Returns an epoch history that covers the WAL before this LSN. */
  history(end: Lsn): Promise<EpochHistory>;
}

/** What the checked mode needs to know of it. */
export type JudgedVolume = Pick<StartingVolume, 'lsn' | 'isPrimary' | 'postgresMajor'> & {
  readonly volume: { readonly volumeId: string };
};

export function keptFileOf(dataDir: string): string {
  return path.join(path.dirname(dataDir), KEPT_FILE);
}

/**
 * Describes the files of a run. It does nothing if the postmaster has left its lock file, because then its
 * children may still be writing. Throws the file system's error.
 */
export function keepCache(dataDir: string, programs: string, run: Omit<KeptCache, 'surroundings'>): void {
  if (existsSync(path.join(dataDir, 'postmaster.pid'))) return;
  const kept: KeptCache = {
    ...run,
    staleDatabases: staleDatabasesOf(dataDir),
    surroundings: surroundingsOf(realpathSync(dataDir), CONTROL_FILE, programs),
  };
  replaceFileNow(keptFileOf(dataDir), JSON.stringify(kept), { isDurable: false });
}

/** Records what the next start needs if keepCache() is never called. Throws the file system's error. */
export function recordRun(dataDir: string, programs: string, run: Omit<BegunRun, 'surroundings'>): void {
  const begun: BegunRun = {
    ...run,
    surroundings: surroundingsOf(realpathSync(dataDir), VERSION_FILE, programs),
  };
  replaceFileNow(keptFileOf(dataDir), JSON.stringify(begun), { isDurable: false });
}

/**
 * Checks all that needs no storage node. `current` is the link to the last run's data directory. Throws as
 * readSuddenEnd().
 */
export async function findCache(current: string, programs: string): Promise<FoundCache | ColdReason> {
  if (!existsSync(current)) return 'no-cache';
  const dataDir = realpathSync(current);
  const kept = readDescription(dataDir);
  if (kept === undefined) return 'unclean-stop';
  if (isBegunRun(kept)) return afterSuddenEnd(dataDir, kept, programs);
  return isKeptCache(kept) ? afterCleanStop(dataDir, kept, programs) : 'upgrade';
}

/** Like findCache(), for another compute. Null unless that has stopped cleanly, and no start has claimed its files. */
export function findStoppedCache(current: string, programs: string): FoundCache | ColdReason | null {
  if (!existsSync(current)) return null;
  const dataDir = realpathSync(current);
  const kept = readDescription(dataDir);
  return isKeptCache(kept) ? afterCleanStop(dataDir, kept, programs) : null;
}

function readDescription(dataDir: string): unknown {
  try {
    return JSON.parse(readFileSync(keptFileOf(dataDir), 'utf8'));
  } catch (err) {
    if (isAbsent(err) || err instanceof SyntaxError) return undefined;
    throw err;
  }
}

function afterCleanStop(dataDir: string, kept: KeptCache, programs: string): FoundCache | ColdReason {
  const doubt = doubtAboutFiles(kept.surroundings, surroundingsOf(dataDir, CONTROL_FILE, programs));
  const keptAtMs = statSync(keptFileOf(dataDir)).ctimeMs;
  return doubt ?? { dataDir, kept, keptAtMs, changes: new Changes(kept.staleDatabases), hasFault: false };
}

async function afterSuddenEnd(
  dataDir: string,
  run: BegunRun,
  programs: string,
): Promise<FoundCache | ColdReason> {
  const { surroundings, volume, isPrimary } = run;
  const doubt = doubtAboutFiles(surroundings, surroundingsOf(dataDir, VERSION_FILE, programs));
  if (doubt) return doubt;
  const list = bufferListOf(dataDir);
  await whileSessionsEnd(dataDir, () => existsSync(list));
  if (!existsSync(list) || !(run.isReleased || (await helpersHaveEnded(dataDir)))) return 'unclean-stop';
  const keptAtMs = Math.max(statSync(list).ctimeMs, statSync(keptFileOf(dataDir)).ctimeMs);
  if (statSync(path.join(dataDir, CONTROL_FILE)).ctimeMs > keptAtMs) return 'moved';
  const end = await readSuddenEnd(dataDir, run);
  if (typeof end === 'string') return end;
  const { extent, changes, hasFault } = end;
  return { dataDir, kept: { ...extent, surroundings, volume, isPrimary }, keptAtMs, changes, hasFault };
}

function isBegunRun(value: unknown): value is BegunRun {
  const { walFrom, segmentSize, history, surroundings, volume } = (value ?? {}) as Partial<BegunRun>;
  const hasNumbers = Number.isSafeInteger(walFrom) && Number.isSafeInteger(segmentSize);
  return hasNumbers && Array.isArray(history) && Boolean(surroundings && volume);
}

function isKeptCache(value: unknown): value is KeptCache {
  const kept = (value ?? {}) as Partial<KeptCache>;
  const { completeLsn, endLsn, epoch, sample, surroundings, volume } = kept;
  if (typeof kept.isPrimary !== 'boolean') return false;
  const numbers = [completeLsn, endLsn, epoch?.epoch, epoch?.startLsn, sample?.begin, sample?.end];
  return numbers.every((number) => Number.isSafeInteger(number)) && Boolean(surroundings && volume);
}

/** Adds the blocks in which the cache may differ from the volume to `changes`. Throws as `start`'s reads, WAL_*. */
export async function compareWithVolume(
  kept: KeptCache,
  start: StartingVolume,
  changes = new Changes(),
): Promise<Changes | ColdReason> {
  const span = spanToRead(kept, start);
  if (typeof span === 'string') return span;
  const isListed = addChangesIn(changes, span, start, start.read);
  isListed.catch(() => undefined); // another history need not have a record there, which is reported below
  if (!(await hasSameHistory(kept, start))) return 'other-history';
  return (await isListed) ? changes : 'changed';
}

/** See isSameHistory(). Throws as `wal`. */
export async function hasSameHistory(
  kept: KeptCache,
  wal: Pick<StartingVolume, 'read' | 'history'>,
): Promise<boolean> {
  const { begin, end } = kept.sample;
  const [history, bytes] = await Promise.all([wal.history(kept.endLsn), wal.read(begin, end)]);
  return isSameHistory(kept, { history, digest: sampleOf(begin, bytes).digest });
}
