/**
 * The file in which a run that has ended describes its cache, and the check of that description by the next
 * start. Nothing is synced: the description is valid only within one boot and one mount.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { isAbsent } from '../../engine/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import { replaceFileNow } from '../../engine/replace-file.js';
import { changesIn, type Changes, type ReadWal } from './changes.js';
import {
  doubtAboutFiles,
  isSameHistory,
  spanToRead,
  type ColdReason,
  type KeptCache,
  type VolumeIdentity,
  type WalSample,
} from './rule.js';
import { surroundingsOf } from './surroundings.js';

/** Next to the run's data directory. */
const KEPT_FILE = 'kept-cache.json';
/** Enough for the header of a record, with its checksum. */
export const SAMPLE_BYTES = 512;

/** The cache of the last run, whose files are as that run left them. */
export interface FoundCache {
  readonly dataDir: string;
  readonly kept: KeptCache;
  /** The ctime of the description. No file of the cache has a later one. */
  readonly keptAtMs: number;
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

export function keptFileOf(dataDir: string): string {
  return path.join(path.dirname(dataDir), KEPT_FILE);
}

/** `bytes` is the WAL from `begin` on. */
export function sampleOf(begin: Lsn, bytes: Buffer): WalSample {
  return { begin, end: lsn(begin + bytes.length), digest: digestOf(bytes) };
}

function digestOf(bytes: Buffer): string {
  return createHash('sha256').update(bytes).digest('hex');
}

/**
 * Describes the files of a run. It does nothing if the postmaster has left its lock file, because then its
 * children may still be writing. Throws the file system's error.
 */
export function keepCache(dataDir: string, programs: string, run: Omit<KeptCache, 'surroundings'>): void {
  if (existsSync(path.join(dataDir, 'postmaster.pid'))) return;
  const kept: KeptCache = { ...run, surroundings: surroundingsOf(realpathSync(dataDir), programs) };
  replaceFileNow(keptFileOf(dataDir), JSON.stringify(kept), { isDurable: false });
}

/** Checks all that needs no storage node. `current` is the link to the last run's data directory. */
export function findCache(current: string, programs: string): FoundCache | ColdReason {
  if (!existsSync(current)) return 'no-cache';
  try {
    const dataDir = realpathSync(current);
    const file = keptFileOf(dataDir);
    const kept: unknown = JSON.parse(readFileSync(file, 'utf8'));
    if (!isKeptCache(kept)) return 'upgrade';
    const doubt = doubtAboutFiles(kept.surroundings, surroundingsOf(dataDir, programs));
    return doubt ?? { dataDir, kept, keptAtMs: statSync(file).ctimeMs };
  } catch (err) {
    return isAbsent(err) || err instanceof SyntaxError ? 'unclean-stop' : 'unreadable';
  }
}

function isKeptCache(value: unknown): value is KeptCache {
  const kept = (value ?? {}) as Partial<KeptCache>;
  const { completeLsn, endLsn, epoch, sample, surroundings, volume } = kept;
  if (typeof kept.isPrimary !== 'boolean') return false;
  const numbers = [completeLsn, endLsn, epoch?.epoch, epoch?.startLsn, sample?.begin, sample?.end];
  return numbers.every((number) => Number.isSafeInteger(number)) && Boolean(surroundings && volume);
}

/** Returns the blocks in which the cache may differ from the volume. Throws as `start`'s reads, WAL_*. */
export async function compareWithVolume(
  kept: KeptCache,
  start: StartingVolume,
): Promise<Changes | ColdReason> {
  const span = spanToRead(kept, start);
  if (typeof span === 'string') return span;
  const changes = changesIn(span, start, start.read);
  changes.catch(() => undefined); // another history need not have a record there, which is reported below
  const [history, bytes] = await Promise.all([
    start.history(kept.endLsn),
    start.read(kept.sample.begin, kept.sample.end),
  ]);
  if (!isSameHistory(kept, { history, digest: digestOf(bytes) })) return 'other-history';
  return (await changes) ?? 'changed';
}
