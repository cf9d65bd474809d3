/**
 * `aurora storage add` in a spread cluster. The new node joins every volume and copies the common part. Until then the
 * placement marks it as being added, and the balancer gives it no pages.
 */
import { DbError } from '../../base/errors.js';
import type { Placement } from '../../engine/placement/placement.js';
import { newestPlacement } from '../../engine/register/index.js';
import { sameMembers } from '../records/members-document.js';
import { changeDocument } from '../connections/document.js';
import type { AddOptions } from '../members/change.js';
import {
  assertNoneUnfinished,
  chooseId,
  enter,
  startAndRebuild,
  type NewNode,
} from '../members/entry-and-exit.js';
import type { ChangeResult, Steps } from '../members/steps.js';
import { changePlacementWith, readPlacement } from '../placement/change-placement.js';
import { ASK_TIMEOUT_MS } from '../connections/node-clients.js';
import { syncBranchMembers } from './branch-members.js';
import { assertPagesFit, assertVoteFits, lacksVoters, rosterOf, zoneOfNewNode } from './rules.js';
import { Session, type SpreadState } from './session.js';

/** Adds a node, continues adding it, or takes back one that is draining. Throws MEMBER_*, CLUSTER_*. */
export function addToSpread(options: AddOptions): Promise<ChangeResult> {
  return Session.use(options, async (session) => {
    const { waiter } = session;
    const { id, isMember } = await session.withHome(async (steps, { adding, placement }) => {
      const chosen = chooseId(steps, options.id, adding);
      const isKnown = steps.member(chosen) !== undefined;
      if (adding.includes(chosen)) waiter.say(`storage node ${chosen} is being added already: continuing`);
      else if (isKnown && placement.draining.includes(chosen)) await takeBack(steps, chosen);
      else if (isKnown) waiter.say(`storage node ${chosen} is a member already`);
      return { id: chosen, isMember: isKnown && !adding.includes(chosen) };
    });
    await bringIn(session, { ...options, id });
    return session.withHome(async (steps, { placement, members }) => {
      if (!isMember && members.length > 1)
        waiter.say(
          placement.isPaused
            ? 'it gets its pages once the balancer runs again: aurora storage configure --balancer resume'
            : 'its pages are copied in the background; to watch that, run: aurora inspect placement --wait',
        );
      return steps.result(id);
    });
  });
}

async function takeBack(steps: Steps, id: string): Promise<void> {
  // If it was being replaced, its successor stays as a node of its own.
  await changeDocument(steps, (now) => {
    const { replacing, ...others } = sameMembers(steps.layout, steps.record, now);
    return {
      ...others,
      replacing: Object.fromEntries(Object.entries(replacing).filter(([old]) => old !== id)),
    };
  });
  await changePlacementWith(
    steps,
    (now) => now && { ...now, draining: now.draining.filter((one) => one !== id) },
  );
  steps.waiter.say(`storage node ${id} is no longer being removed`);
}

/**
 * Makes the node a member of all volumes. `replaces` begins to drain in the same change of the placement that opens the
 * new node to the balancer, so its groups go there, and no others have to move.
 */
export async function bringIn(
  session: Session,
  node: NewNode & { id: string },
  replaces?: string,
): Promise<void> {
  const { id } = node;
  const isNew = await session.withHome(async (steps, state) => {
    const inherits = replaces !== undefined && steps.member(replaces)?.voter === true;
    const getsVote = lacksVoters(state) && !inherits && !steps.member(id)?.voter;
    const zone = steps.member(id)?.zone ?? node.zone ?? zoneOfNewNode(state);
    if (getsVote && !session.isForced) assertVoteFits(state, zone);
    const isUnfinished = !steps.member(id) || state.adding.includes(id);
    if (!steps.member(id)) await begin(steps, state, { ...node, zone }, replaces);
    if (isUnfinished || getsVote) await startAndRebuild(steps, id, node.walDir);
    if (getsVote) await steps.setVote(id, true);
    await steps.settled();
    return isUnfinished;
  });
  await syncBranchMembers(session, isNew ? { awaited: id } : {});
  if (!isNew) return;
  await session.withHome((steps) =>
    changePlacementWith(steps, (now) => {
      const zone = steps.member(id)?.zone;
      if (zone === undefined)
        throw new DbError('CLUSTER_CHANGED', `another command has removed storage node ${id} meanwhile`, {
          hint: 'Run the same command again if a node is still to be added.',
        });
      if (now?.adding !== id) return null;
      // Other nodes may have begun to leave while this one was copying.
      if (replaces !== undefined && !session.isForced)
        assertPagesFit(rosterOf(steps.members, now), replaces, { zone });
      const draining = new Set([...now.draining, ...(replaces === undefined ? [] : [replaces])]);
      return { ...now, adding: undefined, draining: [...draining] };
    }),
  );
}

async function begin(
  steps: Steps,
  state: SpreadState,
  node: NewNode & { id: string; zone: string },
  replaces: string | undefined,
): Promise<void> {
  const { id, at } = node;
  assertNoneUnfinished(state.adding);
  if (at) await assertAnswers(steps, { id, ...at });
  const marked = (placement: Placement): Placement => ({
    ...placement,
    version: placement.version + 1,
    adding: id,
  });
  await enter(steps, node, {
    ...(replaces !== undefined && { replaces }),
    amend: (next) => ({ ...next, placement: marked(newestPlacement(next, state.placement)!) }),
    after: async () => void (await readPlacement(steps)),
  });
}

/** Throws WIRE_VERSION, NET_*. */
async function assertAnswers(
  { nodes }: Steps,
  node: { id: string; host: string; port: number },
): Promise<void> {
  const client = await nodes.connect(node);
  await client.status(ASK_TIMEOUT_MS).finally(() => client.close());
}
