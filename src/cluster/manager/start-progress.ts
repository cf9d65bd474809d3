/**
 * Progress of a start. A compute begins once a storage node has applied all WAL, which takes a while after a
 * bulk load, and a replica accepts readers once it knows which transactions run.
 */
import { fallBackTo, isDbError, reworded } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { warnOfStart } from '../computes/start-warning.js';
import { isHeard, type Operation } from '../operation/operation.js';
import { clusterStatus, type ClusterReport } from '../status/status.js';
import { announceBranch } from './operation.js';
import { pause } from '../../base/timers.js';

/** An ordinary start is over by then. A status would take processor time from it, and delay its return. */
const FIRST_ASK_MS = 2000;
const ASK_EVERY_MS = 1000;

/**
 * Runs `start`, and meanwhile reports how much WAL the most advanced storage node has still to apply, and
 * what computes wait for. Rejects as `start` does; a timeout names what was waited for. `name`: watch only
 * this compute.
 */
export async function watchingStart<T>(
  operation: Operation,
  start: () => Promise<T>,
  name?: string,
): Promise<T> {
  const done = new AbortController();
  const watched = watch(operation, name, done.signal);
  try {
    return await start();
  } catch (err) {
    if (!isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
    const [why] = starting(await statusOrNull(operation.root), name);
    if (why === undefined) throw err;
    const { message, hint } = err;
    throw reworded(err, `${message}: ${why.isWaiting ? 'it ' : ''}${why.problem}`, { hint });
  } finally {
    done.abort();
    await watched;
    operation.meter.end();
  }
}

/** Tells the other hosts of a start, and passes on the warnings of its computes if the caller has waited for them. */
export async function afterStart(operation: Operation, isUp: boolean, name?: string): Promise<void> {
  await announceBranch(operation);
  if (isUp && isHeard(operation.warn)) await warnOfStart(operation.root, operation.warn, name);
}

async function watch(
  { root, progress, meter }: Operation,
  name: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  let from: number | null = null;
  const said = new Set<string>();
  for (let pauseMs = FIRST_ASK_MS; await pause(pauseMs, signal); pauseMs = ASK_EVERY_MS) {
    const report = await statusOrNull(root);
    const lag = report && ingestLag(report);
    if (signal.aborted) return;
    for (const { name: who, problem, isWaiting } of starting(report, name)) {
      if (!isWaiting) continue;
      // Counts in it may change: one line for each thing that it waits for.
      const what = `${who} ${problem.replaceAll(/\d+/g, '#')}`;
      if (!said.has(what)) progress(`compute "${who}" ${problem}`);
      said.add(what);
    }
    if (lag === null) continue;
    from ??= lag.applied;
    if (lag.applied < lag.end)
      meter.report({
        what: 'waiting for storage to apply WAL',
        done: Math.floor((lag.applied - from) / 1024),
        total: Math.ceil((lag.end - from) / 1024),
        unit: 'kB',
      });
  }
}

/** Lists the computes that are starting and report a problem. */
function starting(
  report: ClusterReport | null,
  name: string | undefined,
): { name: string; problem: string; isWaiting: boolean }[] {
  return (report?.computes ?? []).flatMap(({ name: who, state, problem, isWaiting = false }) =>
    state === 'starting' && problem !== null && (name ?? who) === who
      ? [{ name: who, problem, isWaiting }]
      : [],
  );
}

/** Gets the cluster's status; null on a DbError, which the start itself reports. */
function statusOrNull(root: string): Promise<ClusterReport | null> {
  return clusterStatus(root).catch(fallBackTo(null));
}

/** Null while no node answers. */
function ingestLag({ storage }: ClusterReport): { applied: number; end: number } | null {
  const known = storage.flatMap(({ applied, scl }) =>
    applied && scl ? [{ applied: parseLsn(applied), end: parseLsn(scl) }] : [],
  );
  if (known.length === 0) return null;
  return {
    applied: Math.max(...known.map(({ applied }) => applied)),
    end: Math.max(...known.map(({ end }) => end)),
  };
}
