/**
 * A storage node's WAL on a device of its own. The symbolic link `wal` in the node's directory leads to a
 * directory that is laid out like the node's own, but holds only the WAL of each volume, and owner.json.
 *
 * A copy of the node's directory has the same link, so owner.json says which directory may use the WAL.
 */
import {
  existsSync,
  lstatSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { DbError, errnoWords, isAbsent } from '../engine/errors.js';
import { LOG_DIRECTORY, WAL_LINK } from './directories.js';
import { syncPathNow } from '../engine/sync-path.js';

const OWNER_FILE = 'owner.json';

export interface NodeAt {
  /** The node's directory. */
  readonly dir: string;
  readonly nodeId: string;
  /** The home volume. */
  readonly volumeId: string;
}

/** The contents of owner.json. `dir` is without symbolic links. */
interface Owner extends NodeAt {
  /** These tell the node's directory from a copy. `born` is in ns, and '0' if the file system has no such time. */
  readonly device: string;
  readonly inode: string;
  readonly born: string;
  /** Where the WAL directory was when this was written. */
  readonly walDir: string;
}

/** The target of the node's link, whether or not it exists; null if the WAL is in the node's directory. */
export function walDirectoryOf(nodeDir: string): string | null {
  const link = path.join(nodeDir, WAL_LINK);
  const stat = lstatSync(link, { throwIfNoEntry: false });
  if (!stat) return null;
  // A copy that has followed the link has a directory in its place.
  return stat.isSymbolicLink() ? path.resolve(realpathSync(nodeDir), readlinkSync(link)) : link;
}

/** Throws USAGE_WAL_DIR if the node has a WAL directory that is not there, or is only an empty mount point. */
export function assertWalPresent({ dir, nodeId }: Pick<NodeAt, 'dir' | 'nodeId'>): void {
  const walDir = walDirectoryOf(dir);
  if (walDir === null) return;
  const has = (name: string): boolean => {
    try {
      return statSync(path.join(walDir, name), { throwIfNoEntry: false }) !== undefined;
    } catch (cause) {
      throw inaccessible(walDir, cause);
    }
  };
  if (has(OWNER_FILE) || has(LOG_DIRECTORY)) return;
  throw new DbError('USAGE_WAL_DIR', `the WAL of storage node ${nodeId} is not in "${walDir}"`, {
    hint: `Mount its device, and start the node again. If the WAL is lost, run: aurora storage replace ${nodeId}`,
  });
}

/**
 * Checks that the node may write to its WAL directory, and records it as the owner. Returns that directory;
 * null if the node has none. Throws USAGE_WAL_DIR.
 */
export function claimWalDirectory(node: NodeAt): string | null {
  const walDir = walDirectoryOf(node.dir);
  if (walDir === null) return null;
  assertWalPresent(node);
  const [stored, wanted] = [readOwner(walDir), ownerFor(node, walDir)];
  const refusal = stored && refusalOf(stored, wanted);
  if (refusal) throw refusal;
  if (JSON.stringify(stored) !== JSON.stringify(wanted)) writeOwner(node, walDir);
  return walDir;
}

/**
 * Deletes the node's WAL directory, unless it belongs to another, as that of a copy's original does. Call it
 * before the node's own directory is deleted.
 */
export function removeWalDirectory(node: NodeAt): void {
  const walDir = walDirectoryOf(node.dir);
  const stored = walDir === null ? null : readOwner(walDir);
  if (walDir !== null && stored && !refusalOf(stored, ownerFor(node, walDir)))
    rmSync(walDir, { recursive: true, force: true });
}

/** Durable on return. */
export function writeOwner(node: NodeAt, walDir: string): void {
  const file = path.join(walDir, OWNER_FILE);
  const text = `${JSON.stringify(ownerFor(node, walDir), null, 2)}\n`;
  try {
    writeFileSync(`${file}.new`, text, { mode: 0o600, flush: true });
    renameSync(`${file}.new`, file);
    syncPathNow(walDir);
  } catch (cause) {
    throw inaccessible(walDir, cause);
  }
}

function ownerFor({ dir, nodeId, volumeId }: NodeAt, walDir: string): Owner {
  const { dev, ino, birthtimeNs } = statSync(dir, { bigint: true });
  const [device, inode, born] = [String(dev), String(ino), String(birthtimeNs)];
  return { nodeId, volumeId, dir: realpathSync(dir), device, inode, born, walDir };
}

function readOwner(walDir: string): Owner | null {
  const file = path.join(walDir, OWNER_FILE);
  try {
    const owner = JSON.parse(readFileSync(file, 'utf8')) as Owner;
    if (typeof owner.walDir !== 'string') throw new Error('it names no directory');
    return owner;
  } catch (cause) {
    if (isAbsent(cause)) return null;
    throw new DbError('USAGE_WAL_DIR', `could not read "${file}": ${errnoWords(cause)}`, {
      cause,
      hint: 'Check its permissions. If it is damaged, and no copy of the node uses this WAL, delete it.',
    });
  }
}

function refusalOf(stored: Owner, wanted: Owner): DbError | null {
  const { walDir, nodeId, volumeId, dir } = wanted;
  if (stored.nodeId !== nodeId || stored.volumeId !== volumeId)
    return new DbError(
      'USAGE_WAL_DIR',
      `"${walDir}" holds the WAL of storage node ${stored.nodeId} of volume ${stored.volumeId}, not that of node ${nodeId} of volume ${volumeId}`,
      { hint: `Check which device is mounted there, and the link "${path.join(dir, WAL_LINK)}".` },
    );
  if (isSameDirectory(stored, wanted) || isWalRelocated(stored, wanted)) return null;
  return new DbError(
    'USAGE_WAL_DIR',
    `storage node ${nodeId} in "${dir}" is a copy: the WAL in "${walDir}" belongs to the original, which was in "${stored.dir}"`,
    {
      hint: `Make "${path.join(dir, WAL_LINK)}" a link to a copy of the WAL that was made together with this one. If the original is gone for good and has not run since, delete "${path.join(walDir, OWNER_FILE)}" instead.`,
    },
  );
}

/**
 * A rename changes the path, and a reboot may change the device's number. A snapshot of the file system keeps
 * the inode, but changes both.
 */
function isSameDirectory(a: Owner, b: Owner): boolean {
  return a.inode === b.inode && a.born === b.born && (a.dir === b.dir || a.device === b.device);
}

/**
 * Whether the WAL directory was copied or moved, and its former owner is not linked to it. It then belongs to
 * the first node that is.
 */
function isWalRelocated(stored: Owner, { dir, walDir }: Owner): boolean {
  if (!lstatSync(path.join(dir, WAL_LINK)).isSymbolicLink()) return true;
  const leadsHere = (place: string): boolean =>
    existsSync(place) && realpathSync(place) === realpathSync(walDir);
  return !leadsHere(stored.walDir) && (stored.dir === dir || !leadsHere(path.join(stored.dir, WAL_LINK)));
}

function inaccessible(walDir: string, cause: unknown): DbError {
  return new DbError('USAGE_WAL_DIR', `could not access WAL directory "${walDir}": ${errnoWords(cause)}`, {
    cause,
    hint: 'It must belong to the account that runs the storage node, and be writable.',
  });
}
