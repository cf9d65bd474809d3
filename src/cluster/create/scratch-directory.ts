/** The temporary directory of a first start. It has users' data and passwords, so it must not outlast a kill. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { lstatSync, promises as fs, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

const PREFIX = 'aurora-new-';
/**
 * Removes it when the standard input closes, as it does however we die. A server's own guard needs the pid file to stop
 * it, and initdb may still be adding files.
 */
const GUARD = `read -r _
for _ in $(seq 30); do [ -e "$1"/*/pgdata/postmaster.pid ] || ! rm -rf "$1" || exit 0; sleep 1; done
rm -rf "$1"`;

/** The caller records it before it exists, for the case that the guard is killed too. */
export function newScratchName(): string {
  return path.resolve(os.tmpdir(), PREFIX + randomBytes(4).toString('hex'));
}

export async function withScratch(directory: string, work: () => Promise<unknown>): Promise<void> {
  await fs.mkdir(directory, { mode: 0o700 });
  await fs.chmod(directory, 0o711); // PostgreSQL's account passes through it, whatever the umask
  const guard = spawn('/bin/sh', ['-c', GUARD, 'sh', directory], {
    cwd: '/',
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  const removed = once(guard, 'exit');
  guard.stdin.on('error', () => undefined); // if it was killed, the last line below does its work
  try {
    await work();
  } finally {
    guard.stdin.end();
    await removed;
    removeScratch(directory);
  }
}

/** Another account may have taken the name since the guard removed it. */
export function removeScratch(directory: string): void {
  const isOurs = lstatSync(directory, { throwIfNoEntry: false })?.uid === process.getuid?.();
  if (isOurs && path.basename(directory).startsWith(PREFIX))
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
}
