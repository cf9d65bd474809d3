/**
 * Questions about a volume's WAL that only the other nodes can answer: its newest end, and the times of old
 * commits.
 */
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { lsn, type Lsn } from '../../../engine/lsn.js';
import type { Peer } from './peers.js';

const ANSWER_MS = 2000;

export interface VolumeNodes {
  readonly nodeId: string;
  /** End of the durable WAL of this node. */
  readonly durableEnd: Lsn;
  readonly voters: readonly string[];
  readonly writeQuorum: number;
  readonly peers: readonly Peer[];
}

/**
 * Returns the end of the newest WAL. Every acknowledged commit lies before it, because at least one node of
 * each write quorum has answered. Gossip would be too old for that. Throws NODE_BEHIND if too few answer.
 */
export async function newestLog(nodes: VolumeNodes): Promise<Lsn> {
  const { nodeId, durableEnd, voters, writeQuorum, peers } = nodes;
  const problems: string[] = [];
  const asked = peers
    .filter(({ id }) => voters.includes(id))
    .map(async ({ id, client }) => {
      try {
        if (!client) throw new Error('not connected');
        return (await client.status(ANSWER_MS)).scl;
      } catch (err) {
        problems.push(`${id} (${errorMessage(err)})`);
        return null;
      }
    });
  const ends = [voters.includes(nodeId) ? durableEnd : null, ...(await Promise.all(asked))].filter(
    (end) => end !== null,
  );
  const needed = voters.length - writeQuorum + 1;
  if (ends.length >= needed) return lsn(Math.max(durableEnd, ...ends));
  throw new DbError(
    'NODE_BEHIND',
    `whether this node has the newest WAL is only known when ${needed} of the storage nodes answer; these do not: ${problems.join(', ')}`,
  );
}

/** The latest time of a commit up to `at` as a peer knows it, in microseconds since 1970; 0: none does. */
export async function latestTimeOf(peers: readonly Peer[], at: Lsn): Promise<number> {
  for (const { client, status } of peers) {
    if (!client || !status) continue;
    try {
      const { committedAt } = await client.findMoment(
        { moment: { kind: 'lsn', lsn: at }, lease: null },
        ANSWER_MS,
      );
      if (committedAt !== null) return Number(committedAt);
    } catch (err) {
      if (!isDbError(err)) throw err; // this peer does not know; the next one may
    }
  }
  return 0;
}
