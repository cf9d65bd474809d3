/** Keeps a soak within a share of one processor, by pausing it. */
import { setTimeout as sleep } from 'node:timers/promises';
import { postgresMs, processorMs } from '../../lab/servers/processor-time.js';
import type { Twins } from './twins.js';

/** Time that was not used for this long is not made up for, so that a slow period is not followed by a burst. */
const CREDIT_MS = 30_000;

export class Pacer {
  /** Processor time of this process and of all servers, as of the last sample. */
  usedMs = 0;
  /** The same for each running process, by pid. */
  private seen = new Map<number, number>();
  /** The moment by which the share covers `usedMs`. */
  private dueMs = performance.now();

  constructor(
    private readonly twins: Twins,
    private readonly share: number,
  ) {
    if (!(share > 0)) throw new Error(`CORES must be a number above 0, not ${share}`);
  }

  /** Call it before processes end, whose time is lost otherwise. */
  async sample(): Promise<void> {
    const { storage, computes } = await this.twins.cluster.status();
    const now = new Map<number, number>();
    for (const { pid } of [process, ...storage, ...computes])
      if (pid !== null) now.set(pid, processorMs(pid));
    for (const pid of [this.twins.plain.pid, ...computes.flatMap(({ postgresPid }) => postgresPid ?? [])]) {
      const { senders, others } = postgresMs(pid);
      now.set(pid, senders + others);
    }
    const newMs = [...now].reduce((sum, [pid, ms]) => sum + Math.max(0, ms - (this.seen.get(pid) ?? 0)), 0);
    this.seen = now;
    this.usedMs += newMs;
    this.dueMs += newMs / this.share;
  }

  /** Pauses until the share is kept, but for no longer than `mostMs`. */
  async pause(mostMs: number): Promise<void> {
    await this.sample();
    this.dueMs = Math.max(this.dueMs, performance.now() - CREDIT_MS);
    await sleep(Math.max(0, Math.min(this.dueMs - performance.now(), mostMs)));
  }
}
