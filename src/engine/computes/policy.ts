/**
 * The failover policy: which replica takes over from a primary that is gone. It performs no I/O; every
 * replica decides for itself from the storage nodes' answers. A wrong decision costs a restart but never
 * data: the epoch of the WAL decides which compute writes.
 */
import type { ComputesView, KnownCompute } from './types.js';

export interface FailoverTimes {
  /** A compute that has sent no heartbeat for this long counts as gone. */
  readonly silentMs: number;
  /**
   * The same limit for a compute whose connection has also broken, which most likely means that its process
   * has ended.
   */
  readonly cutOffMs: number;
  /** The head start of each candidate over the next in line. */
  readonly turnMs: number;
}

export const DEFAULT_FAILOVER_TIMES: FailoverTimes = { silentMs: 4000, cutOffMs: 1000, turnMs: 2000 };

/** An answer older than this is ignored. */
export const FRESH_MS = 1500;

/**
 * A restarted node waits this many times `silentMs` for a primary that it does not know: a live one may take
 * a while to reconnect.
 */
const UNKNOWN_SILENCES = 2;

/** One storage node's last answer. */
export interface NodeReport {
  readonly nodeId: string;
  /** Time since it arrived. */
  readonly sinceMs: number;
  /** How long the node has answered without its connection breaking, and therefore without a restart. */
  readonly heardForMs: number;
  readonly view: ComputesView;
}

export type PrimaryVerdict =
  /** There is a primary, or it was stopped on purpose, or too few nodes answer to decide. */
  | { readonly kind: 'stay' }
  /** The primary hands over to us. */
  | { readonly kind: 'successor'; readonly of: KnownCompute }
  /** The primary is gone, and we may take over when it has been gone for `afterMs`. */
  | { readonly kind: 'gone'; readonly primary: KnownCompute; readonly afterMs: number };

/** Merges the fresh reports: each compute by its newest heartbeat, with ages as of now. */
export function mergeReports(reports: readonly NodeReport[]): KnownCompute[] {
  const newest = new Map<string, KnownCompute>();
  for (const { sinceMs, view } of reports) {
    if (sinceMs > FRESH_MS) continue;
    for (const compute of view.computes) {
      const ageMs = compute.ageMs + sinceMs;
      const known = newest.get(compute.name);
      if (!known || ageMs < known.ageMs)
        newest.set(compute.name, {
          ...compute,
          ageMs,
          connected: compute.connected || known?.connected === true,
        });
    }
  }
  return [...newest.values()];
}

export function isHeard(compute: KnownCompute, times: FailoverTimes): boolean {
  return compute.ageMs <= (compute.connected ? times.silentMs : times.cutOffMs);
}

/** The primary among these computes: of two that claim the role, the one with the newer epoch. */
export function primaryOf(computes: readonly KnownCompute[]): KnownCompute | null {
  const primaries = computes.filter((compute) => compute.role === 'primary');
  return primaries.sort((a, b) => b.epoch - a.epoch || a.ageMs - b.ageMs)[0] ?? null;
}

/** A live primary other than `name`, if there is one. */
export function otherPrimary(
  reports: readonly NodeReport[],
  name: string,
  times: FailoverTimes,
): KnownCompute | null {
  const heard = mergeReports(reports).filter((compute) => isHeard(compute, times));
  // A promoted replica has no epoch to report until its PostgreSQL runs, and neither has a restarted daemon.
  // The daemon's own heartbeat is always the fresher one, so it would win that tie and fence the replica.
  const isPromoting = heard.some((c) => c.name !== name && c.role === 'primary' && c.state === 'promoting');
  const primary = primaryOf(isPromoting ? heard.filter((c) => c.name !== name || c.epoch > 0) : heard);
  return primary && primary.name !== name && primary.resigned === 'no' ? primary : null;
}

/** Whether a read quorum of nodes answers, and none of them has a recent heartbeat of the compute. */
export function hasEnded(
  reports: readonly NodeReport[],
  name: string,
  readQuorum: number,
  times: FailoverTimes,
): boolean {
  const fresh = reports.filter(({ sinceMs }) => sinceMs <= FRESH_MS);
  if (fresh.length < readQuorum) return false;
  const compute = mergeReports(fresh).find((c) => c.name === name);
  return compute === undefined || !isHeard(compute, times);
}

