/** The frame of every start of PostgreSQL: new directories, and undoing the steps of a start that fails. */
import { existsSync } from 'node:fs';
import { realpath, statfs } from 'node:fs/promises';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError, errnoWords, errorMessage, hasErrno, isDbError } from '../../base/errors.js';
import {
  clearing,
  newRunDirs,
  dataDirs,
  publishRun,
  removeDirectory,
  removeOtherRuns,
  type RunDirs,
} from '../dirs.js';
import { freeSharedMemory } from '../../postgres/former.js';
import type { RunContext } from './context.js';
import { diskShortage } from './disk-shortage.js';
import { restoreComputeDirectory, restoreSocketDirectory } from './places.js';

/** A disk with this much free space can hold another data directory. */
const AMPLE_SHARE = 0.5;
const AMPLE_BYTES = 4 * 1024 ** 3;
/** What a start needs: space mostly for WAL, and inodes for the catalogs and their maps. */
const START = { bytes: 64 * 1024 ** 2, inodes: 1024 };
/** With less, a start fails for certain, and so need not call an election. */
const LEAST = { bytes: 1024 ** 2, inodes: 64 };
/** The errors of a disk that is full or cannot be written, or whose files are being removed. */
const DISK_ERRNOS = ['ENOSPC', 'EDQUOT', 'EROFS', 'ENOENT', 'EACCES'];

const DISK_HINT =
  'All of the database is also in the volume. Free some space there, or give the account write access; then start the compute again.';

type Step = () => Promise<void> | void;
/** Registers how to undo a step of the start. */
export type OnFailure = (step: Step) => void;

/**
 * Runs `start`, which registers how to undo each of its steps. If it fails, the steps are undone in reverse
 * order, and its error is rethrown; as COMPUTE_DISK if the disk has caused it.
 */
export async function undoing<T>(
  context: Pick<RunContext, 'log' | 'dirs'>,
  start: (onFailure: OnFailure) => Promise<T>,
): Promise<T> {
  const undo: Step[] = [];
  try {
    return await start((step) => undo.push(step));
  } catch (err) {
    // Undoing frees space.
    const blamed = errorOfStart(context, err);
    for (const step of undo.reverse()) {
      try {
        await step();
      } catch (undoErr) {
        context.log.warn(
          { err: errorMessage(undoErr) },
          'could not clean up completely after a failed start',
        );
      }
    }
    throw blamed;
  }
}

function errorOfStart(context: Pick<RunContext, 'dirs'>, err: unknown): unknown {
  const cause = isDbError(err, 'COMPUTE_AGENT_LISTEN') ? err.cause : err;
  if (hasErrno(cause, ...DISK_ERRNOS)) return diskError(context, errorMessage(err), err);
  return isDbError(err) ? blameDisk(context, err) : err;
}

/** Turns the failure of PostgreSQL or of one of its services into COMPUTE_DISK if the disk is full. */
export function blameDisk({ dirs }: Pick<RunContext, 'dirs'>, err: DbError): DbError {
  if (!err.code.startsWith('COMPUTE_') || ['COMPUTE_STOPPED', 'COMPUTE_DISK'].includes(err.code)) return err;
  // A quota does not show in the free space, and the space may be free again by now.
  const isNamed = /No space left on device|Disk quota exceeded|ENOSPC|EDQUOT/.test(err.message);
  const shortage = diskShortage(dirs.root) ?? (isNamed ? 'is full' : null);
  if (shortage === null) return err;
  return new DbError('COMPUTE_DISK', `the disk of "${dirs.root}" ${shortage}: ${err.message}`, {
    reaction: 'usage',
    hint: DISK_HINT,
    cause: err,
  });
}

function diskError({ dirs }: Pick<RunContext, 'dirs'>, why: string, cause?: unknown): DbError {
  return new DbError('COMPUTE_DISK', `could not make a data directory in "${dirs.root}": ${why}`, {
    reaction: 'usage',
    hint: DISK_HINT,
    cause,
  });
}

