/**
 * A storage node's WAL on a device of its own. The symbolic link `wal` in the node's directory leads to a
 * directory that is laid out like the node's own, but holds only the WAL of each volume, and owner.json.
 *
 * A copy of the node's directory has the same link, so owner.json says which directory may use the WAL.
 * The link is lost with the node's disk, so commands also record its target in a file beside the node's directory.
 */
import {
  existsSync,
  lstatSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import path from 'node:path';
import { removeFile } from '../base/absent-files.js';
import { DbError, errnoWords, isAbsent } from '../base/errors.js';
import { withDirectoryNames } from '../base/held-paths.js';
import { replaceFileNow } from '../base/replace-file.js';
import { LOG_DIRECTORY, WAL_LINK } from './directories.js';
import { IDENTITY_FILE } from './identity.js';
import { syncPathNow } from '../base/sync-path.js';
import { birthOf, mayBeSameBirth } from '../base/birth-time.js';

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

/** Makes the record beside the node's directory agree with its link, if it has one. Durable on return. */
export function recordWalDirectory(nodeDir: string): void {
  const walDir = walDirectoryOf(nodeDir);
  if (walDir === null || walDir === recordedWalDirectory(nodeDir)) return;
  const file = recordFile(nodeDir);
  try {
    replaceFileNow(file, `${walDir}\n`);
  } catch (cause) {
    throw new DbError('USAGE_WAL_DIR', `could not write "${file}": ${errnoWords(cause)}`, { cause });
  }
}

/**
 * Links a node whose directory was wiped to its WAL directory again. Throws USAGE_WAL_DIR if that is not there: the
 * node would otherwise keep its WAL on the slower device.
 */
export function restoreWalLink(node: NodeAt): void {
  const { dir, nodeId } = node;
  const walDir = isWiped(dir) ? recordedWalDirectory(dir) : null;
  if (walDir === null || linkToFormerWal(node, [walDir])) return;
  const why = readOwner(walDir) ? 'belongs to another node' : 'is missing or empty';
  throw new DbError(
    'USAGE_WAL_DIR',
    `the directory of storage node ${nodeId} is empty, and its WAL directory "${walDir}" ${why}`,
    {
      hint: `Mount its device, and start the node again. If the WAL is lost too, start the node with --wal-dir, or delete "${recordFile(dir)}" to keep the WAL beside the pages.`,
    },
  );
}

/**
 * Links a node whose directory was wiped to the first of `candidates` that holds its WAL; false if it has not. The WAL
 * is kept, because it may have the last copy of a commit. The node has lost its identity, so it is a learner anyway.
 */
export function linkToFormerWal(node: NodeAt, candidates: readonly (string | null)[]): boolean {
  const walDir = isWiped(node.dir) ? candidates.find((one) => one !== null && wasOwnedBy(node, one)) : null;
  if (!walDir) return false;
  writeOwner(node, walDir);
  symlinkSync(walDir, path.join(node.dir, WAL_LINK));
  syncPathNow(node.dir);
  return true;
}

/** The target that the node's link had when a command last saw it; null if it never had one. */
export function recordedWalDirectory(nodeDir: string): string | null {
  try {
    return readFileSync(recordFile(nodeDir), 'utf8').replace(/\n$/, '');
  } catch (cause) {
    if (isAbsent(cause)) return null;
    throw new DbError('USAGE_WAL_DIR', `could not read "${recordFile(nodeDir)}": ${errnoWords(cause)}`, {
      cause,
    });
  }
}

/** No node's name begins with a dot. */
function recordFile(nodeDir: string): string {
  const name = withDirectoryNames(nodeDir);
  return path.join(path.dirname(name), `.${path.basename(name)}.wal-dir`);
}

function isWiped(nodeDir: string): boolean {
  const has = (name: string): boolean =>
    lstatSync(path.join(nodeDir, name), { throwIfNoEntry: false }) !== undefined;
  return existsSync(nodeDir) && ![WAL_LINK, IDENTITY_FILE, LOG_DIRECTORY].some(has);
}

/** A new disk has another inode at the same path. A copy of the cluster has another path as well. */
function wasOwnedBy(node: NodeAt, walDir: string): boolean {
  const [stored, wanted] = [readOwner(walDir), ownerFor(node, walDir)];
  if (stored?.nodeId !== node.nodeId || stored.volumeId !== node.volumeId) return false;
  return stored.dir === wanted.dir || isSameDirectory(stored, wanted);
}

/**
 * Deletes the node's WAL directory, unless it belongs to another, as that of a copy's original does. Call it
 * before the node's own directory is deleted.
 */
export function removeWalDirectory(node: NodeAt): void {
  linkToFormerWal(node, [recordedWalDirectory(node.dir)]);
  const walDir = walDirectoryOf(node.dir);
  const stored = walDir === null ? null : readOwner(walDir);
  if (walDir !== null && stored && !refusalOf(stored, ownerFor(node, walDir)))
    rmSync(walDir, { recursive: true, force: true });
  removeFile(recordFile(node.dir));
}

/** Durable on return. */
export function writeOwner(node: NodeAt, walDir: string): void {
  const file = path.join(walDir, OWNER_FILE);
  const text = `${JSON.stringify(ownerFor(node, walDir), null, 2)}\n`;
  try {
    replaceFileNow(file, text);
  } catch (cause) {
    throw inaccessible(walDir, cause);
  }
}

function ownerFor({ dir, nodeId, volumeId }: NodeAt, walDir: string): Owner {
  const stats = statSync(dir, { bigint: true });
  const [device, inode, born] = [String(stats.dev), String(stats.ino), birthOf(stats)];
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
  return a.inode === b.inode && mayBeSameBirth(a.born, b.born) && (a.dir === b.dir || a.device === b.device);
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
