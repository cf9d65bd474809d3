/**
 * How long a node took to write and sync its latest appends, for traces of commits and for the metrics. It is in shared memory, because
 * both threads write WAL. Recording costs five stores, so it is always on.
 */
import { IO_BUCKETS_SECONDS, LatencyHistogram } from '../../base/time/latency-histogram.js';
import type { Lsn } from '../lsn.js';

const ENTRIES = 4096;
const CELLS = IO_BUCKETS_SECONDS.length + 1;
const ENTRIES_AT = 8 + CELLS * 8;

export class SyncTimes {
  readonly histogram: LatencyHistogram;
  private readonly count: Uint32Array;
  /** Pairs of the WAL's end after a sync, and its milliseconds. */
  private readonly entries: Float64Array;

  constructor(readonly memory = new SharedArrayBuffer(ENTRIES_AT + ENTRIES * 16)) {
    this.count = new Uint32Array(memory, 0, 1);
    this.histogram = new LatencyHistogram(IO_BUCKETS_SECONDS, new Float64Array(memory, 8, CELLS));
    this.entries = new Float64Array(memory, ENTRIES_AT);
  }

  /** Call it before the acknowledgement is sent. */
  record(end: Lsn, ms: number): void {
    const at = (Atomics.add(this.count, 0, 1) % ENTRIES) * 2;
    this.entries[at + 1] = ms;
    this.entries[at] = end;
    this.histogram.observe(ms / 1000);
  }

  /** Returns the time of the sync that ended at each LSN; null if it is not known any more. */
  of(ends: readonly Lsn[]): (number | null)[] {
    const times = new Map<number, number | null>(ends.map((end) => [end, null]));
    const { entries } = this;
    for (let at = 0; at < entries.length; at += 2)
      if (times.has(entries[at]!)) times.set(entries[at]!, entries[at + 1]!);
    return ends.map((end) => times.get(end)!);
  }
}
