/**
 * `aurora storage remove` and `replace` in a spread cluster. The node is drained, passes its vote on, and then leaves
 * the branches and the first volume.
 */
import { DbError, isDbError, reworded } from '../../base/errors.js';
import type { Placement } from '../../engine/placement/placement.js';
import { newestPlacement } from '../../engine/register/index.js';
import { HistoryLoss } from '../branches/members/history-loss.js';
import { assertAllKnown } from '../branches/members/members.js';
import type { RemoveOptions, ReplaceOptions } from '../members/change.js';
import { assertReplaces, chooseId, retire, takeOut, warnOfTheNextLoss } from '../members/entry-and-exit.js';
import type { ChangeResult } from '../members/steps.js';
import { bringIn } from './add.js';
import { assertMayDrain, awaitDrained, markDraining, staysDead, takenBack } from './drain.js';
import { syncBranchMembers, removeUnfinishedBranches } from './branch-members.js';
import { assertPagesFit, assertVoteMayPass, heirOf, staying, type Roster } from './rules.js';
import { Session, type SpreadState } from './session.js';
import { assertNonePassing, passVote } from './vote.js';

/** Removes a node, or continues removing it. Throws MEMBER_*, CLUSTER_*. */
export function removeFromSpread(options: RemoveOptions): Promise<ChangeResult> {
  return Session.use(options, async (session) => {
    await remove(session, options, new HistoryLoss(session.home, (line) => session.waiter.say(line)));
    return session.withHome(async (steps) => steps.result(options.id));
  });
}

/** Adds a node, which gets the vote and the pages of another, and removes that. Throws MEMBER_*, CLUSTER_*. */
export function replaceInSpread(options: ReplaceOptions): Promise<ChangeResult> {
  const { old } = options;
  return Session.use(options, async (session) => {
    const history = new HistoryLoss(session.home, (line) => session.waiter.say(line));
    const { node, draining } = await session.withHome(async (steps, state) => {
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
      return { node: { ...options, id, zone }, draining: state.placement.draining };
    });
    await history.warn(old, draining);
    await bringIn(session, node, old);
    // The vote goes first, because the old node may be dead.
    const to = await session.withHome(async (steps, { passing }) => {
      if (passing?.from === old) return passing.to;
      return steps.member(old)?.voter && !steps.member(node.id)?.voter ? node.id : null;
    });
    if (to !== null) await passVote(session, { from: old, to }, false);
    await remove(session, { id: old, deleteData: options.deleteData, isReplaced: true }, history);
    return session.withHome(async (steps) => steps.result(node.id));
  });
}

interface Removal {
  readonly id: string;
  readonly deleteData?: boolean;
  /** Its successor has been added. */
  readonly isReplaced?: boolean;
}

