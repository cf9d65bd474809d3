/**
 * One trace in a compute's daemon. It joins the library's reports with the daemon's and the nodes' times, and holds the
 * events until the command takes them. No clocks need to agree: a node only reports durations.
 */
import { errorMessage } from '../../base/errors.js';
import { formatLsn } from '../../engine/lsn.js';
import {
  COMMIT_STAGES,
  type TracedCommit,
  type TraceEvent,
  type TraceOptions,
} from '../../engine/trace/types.js';
import { SYNC_TIMES_MAX } from '../../net/messages.js';
import type { StorageLinks } from '../nodes/links.js';
import { ReadTiming, type ReadTracer } from '../nodes/read-timing.js';
import type { ReportedCommit, ReportedRead, Sampler } from './library-events.js';
import { rounded, tidied, tracedPrefetch, tracedRead } from './read-stages.js';
import { WalTimes, type CommitPath } from './wal-times.js';

/** Events that wait for the command, and reads that wait for the library's report. */
const HELD_MAX = 100_000;
/** A node remembers 4096 syncs, so it is asked this often. */
const SYNC_TIMES_MS = 100;
const ASK_MS = 2000;

export interface RecorderParts {
  readonly links: Pick<StorageLinks, 'client'>;
}

interface AwaitingSync {
  readonly commit: ReportedCommit;
  readonly path: CommitPath;
}

export class Recorder implements Sampler, ReadTracer {
  readonly sample: number;
  readonly notes = new Set<string>();
  lost = 0;
  /** For the volume's writer. */
  wal = new WalTimes();
  private originMs = performance.now();
  private endMs: number | null = null;
  private left: number;
  private held: TraceEvent[] = [];
  private readonly requests = new Map<number, ReadTiming[]>();
  /** By node. */
  private readonly awaiting = new Map<string, AwaitingSync[]>();
  private readonly asking = new Set<Promise<void>>();
  private timer: NodeJS.Timeout | undefined;

  /** `onFull` is called when the limit is reached. */
  constructor(
    private readonly parts: RecorderParts,
    private readonly options: Required<TraceOptions>,
    private readonly onFull: () => void,
  ) {
    this.sample = options.sample;
    this.left = options.limit;
  }

  get durationMs(): number {
    return rounded((this.endMs ?? performance.now()) - this.originMs);
  }

  get hasMore(): boolean {
    return this.held.length > 0;
  }

  begin(): void {
    this.timer = setInterval(() => this.askForSyncs(), SYNC_TIMES_MS).unref();
    this.originMs = performance.now();
  }

  /** Completes the commits that have been reported. Never rejects. */
  async end(): Promise<void> {
    this.endMs ??= performance.now();
    clearInterval(this.timer);
    this.askForSyncs();
    await Promise.all(this.asking);
  }

  /** PostgreSQL begins a new run, in which ids and uncommitted LSNs are used again. */
  restarted(): void {
    this.notes.add('PostgreSQL was started while the trace was recorded');
    this.requests.clear();
    this.wal = new WalTimes();
  }

  take(count: number): TraceEvent[] {
    return this.held.splice(0, count);
  }

  request(id: number): ReadTiming {
    const timing = new ReadTiming();
    // A read that failed is never reported.
    if (this.requests.size >= HELD_MAX) this.requests.delete(this.requests.keys().next().value!);
    this.requests.set(id, [...(this.requests.get(id) ?? []), timing]);
    return timing;
  }

  async prefetch(
    file: string,
    first: number,
    count: number,
    fetch: (timing?: ReadTiming) => Promise<Buffer>,
  ): Promise<Buffer> {
    if (Math.random() >= this.sample) return fetch();
    const timing = new ReadTiming();
    const pages = await fetch(timing);
    timing.endMs = performance.now();
    if (this.endMs === null) this.add(tracedPrefetch({ file, first, count }, timing, this.originMs));
    return pages;
  }

  onRead(read: ReportedRead): void {
    const requests = this.requests.get(read.id) ?? [];
    this.requests.delete(read.id);
    // An earlier trace may have left records.
    if (read.beginMs >= this.originMs) this.add(tracedRead(read, requests, this.originMs));
  }

  onCommit(commit: ReportedCommit): void {
    if (commit.beginMs < this.originMs) return;
    const path = this.wal.pathOf(commit.lsn);
    if (path === 'forgotten') return this.onLost(1);
    if (path === null || path.committedMs > commit.endMs) return this.add(this.tracedCommit(commit, null, 0));
    const others = this.awaiting.get(path.node) ?? [];
    this.awaiting.set(path.node, others);
    if (others.push({ commit, path }) === SYNC_TIMES_MAX) this.askForSyncs();
  }

  onLost(count: number): void {
    this.lost += count;
  }

  private add(event: TraceEvent): void {
    if (this.left === 0) return;
    if (this.held.length >= HELD_MAX) return this.onLost(1);
    this.held.push(event);
    if (--this.left > 0) return;
    this.notes.add(`the trace ended early, at its limit of ${this.options.limit} events`);
    this.onFull();
  }

  private noteSilence(node: string, why: string): void {
    this.notes.add(`storage node ${node} did not report all of its times (${why}): they count as network`);
  }

  private askForSyncs(): void {
    for (const [node, commits] of this.awaiting) {
      const asked = this.addCommits(node, commits).finally(() => this.asking.delete(asked));
      this.asking.add(asked);
    }
    this.awaiting.clear();
  }

  private async addCommits(node: string, commits: readonly AwaitingSync[]): Promise<void> {
    const client = this.parts.links.client(node);
    let times: (number | null)[] = [];
    try {
      if (!client) this.noteSilence(node, 'it was disconnected');
      else
        times = await client.syncTimes(
          commits.map(({ path }) => path.nodeEnd),
          ASK_MS,
        );
    } catch (err) {
      this.noteSilence(node, errorMessage(err));
    }
    if (times.includes(null)) this.noteSilence(node, 'it had forgotten some');
    commits.forEach(({ commit, path }, i) => this.add(this.tracedCommit(commit, path, times[i] ?? 0)));
  }

  private tracedCommit(
    { pid, lsn, beginMs, endMs }: ReportedCommit,
    path: CommitPath | null,
    syncMs: number,
  ): TracedCommit {
    const { receivedMs = endMs, sentMs = endMs, committedMs = endMs } = path ?? {};
    const sync = Math.min(syncMs, committedMs - sentMs);
    const stages = {
      postgres: receivedMs - beginMs,
      batch: sentMs - receivedMs,
      network: committedMs - sentMs - sync,
      sync,
      wake: endMs - committedMs,
    };
    return {
      kind: 'commit',
      atMs: rounded(beginMs - this.originMs),
      ms: rounded(endMs - beginMs),
      pid,
      lsn: formatLsn(lsn),
      node: path?.node ?? null,
      stages: tidied(COMMIT_STAGES, stages),
    };
  }
}
