/**
 * When the vote of a dead voter passes to a page node. Until it does, the loss of one more voter may stop all commits.
 *
 * The command that passes it (cluster/spread/vote.ts) makes every step safe by itself. This rule only keeps the nodes
 * from running it where it would fail, get in another command's way, or leave the cluster weaker than a voter that
 * returns.
 */
import { quorumOf } from '../quorum/membership.js';
import type { Configuration } from '../quorum/types.js';
import type { Placement } from './placement.js';
import { lowest } from './plan-draft.js';
import { isAway, isOverdue, lostZone, nodesText, type PlanMember } from './plan-members.js';

export interface Vote {
  readonly from: string;
  readonly to: string;
}

export interface VoteMember extends PlanMember {
  /** It is ready, is no learner, and keeps up with the WAL. */
  readonly isSound: boolean;
}

export interface VoteInput {
  readonly placement: Placement;
  readonly configuration: Configuration;
  readonly members: readonly VoteMember[];
  /** Whether a writer has committed in this configuration. */
  readonly isSettled: boolean;
  /** From the members' document: the vote that is halfway. */
  readonly passing: Vote | null;
  /** The voters of each branch. */
  readonly branches: readonly (readonly string[])[];
}

/** Null: no vote is to pass. `isBegun`: a command has begun to pass it, and may still be running. */
export type VotePlan =
  | { readonly vote: Vote; readonly isBegun: boolean }
  | { readonly problem: string }
  | null;

export function planVote(input: VoteInput): VotePlan {
  const { placement, members, passing, branches } = input;
  const dead = members.filter((member) => isOverdue(member, placement));
  const deadVoters = dead.filter(({ voter }) => voter);
  // The branches change after the first volume, so a command that died may have left some behind.
  const inBranch = dead.find(({ id }) => branches.some((voters) => voters.includes(id)));
  const from = passing?.from ?? (deadVoters[0] ?? inBranch)?.id;
  if (from === undefined) return null;
  const cannot = (why: string): VotePlan => ({
    problem: `the vote of node ${from} is not passed on: ${why}`,
  });
  if (placement.isPaused) return cannot('the balancer is paused');
  const sound = members.filter(({ voter, isSound }) => voter && isSound);
  const { writeQuorum, electQuorum } = quorumOf(input.configuration);
  const needed = Math.max(writeQuorum, electQuorum);
  if (sound.length < needed)
    return cannot(`${needed} voters must be running and keep up, and ${sound.length} are`);

  if (passing) {
    const isSound = (id: string): boolean => sound.some((member) => member.id === id);
    if (isSound(passing.to)) return { vote: { from, to: passing.to }, isBegun: true };
    if (isSound(from) && dead.some(({ id }) => id === passing.to))
      return { vote: { from: passing.to, to: from }, isBegun: true };
    return cannot(`waiting for node ${passing.to}`);
  }
  const change = otherChange(input);
  if (change !== null) return cannot(change);
  if (deadVoters.length === 0) {
    // Whichever voter is named, the command finds only the branches left to do.
    const heir = sound.find(({ id }) => branches.some((voters) => !voters.includes(id))) ?? sound[0]!;
    return { vote: { from, to: heir.id }, isBegun: true };
  }
  const zone = lostZone(placement, members);
  if (zone !== null) return cannot(`all of zone ${zone} is away`);
  for (const old of deadVoters) {
    const heir = heirOf(input, old);
    if (heir) return { vote: { from: old.id, to: heir.id }, isBegun: false };
  }
  const pageNodes = members.filter((member) => !member.voter && !isAway(member));
  if (pageNodes.length === 0) return cannot('no page node is running');
  const unsound = pageNodes.filter(({ isSound }) => !isSound);
  return cannot(
    unsound.length > 0
      ? `waiting for ${nodesText(unsound)}`
      : 'every page node is being removed, or would put more votes into one zone or on one host',
  );
}

/** A command that drains a voter passes the vote itself. A page node may drain for hours meanwhile. */
function otherChange({ placement, members, isSettled }: VoteInput): string | null {
  for (const { id, voter } of members) {
    if (id === placement.adding) return `node ${id} is being added`;
    if (voter && placement.draining.includes(id)) return `node ${id} is being removed`;
  }
  return isSettled ? null : 'the last change of the members is not finished';
}

/** The page node that leaves the votes spread best over zones and hosts, unless that is worse than now. */
function heirOf({ placement, members }: VoteInput, old: VoteMember): VoteMember | undefined {
  const others = members.filter((member) => member.voter && member !== old);
  const beside = (node: VoteMember, place: 'zone' | 'host'): number =>
    others.filter((voter) => voter[place] === node[place]).length;
  const able = members.filter(
    (node) =>
      !node.voter &&
      node.isSound &&
      !placement.draining.includes(node.id) &&
      beside(node, 'zone') <= beside(old, 'zone') &&
      beside(node, 'host') <= beside(old, 'host'),
  );
  return lowest(able, (node) => [beside(node, 'zone'), beside(node, 'host'), node.zone !== old.zone]);
}
