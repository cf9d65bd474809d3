/**
 * The read threads of a node (main.ts), which all its volumes share. They start when jobs wait, and end when there
 * have been none for a while. libuv's pool is not used, because the WAL's syncs would wait behind the reads.
 */
import { Worker } from 'node:worker_threads';
import type { Logger } from 'pino';
import { errorMessage } from '../../../../base/errors.js';
import { leaveAllGates } from '../../../../engine/pages/rocksdb/gate.js';
import { addonFile } from '../../../../engine/pages/rocksdb/addon.js';
import { threadSource } from '../../thread-source.js';
import type { Job, Order, Report, ThreadData } from './job.js';

/** Each takes about 10 MB. */
export const THREADS_MAX = 8;
/** The others stay free for reads that a backend is waiting for. */
const BULK_THREADS_MAX = 6;
/** A further job is not done, so its pages are read on the main thread. */
const WAITING_MAX = 4096;
const IDLE_MS = 30_000;
/** After a thread has failed, none is started for this long. */
const FAILED_MS = 60_000;
/** A thread allocates little, so a larger nursery would only take memory. */
const LIMITS = { maxYoungGenerationSizeMb: 2 };

interface Task {
  readonly job: Job;
  readonly isBulk: boolean;
  readonly resolve: (waitedMs: number | null) => void;
}

interface Thread {
  readonly worker: Worker;
  readonly ended: Promise<void>;
  state: 'starting' | 'ready' | 'ending';
  task: Task | null;
  usedMs: number;
}

export class ReadThreads {
  /** Jobs that the threads have done. */
  jobs = 0;
  private readonly source: string;
  /** By their numbers at the stores' gates. The first are preferred, so that the last ones become idle. */
  private readonly threads: (Thread | null)[] = Array.from({ length: THREADS_MAX }, () => null);
  private readonly urgent: Task[] = [];
  private readonly bulk: Task[] = [];
  private bulkRunning = 0;
  private failedUntilMs = -Infinity;
  private isStopped = false;
  private idleTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly logger: Logger,
    private readonly options: { readonly source?: string; readonly idleMs?: number } = {},
  ) {
    this.source = options.source ?? threadSource('read-thread', import.meta.url);
  }

  get count(): number {
    return this.threads.filter((thread) => thread !== null).length;
  }

  /**
   * Resolves to the milliseconds for which the job waited for the disk; null if it was not done, or not to its end.
   * Never rejects. `isBulk`: no backend is waiting for just these pages.
   */
  run(job: Job, isBulk: boolean): Promise<number | null> {
    return new Promise((resolve) => {
      const queue = isBulk ? this.bulk : this.urgent;
      if (this.isStopped || queue.length >= WAITING_MAX) return resolve(null);
      queue.push({ job, isBulk, resolve });
      this.dispatch();
    });
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    clearTimeout(this.idleTimer);
    this.giveUp();
    await Promise.all(this.threads.map((thread) => thread && this.end(thread)));
  }

  /** Bulk jobs always get one thread, so they do not starve. */
  private nextQueue(): Task[] | null {
    const { urgent, bulk, bulkRunning } = this;
    if (bulk.length > 0 && bulkRunning < (urgent.length > 0 ? 1 : BULK_THREADS_MAX)) return bulk;
    return urgent.length > 0 ? urgent : null;
  }

  private dispatch(): void {
    for (let queue; (queue = this.nextQueue());) {
      const thread = this.threads.find((one) => one?.state === 'ready' && one.task === null);
      if (!thread) return this.grow();
      thread.task = queue.shift()!;
      if (thread.task.isBulk) this.bulkRunning++;
      thread.worker.postMessage(thread.task.job satisfies Order);
    }
  }

  /** Starts one thread at a time: that takes a processor for some 30 ms, after which the jobs may be done. */
  private grow(): void {
    const { threads } = this;
    if (threads.some((one) => one?.state === 'starting')) return;
    const free = threads.indexOf(null);
    if (free >= 0 && performance.now() >= this.failedUntilMs) {
      try {
        threads[free] = this.start(free);
        return;
      } catch (err) {
        this.failed(err);
      }
    }
    if (!threads.some((one) => one?.state === 'ready')) this.giveUp();
  }

  private start(number: number): Thread {
    const workerData: ThreadData = { thread: number, addonFile: addonFile() };
    const options = { eval: true, execArgv: [], name: 'read', workerData, resourceLimits: LIMITS };
    const worker = new Worker(this.source, options);
    const ended = new Promise<void>((resolve) => worker.once('exit', () => resolve()));
    const thread: Thread = { worker, ended, state: 'starting', task: null, usedMs: performance.now() };
    worker.on('message', (report: Report) => {
      if (thread.state === 'starting') thread.state = 'ready';
      if (typeof report === 'number') this.jobs++;
      // The main thread repeats the read, and deals with its error.
      if (typeof report === 'string')
        this.logger.debug({ reason: report }, 'a read thread could not read a page');
      this.finish(thread, typeof report === 'number' ? report : null);
    });
    worker.on('error', (err) => this.failed(err));
    worker.on('exit', () => {
      leaveAllGates(number);
      this.threads[number] = null;
      if (thread.state !== 'ending') this.failedUntilMs = performance.now() + FAILED_MS;
      this.finish(thread, null);
    });
    this.endIdleLater();
    return thread;
  }

  private finish(thread: Thread, waitedMs: number | null): void {
    const { task } = thread;
    thread.task = null;
    thread.usedMs = performance.now();
    if (task?.isBulk) this.bulkRunning--;
    task?.resolve(waitedMs);
    this.dispatch();
  }

  private failed(err: unknown): void {
    this.failedUntilMs = performance.now() + FAILED_MS;
    this.logger.error(
      { err },
      `a read thread failed: ${errorMessage(err)}; pages are still served, but with fewer reads in flight`,
    );
  }

  /** Leaves all waiting jobs to the main thread. */
  private giveUp(): void {
    for (const { resolve } of [...this.urgent.splice(0), ...this.bulk.splice(0)]) resolve(null);
  }

  private end(thread: Thread): Promise<void> {
    if (thread.state !== 'ending') thread.worker.postMessage(null satisfies Order);
    thread.state = 'ending';
    return thread.ended;
  }

  private endIdleLater(): void {
    const { idleMs = IDLE_MS } = this.options;
    this.idleTimer ??= setTimeout(() => {
      this.idleTimer = undefined;
      for (const thread of this.threads)
        if (thread?.state === 'ready' && !thread.task && performance.now() - thread.usedMs >= idleMs)
          void this.end(thread);
      if (this.count > 0) this.endIdleLater();
    }, idleMs).unref();
  }
}
