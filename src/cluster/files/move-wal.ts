/**
 * `--wal-dir`: moves the WAL of a stopped storage node to a directory of its own (storage/wal-directory.ts). A
 * new node is created as usual, and then moved in the same way.
 *
 * The WAL is copied, because a rename cannot cross file systems. Replacing the node's link then switches all
 * volumes at once, so after a crash the node has either its old WAL or the complete copy.
 */
import { existsSync, promises as fs, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { lsn } from '../../engine/lsn.js';
import { DbError, errnoWords, isAbsent } from '../../base/errors.js';
import { isAlive } from '../../base/daemon/pid-file.js';
import { BRANCHES_DIRECTORY, LOG_DIRECTORY, NODE_PID_FILE, WAL_LINK } from '../../storage/directories.js';
import { Identity, IDENTITY_FILE } from '../../storage/identity.js';
import {
  claimWalDirectory,
  linkToFormerWal,
  recordedWalDirectory,
  recordWalDirectory,
  writeOwner,
  type NodeAt,
} from '../../storage/wal-directory.js';
import { makeDirectories, removeEmpty } from './new-directory.js';
import { realPath, rebase } from '../directory/place.js';
import { syncPath } from '../../base/sync-path.js';

/** Each node gets a subdirectory of the directory that the user names, which may thus be a mount point. */
function walDirectoryIn(parent: string, nodeId: string): string {
  return path.resolve(parent, nodeId);
}

/** Checks that a new node could keep its WAL below `parent`. Throws USAGE_WAL_DIR, CLUSTER_DIR. */
export function checkWalDirectory({ dir, nodeId }: Pick<NodeAt, 'dir' | 'nodeId'>, parent: string): void {
  const walDir = walDirectoryIn(parent, nodeId);
  const made = makeDirectories(walDir, 0o700);
  try {
    if (rebase(realPath(walDir), realPath(dir), '') !== null)
      throw new DbError('USAGE_WAL_DIR', `WAL directory "${walDir}" is inside the directory of its node`, {
        hint: 'Name a directory on another device.',
      });
    if (entriesOf(walDir).length > 0)
      throw new DbError('USAGE_WAL_DIR', `WAL directory "${walDir}" exists but is not empty`, {
        hint: 'Name another directory. Remove this one only if no storage node uses it, as after an interrupted command.',
      });
  } finally {
    removeEmpty(made);
  }
}

/**
 * Moves the WAL of all the node's volumes to its subdirectory of `parent`, unless it is there already.
 * Throws USAGE_WAL_DIR, CLUSTER_DIR, CLUSTER_RUNNING, NODE_*.
 */
export async function moveWal(node: NodeAt, parent: string, isRunning = false): Promise<void> {
  const { dir, nodeId } = node;
  const to = walDirectoryIn(parent, nodeId);
  if (!isRunning) linkToFormerWal(node, [recordedWalDirectory(dir), to]);
  const from = claimWalDirectory(node);
  if (from !== null && realPath(from) === realPath(to)) {
    recordWalDirectory(dir);
    await removeLogs(dir); // an interrupted move may have left them
    return;
  }
  if (isRunning || hasProcess(dir))
    throw new DbError('CLUSTER_RUNNING', `the WAL of storage node ${nodeId} cannot be moved while it runs`, {
      hint: 'Stop the node first, with: aurora storage stop',
    });
  const link = path.join(dir, WAL_LINK);
  if (from === link)
    throw new DbError('USAGE_WAL_DIR', `"${link}" is a directory, which cannot be replaced safely`, {
      hint: `Move it to "${to}" yourself, and put a symbolic link in its place.`,
    });
  checkWalDirectory(node, parent);
  if (from !== null && rebase(realPath(parent), realPath(from), '') !== null)
    throw new DbError('USAGE_WAL_DIR', `WAL directory "${to}" is inside the present one`, {
      hint: 'Name a directory on another device.',
    });
  const made = makeDirectories(to, 0o700);
  // Claims the directory: of two commands that found it empty, one fails here.
  await fs.mkdir(path.join(to, LOG_DIRECTORY), { mode: 0o700 }).catch((cause: unknown) => {
    throw notMoved(nodeId, to, cause);
  });
  try {
    await fs.chmod(to, 0o700);
    writeOwner(node, to);
    for (const log of logsIn(from ?? dir)) await copyLog(path.join(from ?? dir, log), to, log);
    for (const directory of made) await syncPath(path.dirname(directory));
    keepOlderReleasesOut(node);
    await fs.rm(`${link}.new`, { force: true });
    await fs.symlink(to, `${link}.new`);
    await fs.rename(`${link}.new`, link);
  } catch (cause) {
    for (const name of entriesOf(to)) await remove(path.join(to, name));
    removeEmpty(made);
    throw cause instanceof DbError ? cause : notMoved(nodeId, to, cause);
  }
  await syncPath(dir);
  recordWalDirectory(dir);
  await removeLogs(dir);
  if (from !== null) await remove(from);
}

/** A node that has never run gets the identity that its first start would give it. */
function keepOlderReleasesOut({ dir, nodeId, volumeId }: NodeAt): void {
  if (!existsSync(path.join(dir, IDENTITY_FILE)))
    Identity.create(dir, { nodeId, volumeId, importLsn: lsn(0) }, true);
  const identity = Identity.open(dir, { nodeId, volumeId })!;
  try {
    identity.markWalDirectory();
  } finally {
    identity.close();
  }
}

/** Lists the volumes' directories of WAL files, relative to `root`. */
function logsIn(root: string): string[] {
  const branches = entriesOf(path.join(root, BRANCHES_DIRECTORY))
    .filter((name) => !name.endsWith('.partial'))
    .map((name) => path.join(BRANCHES_DIRECTORY, name));
  return ['', ...branches]
    .map((volume) => path.join(volume, LOG_DIRECTORY))
    .filter((log) => existsSync(path.join(root, log)));
}

/** Copies the files in `from` to the directory `log` below `root`. Durable on return. */
async function copyLog(from: string, root: string, log: string): Promise<void> {
  await fs.mkdir(path.join(root, log), { recursive: true, mode: 0o700 });
  for (const name of entriesOf(from)) {
    await fs.copyFile(path.join(from, name), path.join(root, log, name));
    await syncPath(path.join(root, log, name));
  }
  for (let directory = log; directory !== '.'; directory = path.dirname(directory))
    await syncPath(path.join(root, directory));
  await syncPath(root);
}

async function removeLogs(nodeDir: string): Promise<void> {
  for (const log of logsIn(nodeDir)) await remove(path.join(nodeDir, log));
}

/** Whether the node runs, also if no command has started it. */
function hasProcess(nodeDir: string): boolean {
  const file = path.join(nodeDir, NODE_PID_FILE);
  return existsSync(file) && isAlive(Number.parseInt(readFileSync(file, 'utf8'), 10));
}

function entriesOf(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (cause) {
    if (isAbsent(cause)) return [];
    throw new DbError('CLUSTER_DIR', `could not access directory "${directory}": ${errnoWords(cause)}`, {
      cause,
    });
  }
}

function remove(file: string): Promise<void> {
  return fs.rm(file, { recursive: true, force: true });
}

function notMoved(nodeId: string, to: string, cause: unknown): DbError {
  return new DbError(
    'USAGE_WAL_DIR',
    `could not move the WAL of storage node ${nodeId} to "${to}": ${errnoWords(cause)}`,
    { cause, hint: 'The WAL is still where it was. Check the permissions and the free space there.' },
  );
}
