/** The frame of every start of PostgreSQL: new directories, and undoing the steps of a start that fails. */
import { existsSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import path from 'node:path';
import { DbError, errnoWords, errorMessage } from '../../engine/errors.js';
import {
  newRunDirs,
  otherDataDirs,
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
 * Creates new directories, which are removed if the start fails. Those of earlier runs are normally removed
 * in the background once PostgreSQL runs. On a nearly full disk they are removed first, since they may be
 * what fills it. Throws COMPUTE_DISK.
 */
export async function directoriesOfStart(context: RunContext, onFailure: OnFailure): Promise<RunDirs> {
  const { past, ofBranch, settings } = context.config;
  const isOnly = past?.session || (ofBranch && !existsSync(context.dirs.current));
  const dirs = await onDisk(context, () => newRunDirs(context.dirs, isOnly));
  onFailure(() => removeDirectory(path.dirname(dirs.data)));
  const { bavail, blocks, bsize } = await statfs(dirs.root);
  if (bavail * bsize < Math.min(blocks * bsize * AMPLE_SHARE, AMPLE_BYTES))
    await onDisk(context, async () =>
      removeOtherRuns(dirs, (await findEdits(dirs.current, settings))?.dataDir),
    );
  return dirs;
}

/** Makes these the compute's current directories, and removes those of earlier runs in the background. */
export function adoptDirectories(dirs: RunDirs, { log, install }: Pick<RunContext, 'log' | 'install'>): void {
  publishRun(dirs);
  const warn = (what: string) => (err: unknown) => log.warn({ err: errorMessage(err) }, what);
  const clear = async (): Promise<void> => {
    for (const dir of await otherDataDirs(dirs))
      await freeSharedMemory(install, dir).catch(
        warn('could not free the shared memory of a killed PostgreSQL'),
      );
    await removeOtherRuns(dirs);
  };
  clear().catch(warn('an old data directory could not be removed'));
}
