/**
 * Decides from its peers' answers whether a host makes a cluster, joins one, starts, or waits. Pure.
 *
 * Invariant: a cluster is made only if, at one moment, no peer had one or was getting one. A peer that does not answer
 * may have one. Answers arrive at different times, and a cluster may pass from a peer that is asked late to one that
 * was asked early. So the first peer asks twice, and requires that nobody has changed in between. The others never
 * make a cluster, so it stays that way until the first has.
 */

export type Holding =
  | { readonly kind: 'nothing' }
  /** It is making a cluster, or has asked to join one. */
  | { readonly kind: 'busy' }
  | {
      readonly kind: 'cluster';
      readonly id: string;
      /** Of the members, as its directory records them. */
      readonly generation: number;
      /** By that record, its own storage nodes are enough to elect a primary. */
      readonly isSelfSufficient: boolean;
      /** Its directory was copied or moved, and it has not started since. */
      readonly isCopy: boolean;
      /** It has yet to get its storage node or compute. */
      readonly isJoining: boolean;
      /** It has not been allowed to start, and so cannot admit anybody. */
      readonly isWaiting: boolean;
    };

export interface PeerReport {
  /** Random, and new for each process. A host recognizes its own address by it. */
  readonly instance: string;
  /** Counts the changes of `holding` in this process. */
  readonly changes: number;
  /** Its list of peers, sorted. */
  readonly peers: readonly string[];
  readonly holding: Holding;
}

export type PeerAnswer =
  | { readonly peer: string; readonly report: PeerReport }
  | {
      readonly peer: string;
      readonly report: null;
      readonly problem: string;
      readonly hasOtherSecret?: boolean;
    };

export type Decision =
  | { readonly step: 'wait'; readonly reason: string }
  /** Ask again at once, and pass these answers as `before`. */
  | { readonly step: 'confirm' }
  | { readonly step: 'create' }
  /** Any of these peers can admit this host. The best informed comes first. */
  | { readonly step: 'join'; readonly through: readonly string[] }
  /** `newer`: the peer whose record of the members must be adopted first. */
  | { readonly step: 'start'; readonly newer: string | null };

type Cluster = Extract<Holding, { kind: 'cluster' }>;
type Member = Cluster & { readonly peer: string };

/** The entry of the list of peers that leads to this process. */
export function selfIn(own: PeerReport, answers: readonly PeerAnswer[]): string | null {
  return answers.find(({ report }) => report?.instance === own.instance)?.peer ?? null;
}

/** `answers` has an entry for each of `own.peers`. `before`: the answers of the previous round, which had ended. */
export function decide(
  own: PeerReport,
  answers: readonly PeerAnswer[],
  before: readonly PeerAnswer[] | null,
): Decision {
  const others = answers.filter(({ report }) => report?.instance !== own.instance);
  const members = others
    .flatMap(({ peer, report }) => (report?.holding.kind === 'cluster' ? { ...report.holding, peer } : []))
    .sort((a, b) => b.generation - a.generation);
  if (own.holding.kind === 'cluster') return decideStart(own.holding, others, members, before);
  const [first] = members;
  if (!first) return decideCreation(own, answers, before);
  const stranger = members.find(({ id }) => id !== first.id);
  if (stranger) return wait(`${first.peer} and ${stranger.peer} have different clusters`);
  // A host that asks is busy, and one that has all copies waits for those that are.
  const through = members.filter(({ isWaiting }) => !isWaiting).map(({ peer }) => peer);
  return through.length > 0
    ? { step: 'join', through }
    : wait(`${first.peer} has the cluster, and is not running yet`);
}

/**
 * A host that needs others for a quorum can do no harm. One that does not may have a directory from before they
 * joined, and would then serve old data beside the real cluster.
 */
function decideStart(
  own: Cluster,
  others: readonly PeerAnswer[],
  members: readonly Member[],
  before: readonly PeerAnswer[] | null,
): Decision {
  const best = members.find(({ id }) => id === own.id);
  if (best && best.generation > own.generation) return { step: 'start', newer: best.peer };
  if (own.isSelfSufficient) {
    const stranger = members.find(({ id }) => id !== own.id);
    if (stranger) return wait(`${stranger.peer} has another cluster than this host`);
    const silent = silenceOf(others);
    if (silent) return wait(`this host has all copies, unless its directory is out of date: ${silent}`);
    const busy = others.find(({ report }) => report!.holding.kind === 'busy');
    if (busy) return wait(`${busy.peer} is joining a cluster`);
    if (!isUnchanged(others, before)) return { step: 'confirm' };
  }
  return { step: 'start', newer: null };
}

