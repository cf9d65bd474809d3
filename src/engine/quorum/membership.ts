/**
 * The members of a volume, and how they can change while it is being written. Read README.md in this
 * directory first.
 *
 * Configurations are numbered by generation: 1, 2, 3, ... Commands allocate the numbers in order, and never
 * the same one twice (engine/register). checkStep() allows generation n + 1 only if each of its relevant
 * quorums overlaps each of n's. A node stores the newest generation that it has received in its identity
 * record, and every grant and acknowledgement carries the generation that the node durably held at the time.
 * A writer has one generation at a time, and counts only answers that carry exactly that one. A node refuses
 * a writer with an older generation and sends it the newer one. A writer that is still seeking election then
 * starts over; one that is leading starts its epoch again on all nodes.
 *
 * Generation n is *settled* once the writer of some epoch E(n) has committed in n everything that it had
 * committed before. That is, a write quorum of n's voters, each holding n, has acknowledged at least the
 * writer's commit LSN and the start of its epoch. Only then is n + 1 allocated.
 *
 * Why this is safe. A node's promised epoch and its generation only increase. Below, g < h means that
 * generation h was allocated after g.
 *
 *  - Epochs do not decrease from one generation to the next. A writer that is elected in n + 1, or commits
 *    anything in it, has an epoch >= E(n): its quorum shares a node with the write quorum that settled n, and
 *    that node acknowledged E(n) while it held n, so before it answered in n + 1. Hence E(n) <= E(n + 1) <=
 *    ..., and the same holds for every generation after n.
 *  - A commit of epoch e in generation g is in the WAL of every epoch f > e. Let f be elected in generation
 *    q. If q and g are equal or consecutive, the two quorums share a node, as they do within one
 *    configuration. If g < q - 1, then g + 1 was settled by an epoch E that holds what was committed in g.
 *    (The commit's quorum and the settling quorum share a node. It held g first, so it acknowledged e first,
 *    and e <= E. If e = E, it is the same writer, whose commit LSN covers the commit. If e < E, apply this
 *    argument again, one generation closer.) E <= f by the first point, and f = E is impossible because a
 *    writer's generation only increases. So repeat the argument with E's commit. If g > q + 1, then q + 1 was
 *    settled. f's election and the settling quorum share a node, which granted f first, so f <= E(q + 1) <=
 *    e: a contradiction.
 *  - No two writers are elected in one epoch. In equal or consecutive generations, their election quorums
 *    share a node. Otherwise a generation between them was settled, by an epoch at least as high as the first
 *    writer's and lower than the second's.
 *
 * A node that has lost its state (disk-generations.ts) may have granted a promise to a writer of any
 * generation. Before it may vote, it registers with voters that all hold the same settled generation g, and
 * it registers again if it learns of a newer one. An old grant in a generation before g elects no writer
 * above E(g), and the registration quorum shares a node with the quorum that settled g, so the ceiling H is
 * at least E(g). In g itself, the proof in disk-generations.ts applies. It also applies in g + 1, because the
 * rejoin and election quorums of consecutive generations share a node other than the lost one (checkStep).
 * Beyond g + 1: the quorum that settled g + 1 shares a node with the registration quorum. That node still
 * held g when it recorded the new disk generation, so g + 2 did not exist yet, and the old grant is older
 * still.
 *
 * A new node first joins as a member without a vote. It receives WAL and is rebuilt like a node that lost its
 * disk. A further generation then gives it its vote.
 */
import { DbError } from '../../base/errors.js';
import { QuorumConfig } from './config.js';
import type { Configuration, Member } from './types.js';

export const MEMBERS_MAX = 32;
const GENERATION_MAX = 2 ** 48;
const ID = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$/;
const ZONE = /^[A-Za-z0-9_.-]{0,64}$/;

export function votersOf(configuration: Configuration): string[] {
  return configuration.members.filter((member) => member.voter).map((member) => member.id);
}

/** Throws USAGE_BAD_QUORUM. */
export function quorumOf(configuration: Configuration): QuorumConfig {
  const { writeQuorum, readQuorum } = configuration;
  return new QuorumConfig({ voters: votersOf(configuration), writeQuorum, readQuorum }, configuration);
}

