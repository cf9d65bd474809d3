/** The process of a storage node, and stalls: nodes stop now and then, as if the system or a neighbour held them up. */
import { setTimeout as sleep } from 'node:timers/promises';
import { endDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { storageDaemonName, runningProcess, storagePid } from '../../src/cluster/directory/running.js';
import { DbError } from '../../src/base/errors.js';
import type { DaemonSettings, Stalls } from '../../src/experiment/index.js';
import { signalTo } from '../../src/base/daemon/signals.js';
import { runningSettings, withDaemonSettings } from './daemon-settings.js';
import { processorMs } from './processor-time.js';

/** How long a daemon may take to start or to end. */
export const DAEMON_MS = 120_000;
/** A limited node is checked at each tick of the kernel's accounting, and saves its share for as long as a cgroup does. */
const CHECK_MS = 10;
const SAVED_MS = 100;

/** All methods are asynchronous, because the caller may be on another host. */
export class NodeProcess {
  private timer: NodeJS.Timeout | undefined;
  private limiter: NodeJS.Timeout | undefined;
  /** The reasons for which the process is stopped. */
  private readonly holds = new Set<'stall' | 'limit'>();

  constructor(
    private readonly run: string,
    private readonly id: string,
    private readonly launch: () => Promise<unknown>,
  ) {}

  async start(settings: DaemonSettings): Promise<void> {
    await withDaemonSettings('storage', settings, this.launch);
  }

  async kill(): Promise<void> {
    await this.limit(null);
    if (!(await endDaemon(this.run, storageDaemonName(this.id), 'SIGKILL', DAEMON_MS)))
      throw new DbError('LAB_NODE', `storage node ${this.id} does not end`);
  }

  /** Stops the process. It continues after `ms`, or at `resume()`. */
  async pause(ms: number): Promise<void> {
    clearTimeout(this.timer);
    this.hold('stall', true);
    this.timer = setTimeout(() => this.hold('stall', false), ms);
  }

  async resume(): Promise<void> {
    clearTimeout(this.timer);
    this.hold('stall', false);
  }

  /** Stops the running process whenever it has used more than `share` of a processor. Null ends the limit. */
  async limit(share: number | null): Promise<void> {
    clearInterval(this.limiter);
    this.hold('limit', false);
    if (share === null) return;
    const pid = storagePid({ run: this.run }, this.id);
    const excessMs = (): number => processorMs(pid) - share * performance.now();
    let allowedMs = excessMs();
    this.limiter = setInterval(() => {
      const nowMs = excessMs();
      allowedMs = Math.min(allowedMs, nowMs + share * SAVED_MS);
      this.hold('limit', nowMs > allowedMs);
    }, CHECK_MS).unref();
  }

  async processorMs(): Promise<number> {
    return processorMs(storagePid({ run: this.run }, this.id));
  }

  async settings(): Promise<DaemonSettings | null> {
    return runningSettings('storage', this.run, storageDaemonName(this.id));
  }

  private hold(reason: 'stall' | 'limit', isHeld: boolean): void {
    if (this.holds.has(reason) === isHeld) return;
    if (isHeld) this.holds.add(reason);
    else this.holds.delete(reason);
    const name = this.holds.size > 0 ? 'SIGSTOP' : 'SIGCONT';
    signalTo(runningProcess(this.run, storageDaemonName(this.id)), name);
  }
}

/** The methods of a class, which an object on another host has too. */
export type Methods<T> = Pick<T, keyof T>;

/** Pauses one node after the other. Returns the function that ends that, and lets all nodes continue. */
export function stall(
  nodes: readonly Methods<NodeProcess>[],
  { forMs, everyMs }: Stalls,
): () => Promise<void> {
  const over = new AbortController();
  const failures: unknown[] = [];
  const stalling = (async (): Promise<void> => {
    for (let i = 0; nodes.length > 0 && !over.signal.aborted; i++) {
      // The next stall is due at its time, however long this order travels.
      nodes[i % nodes.length]!.pause(forMs).catch((err: unknown) => failures.push(err));
      await sleep(everyMs, undefined, { signal: over.signal }).catch(() => undefined); // the loop sees the signal
    }
  })();
  return async () => {
    over.abort();
    await stalling;
    await Promise.all(nodes.map((node) => node.resume()));
    if (failures.length > 0) throw failures[0];
  };
}
