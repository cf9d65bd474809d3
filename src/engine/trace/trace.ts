/** A recorded trace, and its summaries. */
import { createWriteStream } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import { DbError, errnoWords } from '../../base/errors.js';
import { traceLines } from './perfetto.js';
import {
  COMMIT_STAGES,
  READ_STAGES,
  SOURCES,
  type Source,
  type TraceData,
  type TraceEvent,
  type TraceHeader,
} from './types.js';

/** All events of one kind, or the reads from one source. */
export type Selection = TraceEvent['kind'] | Source;

export const SELECTIONS: readonly Selection[] = ['read', ...SOURCES, 'prefetch', 'commit'];

/** Times in milliseconds. All are 0 if there is no such event. */
export interface TraceSummary {
  readonly count: number;
  readonly mean: number;
  readonly p50: number;
  readonly p95: number;
  readonly p99: number;
  /** The mean of every stage, in their order. They add up to `mean`. */
  readonly stages: Readonly<Record<string, number>>;
  /** How often each time was measured, to three digits. */
  readonly histogram: { readonly values: readonly number[]; readonly counts: readonly number[] };
}

const CHUNK_CHARS = 64 * 1024;

export class Trace {
  readonly header: TraceHeader;
  /** Ordered by their start. */
  readonly events: readonly TraceEvent[];

  constructor({ events, ...header }: TraceData) {
    this.header = header;
    this.events = events;
  }

  /** Throws USAGE_TRACE. */
  select(selection: Selection): TraceEvent[] {
    if (!SELECTIONS.includes(selection))
      throw new DbError('USAGE_TRACE', `a trace has no "${selection}"; it has ${SELECTIONS.join(', ')}`);
    return this.events.filter(
      (event) => event.kind === selection || (event.kind === 'read' && event.source === selection),
    );
  }

  /** Throws USAGE_TRACE. */
  summary(selection: Selection): TraceSummary {
    const events = this.select(selection);
    const mean = (of: (event: TraceEvent) => number): number =>
      events.reduce((sum, event) => sum + of(event), 0) / Math.max(1, events.length);
    const stages = (selection === 'commit' ? COMMIT_STAGES : READ_STAGES).map(
      (stage) => [stage, mean((event) => (event.stages as Record<string, number>)[stage] ?? 0)] as const,
    );
    return { ...latencies(events.map(({ ms }) => ms)), stages: Object.fromEntries(stages) };
  }

  /** The slowest reads and commits, the slowest first. */
  slowest(count: number): TraceEvent[] {
    const awaited = this.events.filter(({ kind }) => kind !== 'prefetch');
    return awaited.sort((a, b) => b.ms - a.ms).slice(0, count);
  }

  /** Writes a file for Perfetto, readTrace() and `aurora trace show`. Throws TRACE_FILE. */
  async save(file: string): Promise<void> {
    const scratch = `${file}.${process.pid}.tmp`;
    try {
      await pipeline(
        inChunks(traceLines({ ...this.header, events: this.events })),
        createWriteStream(scratch),
      );
      await rename(scratch, file);
    } catch (cause) {
      await rm(scratch, { force: true });
      throw new DbError('TRACE_FILE', `cannot write the trace to "${file}": ${errnoWords(cause)}`, {
        reaction: 'usage',
        cause,
      });
    }
  }
}

export function latencies(times: readonly number[]): Omit<TraceSummary, 'stages'> {
  const sorted = Float64Array.from(times).sort();
  const count = sorted.length;
  const at = (share: number): number => sorted[Math.ceil(share * count) - 1] ?? 0;
  const counts = new Map<number, number>();
  for (const ms of sorted) {
    const value = Number(ms.toPrecision(3));
    counts.set(value, (counts.get(value) ?? 0) + 1);
  }
  const mean = sorted.reduce((sum, ms) => sum + ms, 0) / Math.max(1, count);
  const histogram = { values: [...counts.keys()], counts: [...counts.values()] };
  return { count, mean, p50: at(0.5), p95: at(0.95), p99: at(0.99), histogram };
}

function* inChunks(lines: Iterable<string>): Generator<string> {
  let chunk = '';
  for (const line of lines) {
    chunk += `${line}\n`;
    if (chunk.length < CHUNK_CHARS) continue;
    yield chunk;
    chunk = '';
  }
  yield chunk;
}
