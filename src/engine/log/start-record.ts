/**
 * The records of where a WAL should begin, and of its newest file. The first tells a lost first file from one that was
 * removed on purpose, and the second tells a lost last file from one that was never begun. Each is an empty file beside the
 * WAL files: "start." and the LSN, or "last." and the file's number, in 16 hexadecimal digits. A rename changes it
 * atomically, and needs no space on a full disk.
 *
 * A third, "unread." and an LSN, exists while it is not known whether the WAL once went on from there.
 */
import path from 'node:path';
import { lsn, type Lsn } from '../lsn.js';
import type { LogFs } from './fs.js';

const NAMES = {
  start: /^start\.[0-9A-F]{16}$/,
  last: /^last\.[0-9A-F]{16}$/,
  unread: /^unread\.[0-9A-F]{16}$/,
};
type Kind = keyof typeof NAMES;

function recorded(kind: Kind, names: readonly string[]): number[] {
  return names
    .filter((one) => NAMES[kind].test(one))
    .map((name) => parseInt(path.extname(name).slice(1), 16));
}

/** Returns the LSN that a directory with these names records; null if it has no record. */
export function recordedStart(names: readonly string[]): Lsn | null {
  const all = recorded('start', names);
  return all.length === 0 ? null : lsn(Math.min(...all));
}

/** Returns the number of the newest file that such a directory should have; 0 if it has no record. */
export function recordedLast(names: readonly string[]): number {
  return Math.max(0, ...recorded('last', names));
}

/** Returns the LSN at which such a directory has had an unreadable end; null if it has no record. */
export function recordedUnread(names: readonly string[]): Lsn | null {
  const [at] = recorded('unread', names);
  return at === undefined ? null : lsn(at);
}

/** Durable on return. Throws the file system's errors. */
export async function removeRecord(fs: LogFs, dir: string, kind: Kind): Promise<void> {
  for (const name of await fs.list(dir)) if (NAMES[kind].test(name)) await fs.unlink(path.join(dir, name));
  await fs.syncDir(dir);
}

/** Durable on return. Throws the file system's errors. */
export async function record(fs: LogFs, dir: string, kind: Kind, value: number): Promise<void> {
  const file = path.join(dir, `${kind}.${value.toString(16).toUpperCase().padStart(16, '0')}`);
  // There are several only if one copy of the directory was written over another.
  const former = (await fs.list(dir)).filter((name) => NAMES[kind].test(name));
  if (former.length === 0) fs.close(await fs.open(file, 'wx+'));
  for (const name of former) await fs.rename(path.join(dir, name), file);
  await fs.syncDir(dir);
}
