/**
 * The conclusions of `aurora status`: whether commits are possible, which copies are missing, and what helps.
 */
import { existsSync } from 'node:fs';
import { isDbError } from '../../base/errors.js';
import type { NodeHealth } from '../../net/node-problems.js';
import type { NodeStatus } from '../../net/node-status.js';
import { shellWord } from '../../base/shell-word.js';
import { wayOutWithoutQuorum } from '../connections/lost-nodes.js';

/** The fields of StorageNodeReport that matter here. */
interface Node {
  readonly id: string;
  readonly host: string;
  readonly zone: string;
  readonly member: string;
  readonly state: string;
  readonly voter: boolean | null;
  readonly health: NodeHealth | null;
}

/** The fields of ComputeReport that matter here. */
interface Compute {
  readonly name: string;
  readonly role: string;
  readonly state: string;
  readonly host: string;
  readonly elsewhere: boolean;
  readonly replica: { readonly failover: boolean } | null;
  readonly follow?: object;
  isWaiting?: true;
  problem: string | null;
  hint: string | null;
}

/** Returns the reason why no commit is possible through this host; null when commits go through. */
export function whyNoCommits(
  nodes: readonly Node[],
  computes: readonly Compute[],
  writeQuorum: number,
): string | null {
  const voters = nodes.filter(({ member }) => member === 'voter');
  const taking = voters.filter(({ voter, health }) => voter === true && health !== 'unavailable').length;
  const which = nodes.some(({ member }) => member === 'page node') ? 'voters' : 'storage nodes';
  if (taking < writeQuorum)
    return `${taking} of ${voters.length} ${which} answer this host and accept WAL, ${writeQuorum} are needed`;
  const primary = computes.find(({ role }) => role === 'primary');
  if (!primary) return 'there is no primary';
  if (primary.state === 'asleep' && primary.problem !== null)
    return `the primary "${primary.name}" is asleep, and cannot wake: ${primary.problem}`;
  if (['running', 'throttled', 'asleep'].includes(primary.state)) return null;
  return `the ${primary.follow ? 'follower' : 'primary'} "${primary.name}" is ${primary.state}`;
}

/** Lists the voting members that lack a complete, current copy, or cannot be reached. */
export function missingCopies(nodes: readonly Node[]): string[] {
  return nodes.filter(({ member, health }) => member === 'voter' && health !== 'ok').map(({ id }) => id);
}

/** Describes the nodes whose copies of other branches than the one that was asked about do not count. */
export function missingVotes(statuses: readonly NodeStatus[]): string[] {
  return statuses.flatMap(({ id, volumeId, lacksVoteIn = [] }) => {
    const { length } = lacksVoteIn.filter((other) => other !== volumeId);
    if (length === 0) return [];
    const branches = length === 1 ? '1 other branch' : `${length} other branches`;
    return `storage node ${id} is being rebuilt, and does not count yet in ${branches}; if that lasts, run: aurora storage rejoin`;
  });
}

/** Describes the nodes that lack pages of branches: the loss of another node could then be the loss of a branch. */
export function missingBranches(statuses: readonly NodeStatus[]): string[] {
  return statuses.flatMap(({ id, branchesToCopy }) => {
    if (!branchesToCopy) return [];
    const branches = branchesToCopy === 1 ? '1 branch' : `${branchesToCopy} branches`;
    return `storage node ${id} has yet to check the files of ${branches}, or to copy them from its peers; if that lasts, its log says why`;
  });
}

/** Names the branches of which nodes lack part of the last WAL segment. The nodes know only their volumes. */
export function missingLogs(statuses: readonly NodeStatus[], nameOf: (volumeId: string) => string): string[] {
  return statuses.flatMap(({ id, lacksLogIn }) =>
    lacksLogIn ? `storage node ${id} lacks WAL of: ${lacksLogIn.map(nameOf).join(', ')}` : [],
  );
}

/** Names the branches of which nodes have yet to fetch WAL. That WAL has fewer copies until then. */
export function copiesBehind(
  statuses: readonly NodeStatus[],
  nameOf: (volumeId: string) => string,
): string[] {
  return statuses.flatMap(({ id, behindIn, membership }) =>
    behindIn && membership.state !== 'outside'
      ? `storage node ${id} is behind its peers, and has yet to fetch WAL of: ${behindIn.map(nameOf).join(', ')}`
      : [],
  );
}

