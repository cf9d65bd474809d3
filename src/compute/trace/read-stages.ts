/** Divides the time of a read into stages, from what the library and the page agent have measured. */
import { formatLsn } from '../../engine/lsn.js';
import {
  READ_STAGES,
  SOURCES,
  type NodeFetch,
  type ReadStage,
  type TracedPrefetch,
  type TracedRead,
} from '../../engine/trace/types.js';
import type { ReadTiming } from '../nodes/read-timing.js';
import type { ReportedRead } from './library-events.js';

type Stages = Partial<Record<ReadStage, number>>;

/** To a tenth of a microsecond. */
export const rounded = (ms: number): number => Math.round(ms * 1e4) / 1e4;

/** Orders and rounds the stages, and leaves out those that took no time. */
export function tidied<Stage extends string>(
  order: readonly Stage[],
  stages: Partial<Record<Stage, number>>,
): Partial<Record<Stage, number>> {
  const kept: Partial<Record<Stage, number>> = {};
  for (const stage of order) {
    const ms = rounded(stages[stage] ?? 0);
    if (ms > 0) kept[stage] = ms;
  }
  return kept;
}

/** Adds the stages of one request. Its parts are fetched at the same time, so only the last to arrive counts. */
function addRequest(stages: Stages, { beginMs, endMs, waits }: ReadTiming): void {
  let leftMs = endMs - beginMs;
  const add = (stage: ReadStage, ms: number): void => {
    const part = Math.max(0, Math.min(ms, leftMs));
    stages[stage] = (stages[stage] ?? 0) + part;
    leftMs -= part;
  };
  const last = waits.at(-1);
  if (last?.answer) {
    const { sentMs, times } = last.answer;
    const before = leftMs;
    add('build', times.buildUs / 1000);
    add('queue', times.queueUs / 1000);
    add('wal', times.walUs / 1000);
    add('network', last.endMs - sentMs - (before - leftMs));
    add('retry', sentMs - last.beginMs);
  } else if (last) add('ahead', last.endMs - last.beginMs);
  add('agent', leftMs);
}

function fetchesOf(requests: readonly ReadTiming[]): NodeFetch[] {
  return requests
    .flatMap(({ waits }) => waits)
    .flatMap(({ first, count, answer }) =>
      answer
        ? { node: answer.node, first, count, lsn: formatLsn(answer.lsn), deltas: answer.times.deltas }
        : [],
    );
}

/** `requests`: those that the agent got for this read. `originMs`: the start of the trace. */
export function tracedRead(
  read: ReportedRead,
  requests: readonly ReadTiming[],
  originMs: number,
): TracedRead {
  const { pid, file, first, count, lockMs, poolMs, agentMs } = read;
  const ms = read.endMs - read.beginMs;
  const stages: Stages = {
    lock: lockMs,
    pool: poolMs,
    socket: agentMs,
    disk: ms - lockMs - poolMs - agentMs,
  };
  const pages = { disk: 0, borrowed: read.borrowed, pool: read.pooled, ahead: 0, node: 0 };
  for (const request of requests) {
    addRequest(stages, request);
    stages.socket! -= request.endMs - request.beginMs;
    for (const wait of request.waits) {
      const overlap = Math.min(first + count, wait.first + wait.count) - Math.max(first, wait.first);
      pages[wait.answer ? 'node' : 'ahead'] += Math.max(0, overlap);
    }
  }
  pages.disk = count - pages.borrowed - pages.pool - pages.ahead - pages.node;
  return {
    kind: 'read',
    atMs: rounded(read.beginMs - originMs),
    ms: rounded(ms),
    pid,
    file,
    first,
    count,
    source: SOURCES.findLast((source) => pages[source] > 0) ?? 'disk',
    pages: tidied(SOURCES, pages),
    stages: tidied(READ_STAGES, stages),
    fetches: fetchesOf(requests),
  };
}

export function tracedPrefetch(
  blocks: Pick<TracedPrefetch, 'file' | 'first' | 'count'>,
  timing: ReadTiming,
  originMs: number,
): TracedPrefetch {
  const stages: Stages = {};
  addRequest(stages, timing);
  return {
    kind: 'prefetch',
    atMs: rounded(timing.beginMs - originMs),
    ms: rounded(timing.endMs - timing.beginMs),
    ...blocks,
    stages: tidied(READ_STAGES, stages),
    fetches: fetchesOf([timing]),
  };
}
