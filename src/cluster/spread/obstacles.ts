/** Why the moves of a spread cluster make no progress, in words, for the commands that wait for them. */
import { nodeHealth, nodeProblems } from '../../net/node-problems.js';
import { readRegistry } from '../branches/registry/registry.js';
import type { AskedMember } from '../connections/lost-nodes.js';

type Asked = Pick<AskedMember, 'id' | 'status'>;

/** The members that do not answer, or cannot do all their work. */
export function memberTroubles(members: readonly Asked[]): string[] {
  return members.flatMap(({ id, status }) => {
    if (!status) return `node ${id} does not answer`;
    if (status.state === 'disk-full') return `the disk of node ${id} is full`;
    const problems = nodeProblems(status);
    return nodeHealth(problems) === 'ok' ? [] : `node ${id}: ${problems[0]!.text}`;
  });
}

/** What the balancer cannot do, and what the nodes wait for. `home`: the cluster's directory. */
export function moveObstacles(home: string, members: readonly Asked[]): string[] {
  const ofBalancer = members.flatMap(({ status }) => status?.balancer?.problems ?? []);
  const ofNodes = members.flatMap(({ id, status }) => {
    const { state, waitingFor, lastError } = status?.moves ?? {};
    if (lastError) return `node ${id}: ${lastError}`;
    return state === 'waiting' && waitingFor ? `node ${id} waits for ${waitingFor}` : [];
  });
  return [...new Set(ofBalancer), ...ofNodes].map(branchNamer(home));
}

/** Returns a function that puts the names of branches in place of their volumes, which is all that nodes know. */
export function branchNamer(home: string): (text: string) => string {
  const branches = readRegistry(home).stored.filter(({ branch }) => branch);
  return (text) =>
    branches.reduce(
      (named, { volumeId, branch, state }) =>
        named.replaceAll(
          `volume ${volumeId}`,
          () => `${state === 'ready' ? '' : 'the unfinished '}branch "${branch!.name}"`,
        ),
      text,
    );
}
