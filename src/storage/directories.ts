/**
 * The names inside a storage node's directory. They have a file of their own, so that commands can use them
 * without loading the stores.
 */
import { lstatSync } from 'node:fs';
import path from 'node:path';

export const LOG_DIRECTORY = 'log';
/** Leads to the directory with the WAL of all volumes, if that is not the node's own; see wal-directory.ts. */
export const WAL_LINK = 'wal';
/** Exists while the node runs, and after a crash. */
export const NODE_PID_FILE = 'node.pid';
/** The saved index of the WAL; see saved-index.ts. */
export const LOG_INDEX_FILE = 'log.index';
export const PAGES_DIRECTORY = 'pages';
/** Damaged pages stay here until the rebuild from the peers is complete. */
export const DAMAGED_PAGES_DIRECTORY = 'pages.damaged';
/**
 * Holds a directory for each branch that the node has a copy of, named by volume id and laid out like the
 * node's own.
 */
export const BRANCHES_DIRECTORY = 'branches';

/** The directory that holds the home volume's LOG_DIRECTORY, and is laid out like the node's own. */
export function walRoot(nodeDir: string): string {
  const link = path.join(nodeDir, WAL_LINK);
  return lstatSync(link, { throwIfNoEntry: false }) ? link : nodeDir;
}

/** The directory with the WAL files of the volume in `dir`, which is the node's directory or that of a branch. */
export function logDirectory(dir: string, nodeDir = dir): string {
  return path.join(walRoot(nodeDir), path.relative(nodeDir, dir), LOG_DIRECTORY);
}