/** Whether two configurations have the same generation, members, votes and quorums; addresses may differ. */
export function sameConfiguration(a: Configuration, b: Configuration): boolean {
  const text = ({ generation, writeQuorum, readQuorum, members }: Configuration): string =>
    JSON.stringify([
      generation,
      writeQuorum,
      readQuorum,
      members.map(({ id, voter }) => `${id} ${voter}`).sort(),
    ]);
  return text(a) === text(b);
}

/**
 * Throws MEMBER_UNSAFE_STEP unless `to` may follow `from`. The file header explains which quorums must
 * overlap.
 */
export function checkStep(from: Configuration, to: Configuration): void {
  const [a, b] = [quorumOf(from), quorumOf(to)];
  const union = new Set([...a.voters, ...b.voters]).size;
  const sizes = (c: QuorumConfig): string => `${c.voters.length}/${c.writeQuorum}/${c.readQuorum}`;
  const refuse = (why: string): never => {
    throw new DbError(
      'MEMBER_UNSAFE_STEP',
      `generation ${to.generation} (${sizes(b)} copies/write/read) may not follow generation ${from.generation} (${sizes(a)}): ${why}`,
      { hint: 'Change one node at a time, or choose larger quorums.' },
    );
  };
  if (to.generation !== from.generation + 1) refuse('it is not the next one');
  if (a.writeQuorum + b.writeQuorum <= union) refuse('two write quorums could share no node');
  if (a.electQuorum + b.electQuorum <= union) refuse('two writers could be elected at once');
  if (a.electQuorum + b.writeQuorum <= union || a.writeQuorum + b.electQuorum <= union)
    refuse('a new writer could miss an acknowledged write');
  // The node that lost its state counts on neither side.
  if (a.rejoinQuorum + Math.min(b.electQuorum, b.writeQuorum) - 1 <= union - 1)
    refuse('a node that lost its state could vote again too early');
}

/**
 * Validates a configuration from a peer, a tool or a file. Throws MEMBER_BAD_CONFIGURATION, USAGE_BAD_QUORUM.
 */
export function parseConfiguration(value: unknown): Configuration {
  const bad = (what: string): never => {
    throw new DbError('MEMBER_BAD_CONFIGURATION', `invalid configuration: ${what}`);
  };
  const isObject = (v: unknown): v is Record<string, unknown> => typeof v === 'object' && v !== null;
  const whole = (v: unknown, min: number, max: number): v is number =>
    Number.isInteger(v) && (v as number) >= min && (v as number) <= max;
  if (!isObject(value)) return bad('it is not an object');
  const { generation, members, writeQuorum, readQuorum } = value;
  if (!whole(generation, 1, GENERATION_MAX)) return bad('it has no valid generation');
  if (!whole(writeQuorum, 1, MEMBERS_MAX) || !whole(readQuorum, 1, MEMBERS_MAX))
    return bad('it has no valid quorums');
  if (!Array.isArray(members) || members.length === 0 || members.length > MEMBERS_MAX)
    return bad(`it must have 1 to ${MEMBERS_MAX} members`);
  const parsed = members.map((member: unknown): Member => {
    if (!isObject(member)) return bad('a member is not an object');
    const { id, host, port, zone, voter } = member;
    if (typeof id !== 'string' || !ID.test(id)) return bad('a member has an invalid name');
    if (typeof host !== 'string' || host === '' || host.length > 255 || !whole(port, 0, 65_535))
      return bad(`member ${id} has no valid address`);
    if (typeof zone !== 'string' || !ZONE.test(zone) || typeof voter !== 'boolean')
      return bad(`member ${id} has no valid zone or vote`);
    return { id, host, port, zone, voter };
  });
  if (new Set(parsed.map(({ id }) => id)).size !== parsed.length) return bad('a member is listed twice');
  const made: Configuration = { generation, members: parsed, writeQuorum, readQuorum };
  quorumOf(made);
  return made;
}
