/**
 * How far this host has come in making or joining a cluster. Each step is recorded durably before it begins, so that
 * the next start can undo or finish it.
 */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { clusterLayout } from '../../directory/layout.js';
import { whileServing } from '../../directory/lock.js';
import { assertOwner } from '../../directory/owner.js';
import {
  assertEmpty,
  isUnfinishedCluster,
  makeDirectories,
  removeUnfinishedCluster,
} from '../../files/new-directory.js';
import type { HostPart } from '../join/token.js';
import { readIfThere } from '../../../base/absent-files.js';
import { DbError } from '../../../base/errors.js';
import { replaceFileNow } from '../../../base/replace-file.js';
import { oneOf } from '../../../base/rules.js';
import { parseStored, withFields } from '../../../base/stored-json.js';
import { removeScratch } from '../../create/scratch-directory.js';

const OWN_DIRECTORY = 'serve';
/** What an empty directory may have. It is often the root of a file system. */
export const BESIDE_CLUSTER = [OWN_DIRECTORY, 'lost+found'];

export type Progress =
  /** The directory is being filled. No daemon has run in it, and no peer has been admitted. */
  | { readonly step: 'building'; readonly scratch?: string }
  /** The directory is complete, and the host has yet to get these daemons. */
  | { readonly step: 'joining'; readonly parts: readonly HostPart[]; readonly name: string }
  | { readonly step: 'member' };

export const ownDirectory = (root: string): string => path.join(root, OWN_DIRECTORY);
const fileOf = (root: string): string => path.join(ownDirectory(root), 'progress.json');

/** Null: the directory is empty, or another command has made it. */
export function readProgress(root: string): Progress | null {
  const text = readIfThere(fileOf(root));
  if (text === null) return null;
  return parseStored(
    text,
    withFields({ step: oneOf(['building', 'joining', 'member']) }),
    () => new DbError('CLUSTER_MANIFEST', `could not read ${fileOf(root)}: it is damaged`),
  );
}

export function recordProgress(root: string, progress: Progress): void {
  replaceFileNow(fileOf(root), `${JSON.stringify(progress)}\n`);
}

/** Runs `work` as the only `aurora serve` of this directory. Throws CLUSTER_NOT_EMPTY, CLUSTER_DENIED, CLUSTER_BUSY. */
export async function whileServed(root: string, work: () => Promise<void>): Promise<void> {
  assertUsable(root);
  assertOwner(clusterLayout(root));
  makeDirectories(ownDirectory(root), 0o700);
  await whileServing(clusterLayout(root), ownDirectory(root), work);
  // A directory without a cluster is left as it was found, so that `aurora restore` can use it.
  if (readdirSync(root).every((name) => BESIDE_CLUSTER.includes(name)))
    rmSync(ownDirectory(root), { recursive: true, force: true });
}

/** Checks that the directory is empty or a cluster's, before anything is put there. Throws CLUSTER_NOT_EMPTY. */
export function assertUsable(root: string): void {
  const { manifest, run } = clusterLayout(root);
  if (![manifest, run, ownDirectory(root)].some(existsSync)) assertEmpty(root, BESIDE_CLUSTER);
}

/**
 * Removes a directory's contents that a start of ours did not finish building, and returns whether a cluster is left.
 * Throws CLUSTER_NOT_EMPTY, CLUSTER_BUSY.
 */
export function clearUnfinished(root: string): boolean {
  const progress = readProgress(root);
  if (progress?.step === 'building' && progress.scratch) removeScratch(progress.scratch);
  // Every daemon has a log. A person may have started what a killed process had just finished.
  const hasRun = existsSync(path.join(root, 'log'));
  const isUnfinished = !hasRun && (progress ? progress.step === 'building' : isUnfinishedCluster(root));
  if (isUnfinished && progress) removeUnfinishedCluster(root);
  else if (!isUnfinished && existsSync(clusterLayout(root).manifest)) return true;
  assertEmpty(root, BESIDE_CLUSTER);
  return false;
}
