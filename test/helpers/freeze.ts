/** Stops a process for a test that counts on its silence. */
import { readdirSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { readIfThere } from '../../src/base/absent-files.js';

const TIMEOUT_MS = 60_000;

function hasRunningThread(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).some((thread) =>
      /^\d+ \(.*\) [RSD] /.test(readIfThere(`/proc/${pid}/task/${thread}/stat`) ?? ''),
    );
  } catch (err) {
    if (['ENOENT', 'ESRCH'].includes((err as NodeJS.ErrnoException).code ?? '')) return false; // it has ended
    throw err;
  }
}

/**
 * Sends SIGSTOP, and returns when all threads have stopped. One thread takes the signal and then stops the
 * others: while it waits for a processor, a storage node's log thread still acknowledges commits.
 */
export function freeze(pid: number): void {
  process.kill(pid, 'SIGSTOP');
  const never = new Int32Array(new SharedArrayBuffer(4));
  for (const deadline = performance.now() + TIMEOUT_MS; hasRunningThread(pid); Atomics.wait(never, 0, 0, 1))
    if (performance.now() > deadline) throw new Error(`process ${pid} does not stop`);
}

/** Whether the kernel keeps this signal for a process that has blocked it. */
export function hasSignalPending(pid: number, signal: 'SIGINT' | 'SIGTERM'): boolean {
  const [, pending] = /^ShdPnd:\s*(\w+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))!;
  return ((BigInt(`0x${pending}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n;
}