async function remove(session: Session, removal: Removal, history: HistoryLoss): Promise<void> {
  const { home, isForced } = session;
  const { id, isReplaced = false } = removal;
  const first = await session.withHome(async (steps, state) => {
    if (!steps.record.storageNodes.some((node) => node.id === id)) throw steps.noNode(id);
    return state;
  });
  if (!first.members.some((member) => member.id === id)) return leave(session, removal, () => undefined);
  // A node that was never added to its end has no pages.
  const hasPages = !first.adding.includes(id);
  const assertMayLeave = (roster: Roster): void => {
    if (!staying(roster).some((member) => member.id !== id))
      throw new DbError('MEMBER_LAST', `storage node ${id} holds the only copy`);
    // The node of a replacement has been checked together with its successor, unless it was taken back since.
    const isChecked = isReplaced && roster.placement.draining.includes(id);
    if (hasPages && !isForced && !isChecked) assertPagesFit(roster, id);
    voteGoesTo({ ...first, ...roster }, id, isForced || isReplaced);
  };
  assertMayLeave(first);
  if (!isForced) await assertAllKnown(home, id);
  if (!hasPages)
    return leave(session, removal, ({ adding }) => {
      if (adding === id) return;
      throw new DbError('CLUSTER_CHANGED', `another command has finished adding storage node ${id}`, {
        hint: 'Run the same command again if it is still to be removed.',
      });
    });
  const isLost = isForced && (await staysDead(session, first, id));
  if (!isLost && (!isForced || first.statuses.has(id))) assertMayDrain(first, id);
  await removeUnfinishedBranches(session);
  await history.warn(id, first.placement.draining);
  if (isLost) return leave(session, removal, () => undefined);
  const placement = await markDraining(session, id, assertMayLeave);
  try {
    // Another command may have begun to remove the other node that has the history.
    await history.warn(id, placement.draining);
    await awaitDrained(session, id, placement);
    await leave(session, removal, ({ draining }) => {
      if (!draining.includes(id)) throw takenBack(id);
    });
  } catch (err) {
    if (!isDbError(err) || !(err.code === 'CLUSTER_TIMEOUT' || err.code.startsWith('MEMBER_'))) throw err;
    const back = `While node ${id} is draining, "aurora storage add ${id}" takes it back.`;
    const hint = err.hint === undefined ? back : `${err.hint} ${back}`;
    throw reworded(err, err.message, { reaction: err.reaction, hint, cause: err.cause });
  }
}

/** Passes the node's vote on, and takes it out. `check` runs inside the compare-and-swap that does so. */
async function leave(
  session: Session,
  removal: Removal,
  check: (placement: Placement) => void,
): Promise<void> {
  for (;;)
    try {
      if (await tryToLeave(session, removal, check)) return;
    } catch (err) {
      // The removal of another voter is passing its vote, or has just given it to the same page node.
      if (!isDbError(err) || !['MEMBER_CHANGING', 'USAGE_VOTE'].includes(err.code)) throw err;
      await session.waiter.wait(`waiting to pass on the vote of node ${removal.id}: ${err.message}`);
    }
}

/** Returns false if the node turns out to need an heir for its vote after all. */
async function tryToLeave(
  session: Session,
  { id, deleteData, isReplaced = false }: Removal,
  check: (placement: Placement) => void,
): Promise<boolean> {
  const heirIn = (state: SpreadState): string | null => voteGoesTo(state, id, session.isForced || isReplaced);
  const { to, isMember } = await session.withHome(async (steps, state) => {
    if (steps.member(id)) check(state.placement);
    return { to: heirIn(state), isMember: steps.member(id) !== undefined };
  });
  if (to !== null) await passVote(session, { from: id, to }, false);
  if (isMember) await syncBranchMembers(session, { without: id });
  return session.withHome(async (steps, state) => {
    const member = steps.member(id);
    const node = steps.record.storageNodes.find((one) => one.id === id);
    if (member) {
      // Another voter may have left meanwhile, so that this vote can no longer be spared.
      if (heirIn(state) !== null) return false;
      check(state.placement);
      await takeOut(steps, id, { amend: (next) => (check(newestPlacement(next, state.placement)!), next) });
      if (member.voter && !isReplaced) warnOfTheNextLoss(steps);
    }
    if (node) await retire(steps, node, deleteData);
    return true;
  });
}

/** Null: the node has no vote, or takes it along. Throws MEMBER_*. */
function voteGoesTo(
  state: Roster & Pick<SpreadState, 'statuses' | 'passing' | 'isOnNodes'>,
  id: string,
  isForced: boolean,
): string | null {
  const { members, statuses, passing } = state;
  if (passing?.from === id) return passing.to;
  // Without the document, taking out a lost voter is the only change that is possible.
  if (!members.some((member) => member.id === id && member.voter) || passing?.to === id || !state.isOnNodes)
    return null;
  if (state.adding.includes(id)) return null;
  assertNonePassing(state);
  const isReady = (other: string): boolean =>
    statuses.get(other)?.voter === true && !statuses.get(other)!.rebuild;
  return heirOf(state, id, isReady, isForced);
}
