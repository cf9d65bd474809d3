/** The frame of every start of PostgreSQL: new directories, and undoing the steps of a start that fails. */
import { existsSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import path from 'node:path';
import { DbError, errnoWords, errorMessage } from '../../engine/errors.js';
import {
  clearing,
  newRunDirs,
  dataDirs,
  publishRun,
  removeDirectory,
  removeOtherRuns,
  type RunDirs,
} from '../dirs.js';
import { freeSharedMemory } from '../postgres/former.js';
import { findEdits } from '../settings/edits.js';
import type { RunContext } from './context.js';

/** A disk with this much free space can hold another data directory. */
const AMPLE_SHARE = 0.5;
const AMPLE_BYTES = 4 * 1024 ** 3;
/** The free space that a start needs, mostly for WAL. */
const START_BYTES = 64 * 1024 ** 2;

type Step = () => Promise<void> | void;
/** Registers how to undo a step of the start. */
export type OnFailure = (step: Step) => void;

/**
 * Runs `start`, which registers how to undo each of its steps. If it fails, the steps are undone in reverse
 * order, and its error is rethrown.
 */
export async function undoing<T>(
  { log }: Pick<RunContext, 'log'>,
  start: (onFailure: OnFailure) => Promise<T>,
): Promise<T> {
  const undo: Step[] = [];
  try {
    return await start((step) => undo.push(step));
  } catch (err) {
    for (const step of undo.reverse()) {
      try {
        await step();
      } catch (undoErr) {
        log.warn({ err: errorMessage(undoErr) }, 'could not clean up completely after a failed start');
      }
    }
    throw err;
  }
}

/** Runs a step that creates files, and turns a disk error into COMPUTE_DISK, with a hint. */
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
        hint: 'Everything in it is also in the volume. Free some space there, or give the account write access; then start the compute again.',
        cause,
      },
    );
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
  const dirs = await onDisk(context, () => newRunDirs(context.dirs, isOnly));
  onFailure(() => removeDirectory(path.dirname(dirs.data)));
  await freeSpace(context, dirs, cached);
  return dirs;
}

/**
 * The directories of earlier runs are normally removed in the background once PostgreSQL runs. On a nearly
 * full disk this removes them first, since they may be what fills it. The data directory `cached`, whose files
 * may be adopted, goes only if the start would have no space otherwise. Throws COMPUTE_DISK.
 */
export async function freeSpace(context: RunContext, dirs: RunDirs, cached: string | null): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(dirs.root);
  if (bavail * bsize >= Math.min(blocks * bsize * AMPLE_SHARE, AMPLE_BYTES)) return;
  await onDisk(context, async () => {
    const edited = (await findEdits(dirs.current, context.config.settings))?.dataDir;
    if (cached !== null) await removeOtherRuns(dirs, edited, cached);
    if (cached === null || (await statfs(dirs.root)).bavail * bsize < START_BYTES)
      await removeOtherRuns(dirs, edited);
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
