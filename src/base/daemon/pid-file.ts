/**
 * Files that name a daemon's process, and checks whether it is alive. Both the starting command and the
 * daemon write the file, because either may end before the other gets to it.
 */
import { readIfThere } from '../absent-files.js';
import { replaceFileNow } from '../replace-file.js';
import { processOf, stillRuns, type KnownProcess } from './signals.js';

/** The variable that names the file for a daemon's pid. Unset if no `aurora` command started the daemon. */
export const PID_FILE_VARIABLE = 'AURORA_PID_FILE';
/** The name of the file that is such a daemon's standard output. */
export const LOG_FILE_VARIABLE = 'AURORA_LOG_FILE';
/** Set for a compute that must wait for a message from its parent before it writes its pid or reads its configuration. */
export const SPARE_VARIABLE = 'AURORA_SPARE';

export function writePid(file: string, pid: number): void {
  replaceFileNow(file, `${pid}\n`, { isDurable: false, isShared: true });
}

/** Writes the daemon's pid, before anything else. Its children must not mistake the file for their own. */
export function writeOwnPid(): void {
  const file = process.env[PID_FILE_VARIABLE];
  if (file === undefined) return;
  delete process.env[PID_FILE_VARIABLE];
  writePid(file, process.pid);
}

/** Whether the parent has written this daemon's pid. Only valid before writeOwnPid(). */
export function isOwnPidRecorded(): boolean {
  const file = process.env[PID_FILE_VARIABLE];
  return file !== undefined && pidIn(file) === process.pid;
}

/** Returns the name of the pid file of the watchdog, the process that stands by to restart a daemon. */
export function watchdogFile(pidFile: string): string {
  return `${pidFile.replace(/\.pid$/, '')}.next`;
}

export function pidIn(file: string): number | null {
  const pid = Number.parseInt(readIfThere(file) ?? '', 10);
  return Number.isInteger(pid) && pid > 0 ? pid : null;
}

/** Whether a process is alive and, where /proc shows it, has such an argument: pids are reused. */
export function runsWith(pid: number, isWanted: (argument: string) => boolean): boolean {
  return isAlive(pid) && (commandLineOf(pid)?.split('\0').some(isWanted) ?? true);
}

/** Longest wait for the arguments of a process; it takes microseconds once the process has a processor. */
const EXEC_MS = 2000;

/**
 * Reads a process's arguments. Linux shows none in the middle of an exec, and spawn() returns before that is
 * over: a daemon that was just started would be mistaken for another program. A process without memory (it is
 * ending, or is a thread of the kernel) will never have any.
 */
function commandLineOf(pid: number): string | null {
  const deadline = performance.now() + EXEC_MS;
  for (;;) {
    const line = readIfThere(`/proc/${pid}/cmdline`);
    if (line !== '' || performance.now() > deadline) return line;
    if (!(Number.parseInt(readIfThere(`/proc/${pid}/statm`) ?? '0', 10) > 0)) return line;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
  }
}

export function isAlive(pid: number): boolean {
  return processOf(pid) !== null;
}

/**
 * Waits for a process that is not our child to end. There is no event for that, so it polls, as pg_ctl does. A number
 * means the process that has that pid now.
 */
export async function gone(which: KnownProcess | number, timeoutMs: number): Promise<boolean> {
  const known = typeof which === 'number' ? processOf(which) : which;
  if (known === null) return true;
  const deadline = performance.now() + timeoutMs;
  for (let pauseMs = 2; stillRuns(known); pauseMs = Math.min(pauseMs + 1, 20)) {
    if (performance.now() > deadline) return false;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  return true;
}
