/**
 * Signals to processes that are not our children, and waits for them. The kernel reuses pids, so a process is known by
 * its pid and its start time, which are compared again right before each signal. ChildProcess.kill() needs none of
 * this, because a child keeps its pid until we have seen it exit.
 */
import { readIfThere } from '../absent-files.js';
import { hasErrno } from '../errors.js';

export interface KnownProcess {
  readonly pid: number;
  /** In clock ticks since the boot. Null where /proc does not show the process. */
  readonly startTime: string | null;
}

/** The fields of /proc/PID/stat, counted from the one after the program's name. */
const STATE_AT = 0;
const START_TIME_AT = 19;

/** Also finds a zombie, which has ended but keeps its pid until its parent reaps it. */
function holderOf(pid: number): (KnownProcess & { readonly isZombie: boolean }) | null {
  const stat = readIfThere(`/proc/${pid}/stat`);
  if (stat) {
    const fields = stat.slice(stat.lastIndexOf(') ') + 2).split(' ');
    return { pid, startTime: fields[START_TIME_AT]!, isZombie: /[ZX]/.test(fields[STATE_AT]!) };
  }
  try {
    process.kill(pid, 0);
  } catch (err) {
    if (!hasErrno(err, 'EPERM')) return null;
  }
  return { pid, startTime: null, isZombie: false };
}

/**
 * Returns the process that has this pid now; null if none runs. A caller that has the pid from a file must check that it
 * is the right program after this call, and not before.
 */
export function processOf(pid: number | null | undefined): KnownProcess | null {
  const holder = pid && pid > 0 ? holderOf(pid) : null;
  return holder && !holder.isZombie ? { pid: holder.pid, startTime: holder.startTime } : null;
}

export function stillRuns({ pid, startTime }: KnownProcess): boolean {
  return processOf(pid)?.startTime === startTime;
}

/** Does nothing if the process has ended. */
export function signalTo(known: KnownProcess | null, signal: NodeJS.Signals): void {
  if (known && stillRuns(known)) send(known.pid, signal);
}

/** Signals the process group that `leader` leads. Does nothing if the leader has been reaped. */
export function signalGroup(leader: KnownProcess | null, signal: NodeJS.Signals): void {
  if (leader && holderOf(leader.pid)?.startTime === leader.startTime) send(-leader.pid, signal);
}

/**
 * Signals the rest of the process group of a child that has exited just now. The kernel does not reuse the number while
 * that group has a member, so a process with that pid shows that the group is not ours.
 */
export function signalOrphans(leaderPid: number, signal: NodeJS.Signals): void {
  if (holderOf(leaderPid) === null) send(-leaderPid, signal);
}

function send(target: number, signal: NodeJS.Signals): void {
  try {
    process.kill(target, signal);
  } catch (err) {
    if (!hasErrno(err, 'ESRCH')) throw err;
  }
}
