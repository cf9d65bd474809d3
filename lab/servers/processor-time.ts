/** Processor time of processes, as Linux counts it. */
import { readdirSync, readFileSync } from 'node:fs';
import { isAbsent } from '../../src/base/errors.js';

/** The length of the kernel's tick. */
const TICK_MS = 10;
/** Bound of the attempts at a consistent sum. If sessions come and go all the time, a few of them are missed. */
const TRIES = 10;

interface Process {
  readonly parent: number;
  /** Time of the process itself. */
  readonly ownMs: number;
  /** Time of its children that have ended. */
  readonly endedMs: number;
  readonly title: string;
}

function processOf(pid: number | null): Process | null {
  if (pid === null) return null;
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const ms = (from: number): number => (Number(fields[from]) + Number(fields[from + 1])) * TICK_MS;
    const title = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ').trim();
    return { parent: Number(fields[1]), ownMs: ms(11), endedMs: ms(13), title };
  } catch {
    return null; // it has ended
  }
}

/** A process that does not run counts as 0, in all functions of this file. */
export function processorMs(pid: number | null): number {
  return processOf(pid)?.ownMs ?? 0;
}

export function withEndedChildrenMs(pid: number | null): number {
  const found = processOf(pid);
  return found ? found.ownMs + found.endedMs : 0;
}

/** The use of the processors by a process, or by several. */
export interface Use {
  /** Exact for running processes; children that have ended count in ticks. */
  readonly ms: number;
  /** Times that a thread went to sleep, and so was woken. */
  readonly wakeUps: number;
}

export function childrenOf(pid: number | null): number[] {
  const all = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return all.map(Number).filter((one) => processOf(one)?.parent === pid);
}

/** Sums the use of all threads of these processes. */
export function useOf(pids: readonly (number | null)[]): Use {
  const sum = { ms: 0, wakeUps: 0 };
  for (const pid of pids) {
    sum.ms += processOf(pid)?.endedMs ?? 0;
    try {
      for (const thread of readdirSync(`/proc/${pid}/task`)) {
        const read = (name: string): string => readFileSync(`/proc/${pid}/task/${thread}/${name}`, 'utf8');
        sum.ms += parseInt(read('schedstat'), 10) / 1e6;
        sum.wakeUps += Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(read('status'))![1]);
      }
    } catch (err) {
      if (!isAbsent(err) && (err as NodeJS.ErrnoException).code !== 'ESRCH') throw err; // else it has ended
    }
  }
  return sum;
}

/** Time of a postmaster with all its children: the WAL senders, and the rest, ended ones included. */
export function postgresMs(postmaster: number | null): { senders: number; others: number } {
  for (let triesLeft = TRIES; ; triesLeft--) {
    const main = processOf(postmaster);
    const sum = { senders: 0, others: (main?.ownMs ?? 0) + (main?.endedMs ?? 0) };
    for (const name of readdirSync('/proc')) {
      const child = /^\d+$/.test(name) ? processOf(Number(name)) : null;
      if (child?.parent !== postmaster) continue;
      sum[child.title.includes('walsender') ? 'senders' : 'others'] += child.ownMs;
    }
    // A child that ended meanwhile may be in neither part: sessions do, when a load has just ended.
    if (processOf(postmaster)?.endedMs === main?.endedMs || triesLeft === 1) return sum;
  }
}

/** A number from a file of /proc/PID that has one line for each name, such as "status" or "io". */
export function procField(pid: number, file: string, name: string): number {
  return Number(
    new RegExp(`^${name}:\\s*(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/${file}`, 'utf8'))![1],
  );
}
