/**
 * Removes a pool from shared memory when the node that made it is killed. Otherwise it would take memory, and keep
 * pages of all branches, until a node of the same account starts again, even if the cluster's directory is deleted.
 */
import { spawn } from 'node:child_process';

/** The name is secret, so it is no argument of the waiting process. The second read ends with the node. */
const SCRIPT = 'IFS= read -r file; read -r _; exec rm -f -- "$file"';

/** Returns a function that calls the removal off, and resolves when the process has ended. */
export function removeAtDeath(file: string, onError: (err: Error) => void): () => Promise<void> {
  // In a session of its own, it outlives a signal to the node's process group.
  const child = spawn('/bin/sh', ['-c', SCRIPT], {
    argv0: 'aurora: pool remover',
    cwd: '/',
    env: { PATH: process.env['PATH'] ?? '/usr/bin:/bin' },
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const ended = new Promise<void>((resolve) => child.on('close', () => resolve()));
  child.on('error', onError).unref();
  // There are no pipes if the node has run out of file descriptors.
  child.stdin?.on('error', onError).write(`${file}\n`);
  return () => {
    child.ref();
    child.kill('SIGKILL');
    return ended;
  };
}
