/**
 * The files of this host's backup readers (point-in-time/reader-main.ts). Each has a configuration, a pid file and a
 * directory in the cluster's run/, all named after it.
 */
import { randomBytes } from 'node:crypto';
import { promises as fs, readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { forgetDaemon, readPid, runningPid } from '../directory/running.js';

/** A reader without a pid file counts as starting for this time. */
const STARTING_MS = 60_000;

export const newReaderName = (): string => `reader-${randomBytes(4).toString('hex')}`;

export const readerDirectory = (runDir: string, name: string): string => path.join(runDir, name);

/** Lists the readers that have any file, whether or not they run. */
export function readersIn(runDir: string): string[] {
  return [
    ...new Set(
      unlessAbsentNow(() => readdirSync(runDir), []).flatMap(
        (file) => /^reader-[0-9a-f]{8}(?=$|\.json$|\.pid$)/.exec(file) ?? [],
      ),
    ),
  ];
}

/** The pid file goes last, so that nobody takes a reader for dead while it removes its directory. */
export async function forgetReader(runDir: string, name: string): Promise<void> {
  // The page store of a reader that ends during its restore may still create files.
  await fs.rm(readerDirectory(runDir, name), { recursive: true, force: true, maxRetries: 5 });
  forgetDaemon(runDir, name);
}

/** Cleans up after readers that were killed. */
export async function clearUpReaders(runDir: string): Promise<void> {
  for (const name of readersIn(runDir)) {
    const isStarting = readPid(runDir, name) === null && isNew(path.join(runDir, `${name}.json`));
    if (!isStarting && runningPid(runDir, name) === null) await forgetReader(runDir, name);
  }
}

function isNew(file: string): boolean {
  return unlessAbsentNow(() => Date.now() - statSync(file).mtimeMs < STARTING_MS, false);
}
