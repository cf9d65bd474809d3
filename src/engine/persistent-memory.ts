/** Recognizes persistent memory, as Linux describes its block devices. */
import { promises as fs } from 'node:fs';
import { unlessAbsent } from '../base/absent-files.js';

/**
 * Whether the file's device allows direct access (DAX). Such a device writes no sector atomically, however its file
 * system is mounted. Throws the file system's errors.
 */
export async function isPersistentMemory(file: string): Promise<boolean> {
  if (process.platform !== 'linux') return false;
  const { dev } = await fs.stat(file, { bigint: true });
  const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & 0xfffff000n);
  const minor = (dev & 0xffn) | ((dev >> 12n) & 0xffffff00n);
  // A partition has no queue of its own.
  for (const queue of ['queue', '../queue']) {
    const file = `/sys/dev/block/${major}:${minor}/${queue}/dax`;
    // A sandbox may hide the devices.
    const said = await unlessAbsent(fs.readFile(file, 'utf8'), null, 'EACCES', 'EPERM');
    if (said !== null) return said.trim() === '1';
  }
  return false;
}
