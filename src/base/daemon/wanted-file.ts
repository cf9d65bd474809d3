/**
 * The record that a daemon should run: an empty file NAME.wanted beside its configuration NAME.json. A start creates it.
 * A stop removes it, which also works on a full disk, and so does a compute that was told to end. A death leaves it.
 */
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../absent-files.js';

const ENDING = '.wanted';

const fileOf = (runDir: string, name: string): string => path.join(runDir, name + ENDING);

export function recordWanted(runDir: string, name: string): void {
  writeFileSync(fileOf(runDir, name), '', { mode: 0o600 });
}

export function recordUnwanted(runDir: string, name: string): void {
  removeFile(fileOf(runDir, name));
}

export function isWanted(runDir: string, name: string): boolean {
  return existsSync(fileOf(runDir, name));
}

/** The names of the daemons that should run. */
export function wantedIn(runDir: string): string[] {
  const files = unlessAbsentNow(() => readdirSync(runDir), [], 'ENOTDIR');
  return files.filter((file) => file.endsWith(ENDING)).map((file) => file.slice(0, -ENDING.length));
}
