/** Gives every branch of a spread cluster the members of the cluster, with the same votes. */
import { errorMessage, isDbError } from '../../base/errors.js';
import { sameConfiguration, type Member } from '../../engine/quorum/index.js';
import { removeRemains } from '../branches/delete/delete.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { directoryOf, MAIN, readRegistry, type Branch } from '../branches/registry/registry.js';
import type { Entry } from '../records/branch-entries.js';
import { Cluster } from '../records/cluster.js';
import { enter, retire, takeOut } from '../members/entry-and-exit.js';
import { statusesOf, type Steps } from '../members/steps.js';
import type { Session, SpreadState, VolumeAt } from './session.js';

export interface SyncOptions {
  /** A node that is about to leave the cluster. */
  readonly without?: string;
  /** A new node, whose rebuild in each branch is waited for. */
  readonly awaited?: string;
  /** Each branch gets one turn, and one that fails is left to a later call. */
  readonly isFirstTry?: boolean;
}

type BranchAt = VolumeAt & { readonly volumeId: string; readonly label: string };

/**
 * Takes one turn for each branch, so one that is stuck does not hold up the others. Branches that are made meanwhile
 * are included. Throws MEMBER_*, CLUSTER_*, QUORUM_LOST, after it has tried all.
 */
export async function syncBranchMembers(session: Session, options: SyncOptions = {}): Promise<void> {
  const ended = new Set<string>();
  const failures: unknown[] = [];
  if (options.awaited !== undefined) await removeUnfinishedBranches(session);
  for (;;) {
    await syncBranches(session.home);
    const due = branchesOf(session.home).filter(({ volumeId }) => !ended.has(volumeId));
    if (due.length === 0) break;
    for (const { volumeId } of due)
      try {
        const done = await session.turn(async () => {
          // It may have been deleted or become main since the last turn.
          const branch = branchesOf(session.home).find((one) => one.volumeId === volumeId);
          if (branch) await session.withSteps(branch, (steps) => syncBranch(session, steps, branch, options));
        });
        if (done || options.isFirstTry) ended.add(volumeId);
      } catch (err) {
        if (!isDbError(err) || ['INTERRUPTED', 'CLUSTER_TIMEOUT'].includes(err.code)) throw err;
        ended.add(volumeId);
        failures.push(err);
      }
  }
  if (failures.length > 0 && !options.isFirstTry) throw failures[0];
}

/**
 * Removes what killed commands have left of branches. Such a volume gets no new members, so its groups could never
 * move. A failure is a warning, because the wait for the moves names the branch.
 */
export async function removeUnfinishedBranches(session: Session): Promise<void> {
  const { home, waiter } = session;
  const unfinished = (): Branch[] => readRegistry(home).all.filter(({ state }) => state !== 'ready');
  // With the lock of changes no command is creating or deleting a branch, except in a set-up, which has its own lock.
  const removeAll = async (): Promise<void> => {
    for (const { name } of unfinished().sort((a, b) => b.createdAt.localeCompare(a.createdAt)))
      try {
        await removeRemains(home, name);
        if (!unfinished().some((branch) => branch.name === name))
          waiter.say(`the remains of the unfinished branch "${name}" are removed`);
      } catch (err) {
        waiter.say(`warning: the unfinished branch "${name}" is not removed: ${errorMessage(err)}`);
      }
  };
  while (unfinished().length > 0) if (await session.turn(removeAll)) return;
}

/** Whether this host's record of some branch lists other members than the cluster's. */
export function haveBranchesOtherMembers(home: string): boolean {
  const membersIn = (root: string): string =>
    Cluster.use(root, ({ manifest }) =>
      String(manifest.stored.membership.members.map(({ id, voter }) => `${id} ${voter}`).sort()),
    );
  return branchesOf(home).some(({ root }) => membersIn(root) !== membersIn(home));
}

/** Parents come first, because a new node's copy of a branch shares the pages of its parent. */
function branchesOf(home: string): BranchAt[] {
  const firstId = Cluster.use(home, ({ manifest }) => manifest.stored.volumeId);
  const registry = readRegistry(home);
  const depthOf = ({ parentId }: Entry): number => {
    const parent = registry.entry(parentId);
    return parent && parentId !== firstId ? 1 + depthOf(parent) : 0;
  };
  return registry.stored
    .filter(({ state, volumeId }) => state === 'ready' && volumeId !== firstId)
    .sort((a, b) => depthOf(a) - depthOf(b))
    .map(({ volumeId, branch }) => ({
      volumeId,
      root: directoryOf(home, { volumeId }),
      servedIn: branch?.id === MAIN ? home : directoryOf(home, { volumeId }),
      label: branch ? `branch "${branch.name}"` : 'a former state, whose pages a branch still shares,',
    }));
}

async function syncBranch(
  session: Session,
  steps: Steps,
  { label }: BranchAt,
  options: SyncOptions,
): Promise<void> {
  await correctFirstGeneration(steps);
  await steps.catchUp();
  // Read after the branch: another host changes the cluster first, so its change cannot be undone here.
  const state = await session.readHome(async (_, now) => now);
  const wanted = wantedMembers(state, options.without);
  const isWanted = (id: string): boolean => wanted.some((member) => member.id === id);
  // A node that is being removed leaves the branches first.
  const missing = wanted.filter(
    ({ id, voter }) => !steps.member(id) && (voter || !state.placement.draining.includes(id)),
  );
  const gaining = wanted.filter(({ id, voter }) => voter && !steps.member(id)?.voter);
  const losing = wanted.filter(({ id, voter }) => !voter && steps.member(id)?.voter);
  const leaving = steps.members.filter(({ id }) => !isWanted(id));
  if (missing.length + gaining.length + losing.length + leaving.length > 0)
    session.waiter.say(`${label} follows`);
  await retireFormer(steps);
  for (const { id, zone, host, port } of missing) await enter(steps, { id, zone, at: { host, port } });
  await steps.settled();
  if (options.awaited !== undefined && steps.member(options.awaited)) await steps.rebuilt(options.awaited);
  for (const { id } of gaining) {
    await steps.rebuilt(id);
    await steps.setVote(id, true);
  }
  for (const { id } of losing) await steps.setVote(id, false);
  for (const { id } of leaving) await takeOut(steps, id);
  await retireFormer(steps);
}

/** The cluster's members as they will be once a vote that is being passed has arrived. */
function wantedMembers({ members, passing }: SpreadState, without: string | undefined): Member[] {
  const giver = passing?.to === without ? undefined : passing?.from;
  return members
    .filter(({ id }) => id !== without)
    .map((member) => (member.id === giver ? { ...member, voter: false } : member));
}

async function retireFormer(steps: Steps): Promise<void> {
  for (const node of steps.record.storageNodes) if (!steps.member(node.id)) await retire(steps, node, false);
}

/**
 * A host that learns of another's branch assumes that it began with the cluster's present members. The nodes know
 * better, if those have changed since.
 */
async function correctFirstGeneration({ record, nodes }: Steps): Promise<void> {
  if (record.membership.generation > 1) return;
  const reported = [...(await statusesOf(nodes)).values()].map(({ membership }) => membership.configuration);
  const first = reported.find((configuration) => configuration?.generation === 1);
  if (!first || sameConfiguration(first, record.configuration)) return;
  const put = first.members.map(({ id, host, port }) => ({ id, host, port, dir: '' }));
  record.adoptMembers(first, { retired: [] }, { put, gone: record.storageNodes.map(({ id }) => id) });
}
