/**
 * `aurora storage remove` and `replace` in a spread cluster. The node is drained, passes its vote on, and then leaves
 * the branches and the first volume.
 */
import { DbError } from '../../engine/errors.js';
import { assertAllKnown } from '../branches/members.js';
import type { RemoveOptions, ReplaceOptions } from '../hosts/members/change.js';
import {
  assertReplaces,
  chooseId,
  retire,
  takeOut,
  warnOfTheNextLoss,
} from '../hosts/members/entry-and-exit.js';
import type { ChangeResult } from '../hosts/members/steps.js';
import { bringIn } from './add.js';
import { assertMayDrain, drain, staysDead, takenBack } from './drain.js';
import { letBranchesFollow } from './follow.js';
import { assertPagesFit, assertVoteMayPass, heirOf, staying } from './rules.js';
import { Session, type SpreadState } from './session.js';
import { assertNonePassing, passVote } from './vote.js';

/** Removes a node, or continues removing it. Throws MEMBER_*, CLUSTER_*. */
export function removeFromSpread(options: RemoveOptions): Promise<ChangeResult> {
  return Session.use(options, async (session) => {
    await remove(session, options.id, options.deleteData, false);
    return session.withHome(async (steps) => steps.result(options.id));
  });
}

/** Adds a node, which gets the vote and the pages of another, and removes that. Throws MEMBER_*, CLUSTER_*. */
export function replaceInSpread(options: ReplaceOptions): Promise<ChangeResult> {
  const { old } = options;
  return Session.use(options, async (session) => {
    const node = await session.withHome(async (steps, state) => {
      const before = steps.member(old);
      const begun = steps.member(state.replacing[old] ?? '')?.id;
      if (!before && !(begun && steps.record.storageNodes.some(({ id }) => id === old)))
        throw steps.noNode(old);
      const id = begun ?? chooseId(steps, options.id, state.adding);
      assertReplaces(id, old, !begun && steps.member(id) !== undefined && !state.adding.includes(id));
      const zone = steps.member(id)?.zone ?? options.zone ?? before!.zone;
      if (!begun && !options.force) {
        assertPagesFit(state, old, { zone });
        if (before!.voter) assertVoteMayPass(state, old, zone);
      }
      if (!begun && (!options.force || state.statuses.has(old))) assertMayDrain(state, old);
      return { ...options, id, zone };
    });
    await bringIn(session, node, old);
    // The vote goes first, because the old node may be dead.
    const to = await session.withHome(async (steps, { passing }) => {
      if (passing?.from === old) return passing.to;
      return steps.member(old)?.voter && !steps.member(node.id)?.voter ? node.id : null;
    });
    if (to !== null) await passVote(session, { from: old, to }, false);
    await remove(session, old, options.deleteData, true);
    return session.withHome(async (steps) => steps.result(node.id));
  });
}

async function remove(session: Session, id: string, deleteData: boolean, isReplaced: boolean): Promise<void> {
  const { home, isForced } = session;
  const skipsChecks = isForced || isReplaced;
  const first = await session.withHome(async (steps, state) => {
    if (!steps.record.storageNodes.some((node) => node.id === id)) throw steps.noNode(id);
    return state;
  });
  const isMember = first.members.some((member) => member.id === id);
  let isDrained = false;
  if (isMember) {
    if (!staying(first).some((member) => member.id !== id))
      throw new DbError('MEMBER_LAST', `storage node ${id} holds the only copy`);
    // A node that was never added to its end has no pages.
    const hasPages = !first.adding.includes(id);
    if (hasPages && !skipsChecks) assertPagesFit(first, id);
    voteGoesTo(first, id, skipsChecks);
    if (!isForced) await assertAllKnown(home, id);
    isDrained = hasPages && !(isForced && (await staysDead(session, first, id)));
    if (isDrained) {
      if (!isForced || first.statuses.has(id)) assertMayDrain(first, id);
      await drain(session, id);
    }
    const to = await session.withHome(async (_, state) => voteGoesTo(state, id, skipsChecks));
    if (to !== null) await passVote(session, { from: id, to }, false);
    await letBranchesFollow(session, { without: id });
  }
  await session.withHome(async (steps, { placement }) => {
    const member = steps.member(id);
    const node = steps.record.storageNodes.find((one) => one.id === id);
    if (member) {
      if (isDrained && !placement.draining.includes(id)) throw takenBack(id);
      await takeOut(steps, id);
      if (member.voter && !isReplaced) warnOfTheNextLoss(steps);
    }
    if (node) await retire(steps, node, deleteData);
  });
}

/** Null: the node has no vote, or takes it along. Throws MEMBER_*. */
function voteGoesTo(state: SpreadState, id: string, isForced: boolean): string | null {
  const { members, statuses, passing } = state;
  if (passing?.from === id) return passing.to;
  // Without the document, taking out a lost voter is the only change that is possible.
  if (!members.some((member) => member.id === id && member.voter) || passing?.to === id || !state.isKept)
    return null;
  if (state.adding.includes(id)) return null;
  assertNonePassing(state);
  const isReady = (other: string): boolean =>
    statuses.get(other)?.voter === true && !statuses.get(other)!.rebuild;
  return heirOf(state, id, isReady, isForced);
}
