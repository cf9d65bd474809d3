/** The files of page pools in a directory, for the nodes that own them and for the command that kills those. */
import { statfsSync } from 'node:fs';
import fs from 'node:fs';
import { freemem, totalmem } from 'node:os';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../base/absent-files.js';

export const SHARED_MEMORY = '/dev/shm';
/** In a pool's header: the parent of its nodes' directories. */
export const OWNER_AT = 4096;
const OWNER_BYTES = 4096;
const FILE_NAME = /^pool-[0-9a-f]{32}(\.\d+)?$/;

/** Of a file system other than /dev/shm, which may have a node's data or WAL too. */
const RESERVE_BYTES_MAX = 1024 ** 3;
const AUTOMATIC_BYTES_MAX = 4 * 1024 ** 3;
const MEMORY_SHARE = 1 / 8;
const FILE_SYSTEM_SHARE = 1 / 4;
/** PostgreSQL's parallel queries fail when /dev/shm is full, so they get all of a small one, such as Docker's 64 MB. */
const SHARED_BYTES_MIN = 256 * 1024 ** 2;

interface Wanted {
  /** Null: automatic. */
  readonly bytes: number | null;
  readonly directory: string | null;
}

/**
 * The room for a pool in a directory; null: in /dev/shm, which PostgreSQL needs too. The pool is at most `mostBytes`,
 * and leaves `reserveBytes` free.
 */
export function roomIn(directory: string | null): {
  totalBytes: number;
  mostBytes: number;
  reserveBytes: number;
  freeBytes: number;
} {
  const { blocks, bavail, frsize } = statfsSync(directory ?? SHARED_MEMORY);
  const totalBytes = blocks * frsize;
  const reserve = Math.min(Math.floor(totalBytes / 4), directory === null ? Infinity : RESERVE_BYTES_MAX);
  // A tmpfs without a limit has no blocks.
  return {
    totalBytes: totalBytes || Infinity,
    mostBytes: totalBytes - 2 * reserve || Infinity,
    reserveBytes: reserve,
    freeBytes: bavail * frsize,
  };
}

/** The most that a pool with these settings takes. */
export function poolLimit({ bytes, directory }: Wanted): number {
  const { totalBytes, mostBytes } = roomIn(directory);
  if (bytes !== null) return Math.min(bytes, mostBytes);
  const memory = Math.min(totalmem(), process.constrainedMemory() || Infinity);
  return Math.floor(Math.min(AUTOMATIC_BYTES_MAX, memory * MEMORY_SHARE, totalBytes * FILE_SYSTEM_SHARE));
}

/** Why this host gets no pool in /dev/shm although these settings ask for one; null if it gets one. */
export function whyNoPool({ bytes, directory }: Wanted): string | null {
  if (bytes === 0 || directory !== null) return null;
  try {
    fs.accessSync(SHARED_MEMORY, fs.constants.W_OK);
  } catch (err) {
    return `${SHARED_MEMORY} is missing or cannot be written (${(err as NodeJS.ErrnoException).code})`;
  }
  if (bytes !== null || roomIn(null).totalBytes >= SHARED_BYTES_MIN) return null;
  return `${SHARED_MEMORY} has less than ${SHARED_BYTES_MIN / 1024 ** 2} MB, which is left to PostgreSQL`;
}

/**
 * Why a pool may not grow now; null if it may. Nobody has planned for automatic pools, and a host may have many, so
 * together they leave more free.
 */
export function whyNoGrowth({ bytes, directory }: Wanted): string | null {
  const { freeBytes, reserveBytes } = roomIn(directory);
  const isUnplanned = bytes === null && directory === null;
  if (freeBytes < reserveBytes * (isUnplanned ? 2 : 1))
    return `${directory ?? SHARED_MEMORY} is short of space`;
  return isUnplanned && freemem() < totalmem() * MEMORY_SHARE ? 'the host is short of memory' : null;
}

/** The directory of this account's pools, unless another is set. */
export function defaultPoolDirectory(): string {
  return path.join(SHARED_MEMORY, `openaurora-pools-${process.geteuid?.()}`);
}

/** The account of PostgreSQL must be able to pass through it, and no other may list it. */
export function makePoolDirectory(directory: string): void {
  if (fs.mkdirSync(directory, { recursive: true, mode: 0o711 }) !== undefined) fs.chmodSync(directory, 0o711);
  const found = statOf(directory);
  if (!found?.isDirectory() || found.uid !== process.geteuid?.() || (found.mode & 0o066) !== 0)
    throw new Error(`${directory} must be a directory that this account owns, with mode 0711 or 0700`);
}

/** The pools in a directory, with their owners. */
export function poolsIn(directory: string): { file: string; owner: string }[] {
  return fs.readdirSync(directory).flatMap((name) => {
    const file = path.join(directory, name);
    const fd = FILE_NAME.test(name) ? openIfExists(file) : null;
    if (fd === null) return [];
    try {
      const [owner] = readAt(fd, OWNER_AT, OWNER_BYTES).toString().split('\0');
      return owner ? [{ file, owner }] : [];
    } finally {
      fs.closeSync(fd);
    }
  });
}

/** The pools of one cluster's nodes in a directory; none if that is missing, or another account's. */
export function poolsOf(owner: string, directory: string): string[] {
  const found = statOf(directory);
  if (!found?.isDirectory() || found.uid !== process.geteuid?.()) return [];
  return poolsIn(directory).flatMap((pool) => (pool.owner === owner ? [pool.file] : []));
}

/** Frees the shared memory that killed nodes have left. `nodeDir`: the directory of one of them. */
export function removePoolOf(nodeDir: string): void {
  if (!fs.existsSync(nodeDir)) return;
  const owner = fs.realpathSync(path.dirname(nodeDir));
  for (const file of poolsOf(owner, defaultPoolDirectory())) removeFile(file);
}

/** Anybody can create a name in /dev/shm, so a link there is not followed. */
function statOf(directory: string): fs.Stats | undefined {
  const stat = directory === defaultPoolDirectory() ? fs.lstatSync : fs.statSync;
  return stat(directory, { throwIfNoEntry: false });
}

export function openIfExists(file: string): number | null {
  return unlessAbsentNow(() => fs.openSync(file, fs.constants.O_RDWR | fs.constants.O_NOFOLLOW), null);
}

export function readAt(fd: number, offset: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  fs.readSync(fd, bytes, 0, length, offset);
  return bytes;
}
