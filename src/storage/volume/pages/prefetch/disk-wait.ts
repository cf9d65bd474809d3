/**
 * Measures how long this thread waits for a disk. Elapsed time cannot tell that: it also grows with a long replay, and
 * on a busy machine. The kernel counts both of those, so the wait is what remains.
 */
import { openSync, readSync } from 'node:fs';

const NS_PER_MS = 1e6;
const TEXT = Buffer.alloc(80);

export interface ThreadTimes {
  readonly atMs: number;
  /** The time on a processor, and in the queue for one. */
  readonly runnableMs: number;
  /** How often it has got a processor; 0 if the kernel does not count. */
  readonly slices: number;
}

/** Each thread has its own instance of this module. Node.js closes the file when the thread ends. */
let file: number | null | undefined;

function openCounts(): number | null {
  try {
    return openSync('/proc/thread-self/schedstat', 'r');
  } catch {
    return null; // a kernel without these counts, or a sandbox without /proc
  }
}

export function threadTimes(): ThreadTimes {
  if (file === undefined) file = openCounts();
  if (file === null) return { atMs: performance.now(), runnableMs: 0, slices: 0 };
  process.cpuUsage(); // makes the kernel update the thread's time, which it otherwise does once in a tick
  const [ranNs, queuedNs, slices] = TEXT.toString('latin1', 0, readSync(file, TEXT, 0, TEXT.length, 0)).split(
    ' ',
  );
  return {
    atMs: performance.now(),
    runnableMs: (Number(ranNs) + Number(queuedNs)) / NS_PER_MS,
    slices: Number(slices),
  };
}

/** The milliseconds for which this thread has slept since `before`. Without the kernel's counts, all elapsed time. */
export function waitedSince(before: ThreadTimes): number {
  const { atMs, runnableMs, slices } = threadTimes();
  if (slices > 0 && slices === before.slices) return 0; // what remains then was taken by a hypervisor
  return Math.max(0, atMs - before.atMs - (runnableMs - before.runnableMs));
}
