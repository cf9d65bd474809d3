/**
 * A branch at a moment from before its voters were added or rebuilt. Only a node with the history of that moment can
 * create its copy, and the others need a quorum to copy it from. So such a branch begins with the votes on nodes that
 * have the history, and ordinary changes of its members then move them to the cluster's voters. No client reaches the
 * branch before that.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../../base/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import { defaultQuorum, quorumOf, votersOf, type Configuration } from '../../../engine/quorum/index.js';
import type { NodeStatus } from '../../../net/node-status.js';
import { whileElected } from '../../computes/own-writer.js';
import { Cluster } from '../../records/cluster.js';
import { Steps, type StepWaiter } from '../../members/steps.js';

const ROUND_MS = 200;
/** The time limit for an election, and for a wait during which nothing changes. */
const STALL_MS = 120_000;

export interface FirstVoters {
  readonly configuration: Configuration;
  /** The running members that lack the history, and copy the branch from the others. */
  readonly copying: readonly string[];
}

/**
 * Chooses the first voters of a branch at `at`. Null if they are those of `wanted`: a write quorum of them has the
 * history, or other voters would not help.
 */
export function firstVoters(
  wanted: Configuration,
  statuses: readonly (Pick<NodeStatus, 'id' | 'appliedLsn' | 'gcLsn'> & {
    vacuum?: Pick<NodeStatus['vacuum'], 'history'>;
  })[],
  at: Lsn,
): FirstVoters | null {
  const { voters, writeQuorum, electQuorum } = quorumOf(wanted);
  const running = statuses.filter(
    ({ id, appliedLsn }) => appliedLsn > 0 && wanted.members.some((member) => member.id === id),
  );
  const withPages = running.filter(({ gcLsn }) => gcLsn <= at);
  // A node may have the pages of that moment, but have lost its WAL.
  const withLog = withPages.filter(({ vacuum }) => (vacuum?.history?.lsn ?? 0) <= at);
  const able = (withLog.length > 0 ? withLog : withPages).map(({ id }) => id);
  const ableVoters = able.filter((id) => voters.includes(id));
  if (able.length === 0 || ableVoters.length >= writeQuorum) return null;
  if (running.filter(({ id }) => voters.includes(id)).length < Math.max(writeQuorum, electQuorum))
    return null;
  const chosen = [...new Set([...ableVoters, ...able])].slice(0, voters.length);
  return {
    configuration: {
      generation: wanted.generation,
      members: wanted.members.map((member) => ({ ...member, voter: chosen.includes(member.id) })),
      ...defaultQuorum(chosen.length),
    },
    copying: running.map(({ id }) => id).filter((id) => !able.includes(id)),
  };
}

/**
 * Waits until the nodes in `copying` have the new branch in `root`, and gives it the votes and quorums of `wanted`.
 * The caller holds the lock of changes. Throws CLUSTER_TIMEOUT, MEMBER_*, DOCUMENT_*, QUORUM_LOST, and the reason of
 * `stop`.
 */
export function moveVotes(
  root: string,
  { configuration, copying }: FirstVoters,
  wanted: Configuration,
  stop: AbortSignal | undefined,
): Promise<void> {
  const [from, to] = [votersOf(configuration), votersOf(wanted)];
  // A voter that is away gets its vote last, when the others make a quorum without it.
  const gaining = to
    .filter((id) => !from.includes(id))
    .sort((a, b) => Number(copying.includes(b)) - Number(copying.includes(a)));
  return whileElected(root, STALL_MS, () =>
    Cluster.use(root, async (cluster) => {
      const steps = new Steps(cluster, untilStalled(stop), false);
      try {
        for (const id of copying) await steps.rebuilt(id);
        for (const id of gaining) await steps.setVote(id, true);
        for (const id of from) if (!to.includes(id)) await steps.setVote(id, false);
        const { writeQuorum, readQuorum } = wanted;
        const now = steps.record.configuration;
        if (now.writeQuorum !== writeQuorum || now.readQuorum !== readQuorum)
          await steps.step(now.members, 'the quorums change', { quorums: { writeQuorum, readQuorum } });
      } finally {
        steps.close();
      }
    }),
  );
}

/** Copying takes as long as the database is large, so only a lack of progress ends the wait. */
function untilStalled(stop: AbortSignal | undefined): StepWaiter {
  let last = { what: '', atMs: 0 };
  return {
    remainingMs: STALL_MS,
    say: () => (last = { what: '', atMs: 0 }),
    check: () => stop?.throwIfAborted(),
    wait: async (what) => {
      stop?.throwIfAborted();
      if (what !== last.what) last = { what, atMs: performance.now() };
      if (performance.now() - last.atMs > STALL_MS)
        throw new DbError('CLUSTER_TIMEOUT', `the new branch makes no progress: ${what}`, {
          hint: 'Check the storage nodes with "aurora status", and run the command again.',
        });
      await sleep(ROUND_MS);
    },
  };
}