/** Names the branches that cannot be repaired, and the way out. */
export function lostBranches(
  statuses: readonly NodeStatus[],
  nameOf: (volumeId: string) => string,
): string[] {
  return [...new Set(statuses.flatMap(({ beyondRepairIn = [] }) => beyondRepairIn))].map(
    (volumeId) =>
      `no running storage node has the files that branch "${nameOf(volumeId)}" has lost; start any node that is down; if none is and the branch's primary runs, keep it running, run "SELECT pg_switch_wal()" there and commit something; otherwise restore from backups, or save what is left with: aurora export --branch ${shellWord(nameOf(volumeId))} -D NEW_DIRECTORY`,
  );
}

const checkHostHint = (host: string): string => `Check the network to ${host}, and run "aurora start" there.`;

/**
 * Returns the command that would fix a storage node; null if it is healthy. `dir` is '' for a node on
 * another host. `isCutOff` means that most nodes do not answer: this host may then be the one that is cut
 * off, so the hint must not suggest removing others.
 */
export function nodeHint(
  { id, host, zone, member, state }: Node,
  dir: string,
  home: string,
  isCutOff: boolean,
): string | null {
  if (member === 'leaving')
    return dir === '' ? null : `Finish its removal: aurora storage remove ${id} -D ${shellWord(home)}`;
  if (state === 'disk-full')
    return dir === ''
      ? `Free some disk space on ${host}; "aurora status" there shows what takes it.`
      : 'Free some disk space, or raise the quota; the node then continues by itself.';
  if (state !== 'down' && state !== 'unreachable') return null;
  const join = `, let another join${zone === '' ? '' : ` with --zone ${zone}`}, then`;
  if (dir === '')
    return isCutOff
      ? checkHostHint(host)
      : `${checkHostHint(host)} If that host is lost for good${member === 'page node' ? '' : join}: aurora storage remove ${id}`;
  const where = `${id} -D ${shellWord(home)}`;
  if (state === 'down' && !existsSync(dir)) {
    const mount = 'Its directory is missing: mount its disk, and start it.';
    return isCutOff
      ? `${mount} If most disks are lost for good, ${wayOutWithoutQuorum(home)}`
      : `${mount} If the disk is lost for good: aurora storage replace ${where}`;
  }
  return state === 'down'
    ? `Start it: aurora storage start ${where}`
    : `If it stays silent, restart it: aurora storage stop ${where} && aurora storage start ${where}`;
}

/** Returns advice for a node that answers but has another protocol, or fails the TLS handshake; else null. */
export function refusalHint({ host }: Node, cause: unknown): string | null {
  if (isDbError(cause, 'WIRE_VERSION')) return cause.hint ?? null;
  if (!isDbError(cause, 'NET_TLS_CERTIFICATE')) return null;
  return `Compare the clocks and the certificates here and on ${host}: date && aurora cert list`;
}

/**
 * Chooses the replica to suggest as the next primary: a running one that may take over, or else any that has
 * a daemon.
 */
export function successorOf(computes: readonly Compute[]): string {
  const replicas = computes.filter(
    ({ role, state }) => role === 'replica' && ['running', 'starting'].includes(state),
  );
  return (replicas.find(({ replica }) => replica?.failover) ?? replicas[0])?.name ?? 'NAME';
}

/** Says why replicas do not start when hosts come up one by one, and the primary's is not among them yet. */
export function explainWaiting(computes: readonly Compute[], root: string, isCutOff: boolean): void {
  if (computes.some(({ role, state }) => role === 'primary' && state !== 'stopped')) return;
  for (const compute of computes) {
    if (compute.state !== 'starting') continue;
    const cause = compute.problem === null ? '' : ` (${compute.problem})`;
    compute.problem = `waits for the primary: run "aurora start" on the other hosts${cause}`;
    compute.isWaiting = true;
    if (!isCutOff)
      compute.hint = `If the primary's host is lost, let it take over: aurora promote ${compute.name} -D ${shellWord(root)}`;
  }
}

/** Returns the command that would fix a compute; null if it is healthy. For `isCutOff`, see nodeHint. */
export function computeHint(
  { name, role, state, host, elsewhere }: Compute,
  root: string,
  isCutOff: boolean,
  successor: string,
): string | null {
  const directory = `-D ${shellWord(root)}`;
  if (state === 'unreachable' && role === 'primary')
    return isCutOff
      ? null
      : `If it stays silent, let a replica take over: aurora promote --force ${successor} ${directory}`;
  if (state !== 'stopped') return null;
  if (!elsewhere) return `Start it: aurora compute start ${name} ${directory}`;
  const start = checkHostHint(host);
  if (isCutOff) return start;
  return role === 'primary'
    ? `${start} Or let a replica take over: aurora promote ${successor} ${directory}`
    : `${start} If that host is lost for good: aurora replica remove ${name} ${directory}`;
}