/** Runs a step that creates files, and turns a disk error into COMPUTE_DISK, with a hint. */
export async function onDisk<T>(context: Pick<RunContext, 'dirs'>, step: () => T | Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (cause) {
    if (typeof (cause as NodeJS.ErrnoException).errno !== 'number') throw cause;
    throw diskError(context, errnoWords(cause), cause);
  }
}

/**
 * Creates new directories, which are removed if the start fails. `cached`: see freeSpace(). Throws
 * COMPUTE_DISK.
 */
export async function directoriesOfStart(
  context: RunContext,
  onFailure: OnFailure,
  cached: string | null = null,
): Promise<RunDirs> {
  const { past, ofBranch } = context.config;
  const isOnly = past?.session || (ofBranch && !existsSync(context.dirs.current));
  const dirs = await onDisk(context, async () => {
    restoreComputeDirectory(context);
    restoreSocketDirectory(context);
    return newRunDirs(context.dirs, isOnly).catch(async (err: unknown) => {
      if (!hasErrno(err, 'ENOSPC', 'EDQUOT')) throw err;
      // The earlier runs may hold the very inode or block that this directory needs.
      await removeRuns(context, null);
      return newRunDirs(context.dirs, isOnly);
    });
  });
  onFailure(() => removeDirectory(path.dirname(dirs.data)));
  await freeSpace(context, dirs, cached);
  const shortage = diskShortage(dirs.root, LEAST);
  if (shortage !== null) throw diskError(context, `its disk ${shortage}`);
  return dirs;
}

/** Removes all runs but `own`, except for the files that the next run takes from the last. `cached`: see removeOtherRuns(). */
async function removeRuns({ dirs }: RunContext, own: RunDirs | null, cached?: string): Promise<void> {
  const last = await unlessAbsent(realpath(dirs.current), undefined, 'EACCES', 'ENOTDIR', 'ELOOP');
  await removeOtherRuns(own ?? { ...dirs, data: dirs.current, maps: '', walGate: '' }, last, cached);
}

/**
 * The directories of earlier runs are normally removed in the background once PostgreSQL runs. On a nearly
 * full disk this removes them first, since they may be what fills it. The data directory `cached`, whose files
 * may be adopted, goes only if the start would have no space otherwise. Throws COMPUTE_DISK.
 */
export async function freeSpace(context: RunContext, dirs: RunDirs, cached: string | null): Promise<void> {
  await onDisk(context, async () => {
    const { blocks, frsize } = await statfs(dirs.root);
    const ample = { ...START, bytes: Math.min(blocks * frsize * AMPLE_SHARE, AMPLE_BYTES) };
    if (diskShortage(dirs.root, ample) === null) return;
    if (cached !== null) await removeRuns(context, dirs, cached);
    if (cached === null || diskShortage(dirs.root, START) !== null) await removeRuns(context, dirs);
  });
}

/**
 * Makes these the compute's current directories, and removes those of earlier runs in the background, once
 * `isUnused` has resolved.
 */
export function useDirectories(
  dirs: RunDirs,
  { log, install }: Pick<RunContext, 'log' | 'install'>,
  isUnused?: Promise<void>,
): void {
  publishRun(dirs);
  const warn = (what: string) => (err: unknown) => log.warn({ err: errorMessage(err) }, what);
  const clear = async (): Promise<void> => {
    // They are listed now, because the next run may begin before they are removed.
    const others = (await dataDirs(dirs.root)).filter((dir) => dir !== dirs.data);
    for (const dir of others)
      await freeSharedMemory(install, dir).catch(
        warn('could not free the shared memory of a killed PostgreSQL'),
      );
    await isUnused;
    for (const dir of others) await removeDirectory(path.dirname(dir));
  };
  clearing(clear()).catch(warn('an old data directory could not be removed'));
}