/**
 * The candidates for promotion, best first. A replica that is already promoting keeps its place, or the next
 * one would start promoting too. A replica that is only starting comes after all running ones: it can still
 * become the primary, and may be unable to become a replica without one.
 */
function line(computes: readonly KnownCompute[], times: FailoverTimes): KnownCompute[] {
  const place = (c: KnownCompute): number =>
    c.state === 'promoting' || (c.role === 'replica' && c.state === 'running')
      ? 0
      : c.role === 'replica' && c.state === 'starting'
        ? 1
        : -1;
  return computes
    .filter((c) => c.failover && place(c) >= 0 && isHeard(c, times))
    .sort((a, b) => place(a) - place(b) || b.priority - a.priority || (a.name < b.name ? -1 : 1));
}

/**
 * Whether compute `name` may send heartbeats less often: it is a running primary, no other compute can take
 * over from it, and none is in the middle of a change.
 */
export function mayEnterIdleMode(
  computes: readonly KnownCompute[],
  name: string,
  times: FailoverTimes,
): boolean {
  const heard = computes.filter((c) => c.name === name || isHeard(c, times));
  const isSettled = (c: KnownCompute): boolean =>
    c.state === 'running' && (c.name === name ? c.role === 'primary' : c.role === 'replica' && !c.failover);
  return heard.some((c) => c.name === name) && heard.every(isSettled);
}

/** The replica that a primary hands over to automatically; null when no eligible replica is running. */
export function bestSuccessor(computes: readonly KnownCompute[], times: FailoverTimes): KnownCompute | null {
  return line(computes, times).find((c) => c.state === 'running') ?? null;
}

/**
 * Decides what replica `name` should do. `readQuorum`: the number of nodes that must find the primary gone.
 * `remembered`: the last primary that this replica saw. Nodes keep computes in memory only: a node that was
 * restarted since the primary's last heartbeat does not know it, and considers it gone after a long enough
 * silence.
 */
export function judgePrimary(
  reports: readonly NodeReport[],
  name: string,
  readQuorum: number,
  times: FailoverTimes,
  remembered: KnownCompute | null,
): PrimaryVerdict {
  const all = mergeReports(reports);
  const primary = primaryOf(all) ?? remembered;
  if (primary?.resigned === 'handover' && primary.successor === name)
    return { kind: 'successor', of: primary };
  // The answers date from different moments. A compute's role and state come from its newest heartbeat;
  // whether it reaches a node, only from that node.
  const newest = new Map(all.map((c) => [c.name, c]));
  const promised = Math.max(0, ...reports.map(({ view }) => view.promisedEpoch));
  // A primary of an older epoch says nothing about the latest one, whose fate is unknown.
  const missed = primary !== null && primary.resigned !== 'stopped' && primary.epoch >= promised;
  let votes = 0;
  let onTheWay = 0;
  for (const { sinceMs, heardForMs, view } of reports) {
    if (sinceMs > FRESH_MS) continue;
    const computes = view.computes.map((c) => ({ ...c, ageMs: c.ageMs + sinceMs }));
    const last = primaryOf(computes);
    const heard = computes.filter((c) => isHeard(c, times)).map((c) => newest.get(c.name) ?? c);
    const living = heard.some((c) => c.role === 'primary' && c.state !== 'promoting');
    const gone = last
      ? last.resigned !== 'stopped'
      : missed && heardForMs > UNKNOWN_SILENCES * times.silentMs;
    if (gone && !living) votes++;
    if (heard.some((c) => c.name !== name && c.state === 'promoting')) onTheWay++;
  }
  // Also remain a replica if another replica is already promoting and reaches enough nodes to succeed.
  if (!primary || votes < readQuorum || onTheWay >= readQuorum) return { kind: 'stay' };
  const rank = line(all, times).findIndex((c) => c.name === name);
  return rank < 0 ? { kind: 'stay' } : { kind: 'gone', primary, afterMs: rank * times.turnMs };
}
