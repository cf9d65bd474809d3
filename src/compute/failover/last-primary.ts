/**
 * A small file next to the sockets that records which compute of this machine became the primary last, for
 * commands that want to connect to it. It decides nothing (epochs do). If it is lost, commands fall back on
 * the primary in the cluster's manifest.
 */
import { closeSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeSync } from 'node:fs';
import path from 'node:path';
import { isAbsent } from '../../engine/errors.js';

export interface PrimaryNote {
  readonly name: string;
  readonly epoch: number;
}

const noteFile = (socketDir: string): string => path.join(socketDir, 'primary.json');

/** Null when there is none, or it cannot be read. */
export function readPrimaryNote(socketDir: string): PrimaryNote | null {
  let note: unknown;
  try {
    note = JSON.parse(readFileSync(noteFile(socketDir), 'utf8'));
  } catch (err) {
    if (isAbsent(err) || err instanceof SyntaxError) return null;
    throw err;
  }
  const { name, epoch } = (note ?? {}) as Partial<PrimaryNote>;
  return typeof name === 'string' && Number.isSafeInteger(epoch) ? { name, epoch: epoch! } : null;
}

/** Replaces the record of an older epoch. */
export function writePrimaryNote(socketDir: string, note: PrimaryNote): void {
  const known = readPrimaryNote(socketDir);
  if (known && known.epoch >= note.epoch) return;
  const file = noteFile(socketDir);
  const fd = openSync(`${file}.${note.name}`, 'w', 0o600);
  try {
    writeSync(fd, JSON.stringify(note));
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
  renameSync(`${file}.${note.name}`, file);
}

/** Removes the file when the compute switches to another volume, whose epochs may be lower. */
export function removePrimaryNote(socketDir: string): void {
  rmSync(noteFile(socketDir), { force: true });
}
