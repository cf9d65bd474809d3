/** Records a trace: starts it in a compute's daemon, and collects its events while it runs. */
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage, isDbError } from '../../base/errors.js';
import { traceOptions } from '../../engine/trace/options.js';
import type { TraceBatch, TraceData, TraceEvent, TraceOptions } from '../../engine/trace/types.js';
import { controlRequest } from '../daemons/control-client.js';

const TAKE_MS = 100;
const ASK_MS = 15_000;

/** Sends a POST request to the compute. */
export type AskCompute = <T>(path: string, timeoutMs: number) => Promise<T>;

/**
 * Records while `work` runs. `compute` is the path of a control socket, or a way to ask a compute elsewhere. The signal
 * fires if the trace ends first; its notes then say why. Throws what `work` throws, USAGE_TRACE, TRACE_BUSY, NET_*.
 */
export async function recordTrace(
  compute: string | AskCompute,
  options: TraceOptions,
  work: (ended: AbortSignal) => Promise<unknown>,
): Promise<TraceData> {
  const ask: AskCompute =
    typeof compute === 'string'
      ? (path, timeoutMs) => controlRequest(compute, 'POST', path, timeoutMs)
      : compute;
  const { sample, limit } = traceOptions(options);
  const { id } = await ask<{ id: string }>(`/trace/start?sample=${sample}&limit=${limit}`, ASK_MS);
  const begunAt = new Date().toISOString();
  const [stop, ended] = [new AbortController(), new AbortController()];
  const collecting = collect(ask, id, stop.signal).finally(() => ended.abort());
  const working = (async (): Promise<unknown> => work(ended.signal))().finally(() => stop.abort());
  const [worked, collected] = await Promise.allSettled([working, collecting]);
  if (worked.status === 'rejected') throw worked.reason;
  if (collected.status === 'rejected') throw collected.reason;
  return { ...collected.value, begunAt };
}

/** If the compute goes away, the events so far are the trace: they may show why. */
async function collect(ask: AskCompute, id: string, stop: AbortSignal): Promise<Omit<TraceData, 'begunAt'>> {
  const events: TraceEvent[] = [];
  const notes: string[] = [];
  let last: TraceBatch | undefined;
  try {
    while (!last?.isOver) {
      if (last && !last.hasMore && !stop.aborted) await sleep(TAKE_MS);
      last = await ask<TraceBatch>(`/trace/${stop.aborted ? 'stop' : 'take'}?id=${id}`, ASK_MS);
      events.push(...last.events);
    }
  } catch (err) {
    if (!last || !isDbError(err)) throw err;
    notes.push(
      `the trace ended early, because the compute stopped or could not be reached: ${errorMessage(err)}`,
    );
  }
  const { compute, volumeId, openaurora, durationMs, sample, lost } = last;
  events.sort((a, b) => a.atMs - b.atMs);
  return {
    compute,
    volumeId,
    openaurora,
    durationMs,
    sample,
    lost,
    notes: [...last.notes, ...notes],
    events,
  };
}
