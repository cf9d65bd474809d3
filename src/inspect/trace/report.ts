/** What `aurora trace` and `aurora trace show` report, as data and as text. */
import { printable } from '../../base/printable.js';
import { SELECTIONS, type Selection, type Trace, type TraceSummary } from '../../engine/trace/trace.js';
import type { TraceEvent, TraceHeader } from '../../engine/trace/types.js';
import { tableText, type Column } from '../../terminal/table.js';
import type { ReplayReport } from './replay.js';

/** The reads from one source, the fetches of read-ahead, or the commits. Times are milliseconds. */
export interface TraceRow extends Omit<TraceSummary, 'histogram'> {
  readonly of: Selection;
}

export interface TraceReport extends TraceHeader {
  readonly events: number;
  /** Only rows that have events. */
  readonly breakdown: readonly TraceRow[];
  readonly slowest: readonly TraceEvent[];
}

export function traceReport(trace: Trace, slowest: number): TraceReport {
  const breakdown = SELECTIONS.filter((of) => of !== 'read').flatMap((of): TraceRow[] => {
    const { count, mean, p50, p95, p99, stages } = trace.summary(of);
    return count === 0 ? [] : [{ of, count, mean, p50, p95, p99, stages }];
  });
  return { ...trace.header, events: trace.events.length, breakdown, slowest: trace.slowest(slowest) };
}

const ms = (value: number): string => value.toFixed(3);
const labelOf = (of: Selection): string => (of === 'commit' || of === 'prefetch' ? of : `read from ${of}`);
/** A stage with less than this share of the time is not printed. */
const SHARE_MIN = 0.005;

function stagesText(stages: Readonly<Record<string, number>>, total: number): string {
  const shown = Object.entries(stages).filter(([, time]) => time >= SHARE_MIN * total && time > 0);
  return shown.map(([stage, time]) => `${stage} ${Math.round((100 * time) / total)}%`).join(', ');
}

function subjectOf(event: TraceEvent): string {
  if (event.kind === 'commit')
    return `commit ${event.lsn}${event.node === null ? '' : `, node ${event.node}`}`;
  const blocks =
    event.count === 1 ? `block ${event.first}` : `blocks ${event.first}-${event.first + event.count - 1}`;
  const fetch = event.fetches.at(-1);
  const from = fetch
    ? `node ${fetch.node}, ${fetch.deltas} deltas`
    : event.kind === 'read'
      ? event.source
      : 'ahead';
  return `${event.file} ${blocks}, ${from}`;
}

const ROW_COLUMNS: readonly Column<TraceRow>[] = [
  { title: 'REQUEST', cell: ({ of }) => labelOf(of) },
  { title: 'COUNT', align: 'right', cell: ({ count }) => String(count) },
  { title: 'MEAN MS', align: 'right', cell: ({ mean }) => ms(mean) },
  { title: 'P50', align: 'right', rank: 2, cell: ({ p50 }) => ms(p50) },
  { title: 'P99', align: 'right', rank: 2, cell: ({ p99 }) => ms(p99) },
  { title: 'STAGES', cell: ({ stages, mean }) => stagesText(stages, mean) },
];

const EVENT_COLUMNS: readonly Column<TraceEvent>[] = [
  { title: 'SLOWEST', cell: (event) => printable(subjectOf(event)) },
  { title: 'AT S', align: 'right', rank: 2, cell: ({ atMs }) => ms(atMs / 1000) },
  { title: 'MS', align: 'right', cell: (event) => ms(event.ms) },
  { title: 'STAGES', cell: (event) => printable(stagesText(event.stages, event.ms)) },
];

export function traceText({ compute, durationMs, sample, events, breakdown, slowest }: TraceReport): string {
  const share = sample === 1 ? 'every request' : `a sample of ${sample}`;
  const parts = [
    printable(`compute "${compute}", ${(durationMs / 1000).toFixed(1)} s, ${share}: ${events} events`),
  ];
  if (events === 0)
    parts.push(
      sample < 1
        ? 'The sample caught no request.'
        : "Nothing was committed, and all pages were in PostgreSQL's buffers.",
    );
  else parts.push(tableText(ROW_COLUMNS, breakdown));
  if (slowest.length > 0) parts.push(tableText(EVENT_COLUMNS, slowest));
  return parts.join('\n\n');
}

export function traceWarnings({ lost, notes }: TraceHeader): string[] {
  const missing = `${lost} requests are missing, because they came faster than they were collected: use a smaller --sample`;
  return [...notes.map((note) => printable(note)), ...(lost > 0 ? [missing] : [])];
}

export function replayText({ requests, pages, seconds, latency, moved }: ReplayReport): string {
  const { mean, p50, p95, p99 } = latency;
  return [
    `${requests} requests, ${pages} pages in ${seconds.toFixed(2)} s: ${Math.round(latency.count / seconds)} requests and ${Math.round(pages / seconds)} pages per second`,
    `latency in ms: mean ${ms(mean)}, p50 ${ms(p50)}, p95 ${ms(p95)}, p99 ${ms(p99)}`,
    ...(moved > 0 ? [`${moved} requests were read as of now, because storage no longer has their LSN`] : []),
  ].join('\n');
}
