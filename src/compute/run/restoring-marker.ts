/** Tells the page-in library for how long pages may come from backups (preload/calls/own-reads.h). */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { errorMessage } from '../../base/errors.js';
import type { RunDirs } from '../dirs.js';
import type { RunContext } from './context.js';
import { onDisk } from './start-steps.js';

const CHECK_MS = 1000;
const IDLE_CHECK_MS = 30_000;

const markerOf = ({ maps }: RunDirs): string => path.join(maps, 'restoring');

/** Call it before PostgreSQL starts. Returns whether an instant restore is in progress. */
export async function markIfRestoring(context: RunContext, dirs: RunDirs): Promise<boolean> {
  if (!(await context.restoringNodes.exist())) return false;
  await onDisk(context, () => fs.writeFile(markerOf(dirs), ''));
  return true;
}

/** Removes the marker when the fill has ended, unless PostgreSQL has `exited` before. */
export function unmarkAfterFill(
  { restoringNodes, links, log }: RunContext,
  dirs: RunDirs,
  exited: Promise<unknown>,
): void {
  const check = async (): Promise<void> => {
    if (await restoringNodes.exist()) return;
    await fs.rm(markerOf(dirs), { force: true });
    cancel();
  };
  const onError = (err: unknown): void =>
    log.warn({ err: errorMessage(err) }, 'sessions do not use the I/O workers yet');
  const cancel = links.pace.every(CHECK_MS, IDLE_CHECK_MS, () => void check().catch(onError));
  void exited.then(cancel);
}
