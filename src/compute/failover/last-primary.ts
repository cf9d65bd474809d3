/**
 * A small file next to the sockets that records which compute of this machine became the primary last, for
 * commands that want to connect to it. It decides nothing (epochs do). If it is lost, commands fall back on
 * the primary in the cluster's manifest.
 */
import path from 'node:path';
import { readJsonNow, removeFile } from '../../base/absent-files.js';
import { replaceFileNow } from '../../base/replace-file.js';

export interface LastPrimary {
  readonly name: string;
  readonly epoch: number;
}

const lastPrimaryFile = (socketDir: string): string => path.join(socketDir, 'primary.json');

/** Null when there is none, or it cannot be read. */
export function readLastPrimary(socketDir: string): LastPrimary | null {
  const { name, epoch } = readJsonNow<Partial<LastPrimary>>(lastPrimaryFile(socketDir)) ?? {};
  return typeof name === 'string' && Number.isSafeInteger(epoch) ? { name, epoch: epoch! } : null;
}

/** Replaces the record of an older epoch. */
export function writeLastPrimary(socketDir: string, last: LastPrimary): void {
  const known = readLastPrimary(socketDir);
  if (known && known.epoch >= last.epoch) return;
  replaceFileNow(lastPrimaryFile(socketDir), JSON.stringify(last), { isShared: true });
}

/** Removes the file when the compute switches to another volume, whose epochs may be lower. */
export function removeLastPrimary(socketDir: string): void {
  removeFile(lastPrimaryFile(socketDir));
}