/**
 * Returns why a host whose directory is a copy may not start yet, or null. An older copy has forgotten commits that it
 * acknowledged, and together with a node that never had them it could elect a primary without them. So it waits for the
 * `absent` voters, except for those that are copies too, and wait for it.
 */
export function obstacleOfCopy(
  own: PeerReport,
  answers: readonly PeerAnswer[],
  absent: readonly string[],
): string | null {
  const copies = answers.filter(
    ({ report }) =>
      report?.instance !== own.instance && report?.holding.kind === 'cluster' && report.holding.isCopy,
  );
  if (absent.length <= copies.length) return null;
  return `this directory is a copy, and may lack commits that only ${absent.join(' or ')} has; if it is up to date, run "aurora start"`;
}

/** A host that asks a member for an invitation. */
export interface Applicant {
  /** Its address, as the list of hosts would have it. */
  readonly address: string;
  /** Its list of peers, and the entry that leads to itself. */
  readonly peers: readonly string[];
  readonly self: string | null;
}

/**
 * Returns why a member refuses a host that knows the secret, or null. Several clusters may share a secret, and one
 * wrong name in a list of peers must not join them. `hosts`: the states in the cluster's list, by address.
 */
export function obstacleOfJoin(
  { address, peers, self }: Applicant,
  ownPeers: readonly string[],
  hosts: ReadonlyMap<string, 'invited' | 'member' | 'removed'>,
): string | null {
  const allow = `to allow it, run there: aurora host add ${address}`;
  if (hosts.get(address) === 'removed') return `this host was removed from its cluster; ${allow}`;
  if (hosts.has(address) || (self !== null && ownPeers.includes(self))) return null;
  // So a cluster grows, or replaces a host, before its members have the new list.
  if (2 * ownPeers.filter((peer) => peers.includes(peer)).length > ownPeers.length) return null;
  return `its cluster has other hosts (${ownPeers.join(', ')}), and does not expect this one; check --peers, or ${allow}`;
}

/** The peers that answer, and have not finished joining. */
export function stillJoining(answers: readonly PeerAnswer[]): string[] {
  const isJoining = ({ holding }: PeerReport): boolean => holding.kind !== 'cluster' || holding.isJoining;
  return answers.filter(({ report }) => report && isJoining(report)).map(({ peer }) => peer);
}

function decideCreation(
  own: PeerReport,
  answers: readonly PeerAnswer[],
  before: readonly PeerAnswer[] | null,
): Decision {
  const silent = silenceOf(answers);
  if (silent) return wait(`a new cluster is made only when all peers say that they have none: ${silent}`);
  const reports = answers.map(({ peer, report }) => ({ peer, ...report! }));
  for (const { peer, instance, peers, holding } of reports) {
    const same = reports.find((other) => other.instance === instance && other.peer !== peer);
    if (same) return wait(`${peer} and ${same.peer} are the same host`);
    if (peers.join() !== own.peers.join()) return wait(`${peer} has other peers: ${peers.join(', ')}`);
    if (holding.kind !== 'nothing') return wait(`${peer} is making or joining a cluster`);
  }
  if (selfIn(own, answers) !== own.peers[0]) return wait(`${own.peers[0]} is to make the cluster`);
  return { step: isUnchanged(answers, before) ? 'create' : 'confirm' };
}

/** Whether all these answers were true together, between the two rounds. */
function isUnchanged(answers: readonly PeerAnswer[], before: readonly PeerAnswer[] | null): boolean {
  const stateOf = (answer?: PeerAnswer): string => JSON.stringify(answer?.report);
  return answers.every((now) => stateOf(now) === stateOf(before?.find(({ peer }) => peer === now.peer)));
}

function silenceOf(answers: readonly PeerAnswer[]): string {
  return answers.flatMap((one) => (one.report ? [] : `${one.peer} ${one.problem}`)).join('; ');
}

function wait(reason: string): Decision {
  return { step: 'wait', reason };
}
