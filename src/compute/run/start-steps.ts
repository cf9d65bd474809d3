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

/** A disk with this much free has room for another data directory. */
const ROOMY_SHARE = 0.5;
const ROOMY_BYTES = 4 * 1024 ** 3;

type Step = () => Promise<void> | void;
/** Registers how to undo a step of the start. */
export type OnFailure = (step: Step) => void;

/**
 * Runs `start`, which notes how to undo each of its steps; when it
 * fails they are undone, the last first, and its error is thrown.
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
        log.warn({ err: errorMessage(undoErr) }, 'after a failed start not everything could be undone');
      }
    }
    throw err;
  }
}

/**
 * Runs a step that makes files; a disk error gets a message and a hint. Throws COMPUTE_DISK, and as the step.
 */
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
        hint: 'It holds nothing that is not in the volume. Make room there, or let the account write to it; then start the compute again.',
        cause,
      },
    );
  }
}

/**
 * Makes new folders, which are removed when the start fails. Those of earlier terms go in the background once
 * PostgreSQL runs, but on a nearly full disk they go first: they may be what fills it. Throws COMPUTE_DISK.
 */
export async function directoriesOfStart(context: RunContext, onFailure: OnFailure): Promise<RunDirs> {
  const { past, ofBranch, settings } = context.config;
  const isOnly = past?.session || (ofBranch && !existsSync(context.dirs.current));
  const dirs = await onDisk(context, () => newRunDirs(context.dirs, isOnly));
  onFailure(() => removeDirectory(path.dirname(dirs.data)));
  const { bavail, blocks, bsize } = await statfs(dirs.root);
  if (bavail * bsize < Math.min(blocks * bsize * ROOMY_SHARE, ROOMY_BYTES))
    await onDisk(context, async () =>
      removeOtherRuns(dirs, (await findEdits(dirs.current, settings))?.dataDir),
    );
  return dirs;
}

/** From now on these are the compute's folders; those of earlier lives go in the background. */
export function adoptDirectories(dirs: RunDirs, { log, install }: Pick<RunContext, 'log' | 'install'>): void {
  publishRun(dirs);
  const warn = (what: string) => (err: unknown) => log.warn({ err: errorMessage(err) }, what);
  const clear = async (): Promise<void> => {
    for (const dir of await otherDataDirs(dirs))
      await freeSharedMemory(install, dir).catch(warn('the shared memory of a killed PostgreSQL stays'));
    await removeOtherRuns(dirs);
  };
  clear().catch(warn('an old data directory could not be removed'));
}
