/**
 * Routing: the server for each new client, and the sessions that must end. It follows from the storage nodes'
 * reports, by the rules that the computes use themselves (engine/computes/policy.ts). Pure.
 */
import {
  FRESH_MS,
  isHeard,
  mergeReports,
  primaryOf,
  type FailoverTimes,
  type NodeReport,
} from '../engine/computes/policy.js';
import { followedBy, type KnownCompute } from '../engine/computes/types.js';
import { PolicyGuard } from '../engine/policies/guard.js';

/** A compute as a server for clients. */
export interface Target {
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

/** A server for clients who only read. */
export interface ReaderTarget extends Target {
  /** How far it is behind the primary; 0 when it is the primary. */
  readonly lagMs: number;
}

/** The purpose of a client, given by the port that it connected to. */
export type Purpose = 'write' | 'read';

export interface Routing {
  /** The primary, if there is one that accepts clients or wakes for them. */
  readonly writer: Target | null;
  /** Replicas that are not too far behind; the primary when there is none. */
  readonly readers: readonly ReaderTarget[];
  /** Computes that are cut off from the storage nodes: their answers may be stale. */
  readonly cutOff: ReadonlySet<string>;
  /** The writer is asleep or waking, and its activator accepts the clients. */
  readonly isAtActivator?: true;
  /** The server that the volume follows. There is no writer then. */
  readonly source?: string;
}

/** The routing to a primary that sleeps. */
export function onlyTo(writer: Target): Routing {
  return { writer, readers: [{ ...writer, lagMs: 0 }], cutOff: new Set(), isAtActivator: true };
}

export const NOWHERE: Routing = { writer: null, readers: [], cutOff: new Set() };

export interface RoutingRules {
  /** Number of storage nodes that must agree that a compute is gone. */
  readonly readQuorum: number;
  /** Replicas that are further behind get no new sessions. */
  readonly lagMsMax: number;
  readonly times: FailoverTimes;
}

/**
 * Computes the routing from the `reports` of voting nodes. `before` stays in force while the nodes know no
 * better: too few answer, or they have just started and know no compute yet.
 */
export function routingOf(reports: readonly NodeReport[], rules: RoutingRules, before: Routing): Routing {
  const { readQuorum, times, lagMsMax } = rules;
  const fresh = reports.filter(({ sinceMs }) => sinceMs <= FRESH_MS);
  const computes = mergeReports(fresh);
  if (fresh.length < readQuorum || computes.length === 0) return { ...before, cutOff: new Set() };

  const nodesWith = (name: string, is: (compute: KnownCompute) => boolean): number =>
    fresh.filter(({ view, sinceMs }) =>
      // A sleeping compute is expected to be silent.
      view.computes.some(
        (c) => c.name === name && c.state !== 'asleep' && is({ ...c, ageMs: c.ageMs + sinceMs }),
      ),
    ).length;
  const isGone = ({ name }: KnownCompute): boolean =>
    nodesWith(name, (c) => !isHeard(c, times)) >= readQuorum;
  // Sessions are ended only for silence, which is what a network failure looks like. A process that exits
  // closes its sessions itself, and a broken connection is soon reopened.
  const isCutOff = ({ name }: KnownCompute): boolean =>
    nodesWith(name, (c) => c.ageMs > times.silentMs) >= readQuorum;

  const living = computes.filter((compute) => !isGone(compute));
  const takesClients = (c: KnownCompute): boolean => c.state === 'running' && c.resigned === 'no';
  const primary = primaryOf(living);
  // After a restart of all nodes, replicas may report to them before the primary does.
  const known = primaryOf(computes) !== null;
  const isWaking =
    before.isAtActivator && primary?.state === 'starting' && primary.name === before.writer?.name;
  const isAtActivator = isWaking || primary?.state === 'asleep';
  const writer = known
    ? primary && (takesClients(primary) || isAtActivator)
      ? targetOf(primary)
      : null
    : before.writer;
  // Nodes forget a dead replica one after the other: those that still list it may be fewer than a read
  // quorum.
  const isHeardAnywhere = ({ name }: KnownCompute): boolean => nodesWith(name, (c) => isHeard(c, times)) > 0;
  const replicas = living.filter(
    (c) => c.role === 'replica' && takesClients(c) && c.lagMs <= lagMsMax && isHeardAnywhere(c),
  );
  const source = known ? primary && followedBy(primary) : before.source;
  return {
    writer: source ? null : writer,
    ...(source && { source }),
    readers:
      replicas.length > 0
        ? replicas.map((replica) => ({ ...targetOf(replica), lagMs: replica.lagMs }))
        : writer
          ? [{ ...writer, lagMs: 0 }]
          : [],
    cutOff: new Set(computes.filter(isCutOff).map(({ name }) => name)),
    ...(isAtActivator && { isAtActivator }),
  };
}

/**
 * Returns the reason why a session must end; null: it may continue. A server that is cut off may only have stalled. Its
 * answers are not stale until another server takes writes, and its clients would have nowhere else to go.
 */
export function endOf(session: { purpose: Purpose; server: string }, routing: Routing): string | null {
  const { purpose, server } = session;
  const { writer, source, readers } = routing;
  const current = source === undefined ? [writer] : readers;
  if (routing.cutOff.has(server) && current.some((other) => other && other.name !== server))
    return `${server} is cut off from the storage nodes`;
  if (purpose === 'write' && writer && writer.name !== server) return `${writer.name} is the primary now`;
  return null;
}

/** The wildcard listen addresses, and the address at which each is reached from the same host. */
const ANY_ADDRESS: Readonly<Record<string, string>> = {
  '*': 'localhost',
  '0.0.0.0': '127.0.0.1',
  '::': '::1',
};

/**
 * A compute's `host` is a list, like PostgreSQL's listen_addresses. Its last entry is reachable from other
 * hosts if any is.
 */
function targetOf({ name, host, port }: KnownCompute): Target {
  const hosts = host.split(',').map((one) => one.trim());
  const reachable = hosts.find((one) => !/^(localhost|127\..*|::1)$/.test(one)) ?? hosts[0]!;
  return { name, host: ANY_ADDRESS[reachable] ?? reachable, port };
}

/** A compute that a client who only reads may be sent to. */
export interface ReaderLoad {
  readonly name: string;
  /** Sessions on it that came through this gateway. */
  readonly sessions: number;
  /** How far it is behind the primary; 0 when it is the primary. */
  readonly lagMs: number;
}

/**
 * Returns the name of one of `readers`, of which there is at least one. `random`: uniform in [0, 1). Asked
 * for each new session; it must be quick, and change nothing.
 */
export type BalancingPolicy = (readers: readonly ReaderLoad[], random: () => number) => string;

/** The default policy: the reader with the fewest sessions; a random one among equals. */
export const fewestSessions: BalancingPolicy = (readers, random) => {
  const fewest = Math.min(...readers.map(({ sessions }) => sessions));
  const idle = readers.filter(({ sessions }) => sessions === fewest);
  return idle[Math.floor(random() * idle.length)]!.name;
};

/** A user's policy from the module `source`. If it fails, that is reported, and the default takes its place. */
export function guardedBalance(
  choose: unknown,
  source: string,
  say: (line: string) => void,
): BalancingPolicy {
  const guard = new PolicyGuard({ balance: { choose } }, ['balance'], {
    source,
    onError: (err) => say(err.message),
  });
  const policy = guard.policy('balance', { choose: fewestSessions });
  return (readers, random) => policy.choose(readers, random);
}

/** The reader that the policy chooses, null when there is none. */
export function pickReader<T extends { readonly name: string; readonly lagMs: number }>(
  readers: readonly T[],
  sessions: (name: string) => number,
  policy: BalancingPolicy = fewestSessions,
  random: () => number = Math.random,
): T | null {
  if (readers.length === 0) return null;
  const loads = readers.map(({ name, lagMs }) => ({ name, lagMs, sessions: sessions(name) }));
  const chosen = policy(loads, random);
  return readers.find(({ name }) => name === chosen)!;
}
