/**
 * A trace in the Trace Event Format, which Perfetto opens. Each request is a slice with the whole event as its
 * arguments, and has a slice for each stage. Every slice is on a line of its own, so the file can be read in pieces.
 */
import { COMMIT_STAGES, READ_STAGES, type TraceData, type TraceEvent } from './types.js';

export const FORMAT = 1;
export const FIRST_LINE = '{"traceEvents":[';
export const LAST_LINE_BEGINS = '],"otherData":';
/** Only the slices of requests begin so. */
export const REQUEST_BEGINS = '{"cat":"request",';

const POSTGRES = 1;
const DAEMON = 2;
/** Slices are placed in whole nanoseconds, so that rounding cannot make one overlap the next. */
const ns = (ms: number): number => Math.round(ms * 1e6);

export function* traceLines({ events, ...header }: TraceData): Generator<string> {
  yield FIRST_LINE;
  /** Slices on one track must nest, so fetches that overlap get different tracks. This has the end of each. */
  const trackEnds: number[] = [];
  for (const event of events) {
    const begin = ns(event.atMs);
    const end = begin + ns(event.ms);
    let track = { pid: POSTGRES, tid: event.kind === 'prefetch' ? 0 : event.pid };
    if (event.kind === 'prefetch') {
      const free = trackEnds.findIndex((trackEnd) => trackEnd < begin);
      const index = free < 0 ? trackEnds.length : free;
      trackEnds[index] = end;
      track = { pid: DAEMON, tid: DAEMON + index };
    }
    const slice = (cat: string, name: string, from: number, to: number, args?: TraceEvent): string =>
      `${JSON.stringify({ cat, name, ph: 'X', ts: from / 1000, dur: (to - from) / 1000, ...track, args })},`;
    yield slice('request', nameOf(event), begin, end, event);
    let at = begin;
    for (const stage of event.kind === 'commit' ? COMMIT_STAGES : READ_STAGES) {
      const to = Math.min(end, at + ns((event.stages as Record<string, number>)[stage] ?? 0));
      // Perfetto may round either end by a nanosecond.
      if (to - at > 4) yield slice('stage', stage, at + 1, to - 2);
      at = to;
    }
  }
  const named = (pid: number, name: string): string =>
    JSON.stringify({ name: 'process_name', ph: 'M', pid, args: { name } });
  yield `${named(POSTGRES, `PostgreSQL of ${header.compute}`)},`;
  yield named(DAEMON, 'read-ahead');
  yield `${LAST_LINE_BEGINS}${JSON.stringify({ format: FORMAT, ...header })}}`;
}

function nameOf(event: TraceEvent): string {
  return event.kind === 'read' ? `read from ${event.source}` : event.kind;
}
