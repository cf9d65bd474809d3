/**
 * The locks of a project, in the order in which a command takes them:
 *
 * 1. That of the project. Commands share it, except those that stop, delete or rename the databases of others.
 * 2. The turns of the databases that the command changes or copies.
 * 3. That of the records (project.ts), or the mark that a database is unusable.
 *
 * A command that only uses a running database takes none, and looks only at that mark.
 */
import path from 'node:path';
import { clusterLayout } from '../cluster/directory/layout.js';
import { developmentLock, isHeld, lockDevelopment } from '../cluster/directory/lock.js';
import { makeDirectories } from '../cluster/files/new-directory.js';

/** The key that stands for all databases of a project. */
export const ALL = 'all';

type InProject = { readonly directory: string };

/** A lock is named like a file, and is kept in the subdirectory "run" beside that. */
const placeOf = (name: string) => [clusterLayout(path.dirname(name)), path.basename(name)] as const;
const isLocked = (name: string): boolean => isHeld(developmentLock(...placeOf(name)));
/** The names of helper branches have only this much of a key. */
const turnOf = ({ directory }: InProject, key: string): string =>
  path.join(directory, `${key.slice(0, 8)}-turn`);

export async function whileLocked<T>(name: string, work: () => Promise<T>): Promise<T> {
  makeDirectories(path.dirname(name), 0o700);
  // oxlint-disable-next-line no-unused-vars -- it is held until the block ends
  using _lock = await lockDevelopment(...placeOf(name));
  return await work();
}

/** The outer lock keeps further commands from sharing the inner one, so that this one gets it. */
export const whileAlone = <T>(directory: string, work: () => Promise<T>): Promise<T> =>
  whileLocked(directory, () => whileLocked(`${directory}-use`, work));

const NOT_ALONE = new Error('the lock of the project is shared');

/** If `work` calls requireAlone(), it is begun again without others. */
export async function whileShared<T>(directory: string, work: () => Promise<T>): Promise<T> {
  try {
    // oxlint-disable-next-line no-unused-vars -- it is held until the block ends
    using _lock = await whileLocked(directory, () => lockDevelopment(...placeOf(`${directory}-use`), true));
    return await work();
  } catch (err) {
    if (err !== NOT_ALONE) throw err;
    return whileAlone(directory, work);
  }
}

export function requireAlone({ directory }: InProject): void {
  if (!isLocked(`${directory}-use`)) throw NOT_ALONE;
}

/** The keys are sorted, because two databases may be reset from each other at once. */
export function inTurn<T>(project: InProject, keys: readonly string[], work: () => Promise<T>): Promise<T> {
  const names = [...new Set(keys.map((key) => turnOf(project, key)))].sort();
  return names.reduceRight((inner, name) => () => whileLocked(name, inner), work)();
}

export const isInTurn = (project: InProject, key: string): boolean => isLocked(turnOf(project, key));

/** Keeps new commands from a database that `work` starts, stops or replaces. */
export const whileUnusable = <T>({ directory }: InProject, key: string, work: () => Promise<T>): Promise<T> =>
  whileLocked(path.join(directory, key), work);

export const isUnusable = ({ directory }: InProject, key: string): boolean =>
  [key, ALL].some((one) => isLocked(path.join(directory, one)));
