/**
 * The record of where a WAL should begin, which tells a lost first file from one that was removed on purpose. It is an
 * empty file beside the WAL files, named "start." and the LSN in 16 hexadecimal digits. A rename changes it atomically,
 * and needs no space on a full disk. Releases before 0.13 neither read nor change it.
 */
import path from 'node:path';
import { lsn, type Lsn } from '../lsn.js';
import type { LogFs } from './fs.js';

const NAME = /^start\.[0-9A-F]{16}$/;

/** Returns the LSN that a directory with these names records; null if it has no record. */
export function recordedStart(names: readonly string[]): Lsn | null {
  const [name] = names.filter((one) => NAME.test(one)).sort();
  return name === undefined ? null : lsn(parseInt(path.extname(name).slice(1), 16));
}

/** Durable on return. Throws the file system's errors. */
export async function recordStart(fs: LogFs, dir: string, at: Lsn): Promise<void> {
  const file = path.join(dir, `start.${at.toString(16).toUpperCase().padStart(16, '0')}`);
  // There are several only if one copy of the directory was written over another.
  const former = (await fs.list(dir)).filter((name) => NAME.test(name)).map((name) => path.join(dir, name));
  if (former.length === 0) fs.close(await fs.open(file, 'wx+'));
  for (const one of former) await fs.rename(one, file);
  await fs.syncDir(dir);
}
