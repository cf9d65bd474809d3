/**
 * Makes the directories of a compute and of its sockets again, after something has removed them. The directory
 * that contains those is the cluster's or the branch's, and is never created.
 */
import path from 'node:path';
import { restoreDirectory } from '../restore-directory.js';
import type { RunContext } from './context.js';

/** PostgreSQL's account must be able to pass through. */
const PASSABLE = 0o711;

/** Throws the file system's error. */
export function restoreSocketDirectory({ config, install }: Pick<RunContext, 'config' | 'install'>): void {
  restoreDirectory(config.socketDir, 0o700, install.runAs);
}

/** Throws the file system's error. */
export function restoreComputeDirectory({ dirs: { root } }: Pick<RunContext, 'dirs'>): void {
  const parent = path.dirname(root);
  // A configuration file of a user's own may name any directory.
  if (path.basename(parent) === 'compute') restoreDirectory(parent, PASSABLE);
  restoreDirectory(root, PASSABLE);
}
