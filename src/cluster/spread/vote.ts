/**
 * `aurora storage vote`: passes a vote to a page node. The page node gets a vote first, and the former voter then gives
 * its own up, so the other voters never have to do without a third. Between these steps the document says whose vote
 * is on its way, and the branches are changed. So if the command dies, a dead voter still has its vote in the first volume,
 * where the storage nodes see it and run the command again.
 */
import { DbError } from '../../base/errors.js';
import type { Placement } from '../../engine/placement/placement.js';
import { newestPlacement, type MembersDocument, type PassingVote } from '../../engine/register/index.js';
import { sameMembers } from '../records/members-document.js';
import { changeDocument } from '../connections/document.js';
import type { ChangeOptions } from '../members/change.js';
import { assertNoneUnfinished } from '../members/entry-and-exit.js';
import type { ChangeResult, Steps } from '../members/steps.js';
import { syncBranchMembers } from './branch-members.js';
import { assertVoteMayPass } from './rules.js';
import { Session, type SpreadState } from './session.js';

export type VoteOptions = ChangeOptions & PassingVote;

/** Throws USAGE_NO_NODE, USAGE_VOTE, USAGE_NOT_SPREAD, MEMBER_*, CLUSTER_*. */
export function passVoteOf(options: VoteOptions): Promise<ChangeResult> {
  const { from, to } = options;
  return Session.use(options, async (session) => {
    const begun = await session.withHome(async (steps, { passing }) => {
      for (const id of [to, from]) if (!steps.member(id)) throw steps.noNode(id);
      if (from === to) throw new DbError('USAGE_VOTE', `storage node ${to} cannot pass a vote to itself`);
      return passing?.from === from ? passing.to : to;
    });
    // An earlier run may have chosen another node, which has a vote by now.
    const result = await passVote(session, { from, to: begun }, !options.force);
    if (begun === to) return result;
    throw new DbError(
      'USAGE_VOTE',
      `the vote of storage node ${from} was on its way to node ${begun}, which has it now`,
      {
        hint: `To pass it on: aurora storage vote ${to} --from ${begun}`,
      },
    );
  });
}

/** Does what is left to do, which may be nothing. */
export async function passVote(
  session: Session,
  vote: PassingVote,
  checksZones: boolean,
): Promise<ChangeResult> {
  await session.withHome((steps, state) => begin(steps, state, vote, checksZones));
  // A branch that cannot be changed now must not leave the first volume with a dead voter.
  await syncBranchMembers(session, { isFirstTry: true });
  const result = await session.withHome(async (steps, { passing }) => {
    if (passing?.from === vote.from && passing.to === vote.to) {
      await steps.rebuilt(vote.to);
      await steps.setVote(vote.from, false);
    }
    await steps.settled();
    if (steps.member(vote.to)?.voter && !steps.member(vote.from)?.voter) return steps.result(vote.to);
    throw new DbError('CLUSTER_CHANGED', 'another command has changed the votes meanwhile', {
      hint: 'Check them with: aurora storage list',
    });
  });
  await syncBranchMembers(session);
  return result;
}

async function begin(
  steps: Steps,
  state: SpreadState,
  vote: PassingVote,
  checksZones: boolean,
): Promise<void> {
  const { from, to } = vote;
  const { passing } = state;
  const heir = steps.member(to);
  if (!heir) throw steps.noNode(to);
  const hasVote = steps.member(from)?.voter === true;
  if ((passing?.from === from && passing.to === to) || (heir.voter && !hasVote)) return steps.settled();
  if (!state.statuses.has(to))
    throw new DbError('MEMBER_TOO_FEW', `storage node ${to} does not answer, so it cannot take a vote`, {
      hint: 'Check it with: aurora storage status',
    });
  const amend = (document: MembersDocument): MembersDocument => ({ ...document, passing: { from, to } });
  // The vote turns back halfway.
  if (passing?.from === to && passing.to === from) {
    await changeDocument(steps, (now) => amend(sameMembers(steps.layout, steps.record, now)));
    return steps.settled();
  }
  assertNonePassing(state);
  if (heir.voter || !hasVote)
    throw new DbError(
      'USAGE_VOTE',
      heir.voter ? `storage node ${to} has a vote already` : `storage node ${from} has no vote`,
      {
        hint: 'A vote passes from a voter to a page node; "aurora storage list" shows which is which.',
      },
    );
  assertNoneUnfinished(state.adding.filter((id) => id === to));
  assertStays(state.placement, to);
  if (checksZones) assertVoteMayPass(state, from, heir.zone);
  await steps.settled();
  await steps.rebuilt(to);
  // A command that removes the node marks it without the lock of changes, so it may have done so meanwhile.
  await steps.setVote(to, true, {
    amend: (next) => (assertStays(newestPlacement(next, state.placement)!, to), amend(next)),
  });
}

function assertStays({ draining }: Placement, id: string): void {
  if (!draining.includes(id)) return;
  throw new DbError('USAGE_VOTE', `storage node ${id} is being removed`, {
    hint: `Choose another page node, or take this one back with: aurora storage add ${id}`,
  });
}

/** Throws MEMBER_CHANGING. */
export function assertNonePassing({ passing }: Pick<SpreadState, 'passing'>): void {
  if (!passing) return;
  const { from, to } = passing;
  throw new DbError(
    'MEMBER_CHANGING',
    `the vote of storage node ${from} is being passed: one change at a time`,
    {
      hint: `Finish it with "aurora storage vote ${to} --from ${from}", or undo it with "aurora storage vote ${from} --from ${to}".`,
    },
  );
}
