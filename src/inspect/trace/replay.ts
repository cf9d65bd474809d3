/** Sends the page requests of a trace to the storage nodes again, without PostgreSQL. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inParallel } from '../../base/time/in-parallel.js';
import { ExportSource } from '../../cluster/export/source.js';
import { readUnchanged } from '../../compute/nodes/unchanged.js';
import { parseDataPath } from '../../compute/pagein/page-path.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import { latencies, type Trace, type TraceSummary } from '../../engine/trace/trace.js';
import type { NodeFetch } from '../../engine/trace/types.js';

export interface ReplayOptions {
  /** 1: at the recorded times; 2: twice as fast; Infinity: as fast as the nodes answer. */
  readonly speed: number;
  /** The most requests under way at once. */
  readonly jobs: number;
  readonly signal: AbortSignal;
  readonly warn: (line: string) => void;
}

export interface ReplayReport {
  readonly requests: number;
  readonly pages: number;
  readonly seconds: number;
  /** In milliseconds. At a finite speed, a request that had to wait for a free job includes that wait. */
  readonly latency: Omit<TraceSummary, 'stages' | 'histogram'>;
  /** Requests that were read as of now, because storage no longer has their LSN. */
  readonly moved: number;
  readonly failed: number;
  readonly firstFailure: string | null;
}

interface Request extends NodeFetch {
  readonly atMs: number;
  readonly file: string;
}

/** Throws USAGE_TRACE, INSPECT_NO_NODE, and the signal's reason. */
export async function replayTrace(root: string, trace: Trace, options: ReplayOptions): Promise<ReplayReport> {
  const requests = trace.events.flatMap((event): Request[] =>
    event.kind === 'commit'
      ? []
      : event.fetches.map((fetch) => ({ ...fetch, atMs: event.atMs, file: event.file })),
  );
  if (requests.length === 0)
    throw new DbError('USAGE_TRACE', 'the trace has no page request to a storage node', {
      hint: "Record while the compute's cache is cold, or smaller than the data.",
    });
  await using source = await ExportSource.open(root, options.signal, options.warn, 'replay');
  if (source.volume.volumeId !== trace.header.volumeId)
    throw new DbError(
      'USAGE_TRACE',
      `the trace is of volume ${trace.header.volumeId}, not of ${source.volume.volumeId}`,
      {
        hint: 'Name the cluster and the branch that it was recorded on, with -D and --branch.',
      },
    );
  const now = await source.locate(null);
  await source.keep(now);
  return await send(source, requests, now, options);
}

async function send(
  source: ExportSource,
  requests: readonly Request[],
  now: Lsn,
  { speed, jobs, signal }: ReplayOptions,
): Promise<ReplayReport> {
  const times: number[] = [];
  const failures: string[] = [];
  let [pages, moved] = [0, 0];
  const begunMs = performance.now();
  await inParallel(requests, jobs, () => async (request) => {
    const dueMs =
      speed === Infinity ? performance.now() : begunMs + (request.atMs - requests[0]!.atMs) / speed;
    const isEarly = dueMs > performance.now();
    if (isEarly) await sleep(dueMs - performance.now(), undefined, { signal });
    // A late timer is not the nodes' doing.
    const fromMs = isEarly ? performance.now() : dueMs;
    try {
      const recorded = parseLsn(request.lsn);
      await readUnchanged(recorded, { reached: now }, (lsn) => {
        if (lsn !== recorded) moved++;
        return read(source, request, lsn);
      });
      times.push(performance.now() - fromMs);
      pages += request.count;
    } catch (err) {
      signal.throwIfAborted();
      failures.push(`block ${request.first} of ${request.file}: ${errorMessage(err)}`);
    }
  });
  const { count, mean, p50, p95, p99 } = latencies(times);
  return {
    requests: requests.length,
    pages,
    seconds: (performance.now() - begunMs) / 1000,
    latency: { count, mean, p50, p95, p99 },
    moved,
    failed: failures.length,
    firstFailure: failures[0] ?? null,
  };
}

function read(source: ExportSource, { file, first, count }: Request, lsn: Lsn): Promise<Buffer> {
  const contents = parseDataPath(file);
  const at = contents.firstBlock + first;
  if (contents.kind === 'slru')
    return source.read(file, (node) => node.getSlruPages({ slru: contents.slru, pageno: at, count, lsn }));
  return source.getPages(file, { ...contents.rel, fork: contents.fork, blkno: at, count, lsn });
}
