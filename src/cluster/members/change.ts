/**
 * `aurora storage add`, `remove` and `replace` for one volume of a cluster that is not spread: every node holds all
 * pages, and has a vote. steps.ts makes each step.
 */
import { DbError } from '../../base/errors.js';
import type { OperationRequest } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import { whileChanging } from '../directory/lock.js';
import {
  assertNoneUnfinished,
  assertReplaces,
  chooseId,
  enter,
  retire,
  startAndRebuild,
  takeOut,
  warnOfTheNextLoss,
  type NewNode,
} from './entry-and-exit.js';
import { Steps, type ChangeResult } from './steps.js';
import { Waiter } from './waiter.js';
import { assertEven, emptiestZone } from './zones.js';

export type { ChangeResult };

/** `timeoutMs` limits the whole change, which includes rebuilding a new node. Finished steps stay done. */
export interface ChangeOptions extends OperationRequest {
  /** Allow an uneven spread over the zones. */
  force?: boolean;
  /**
   * Applies the change to the branches. It is called before a node is removed, with its name, and after one
   * is added. Absent if the volume that changes is itself a branch.
   */
  others?: ((without?: string) => Promise<void>) | undefined;
}

export type AddOptions = ChangeOptions & NewNode;
/** `deleteData`: also delete the directory of the node that leaves. */
export type RemoveOptions = ChangeOptions & { id: string; deleteData?: boolean };
export type ReplaceOptions = AddOptions & { old: string; deleteData?: boolean };

/** Adds a node, or continues adding it. Throws MEMBER_*, CLUSTER_*. */
export function addStorageNode(options: AddOptions): Promise<ChangeResult> {
  return withSteps(options, async (steps) => steps.result(await add(steps, options)));
}

/** Removes a node, or continues removing it; it is stopped when it runs here. Throws MEMBER_*, CLUSTER_*. */
export function removeStorageNode(options: RemoveOptions): Promise<ChangeResult> {
  return withSteps(options, async (steps) => {
    await remove(steps, options, false);
    return steps.result(options.id);
  });
}

/**
 * Adds a node, then removes another, which may be dead. It continues with the node that an earlier run began to add.
 * Throws MEMBER_*, CLUSTER_*.
 */
export function replaceStorageNode(options: ReplaceOptions): Promise<ChangeResult> {
  return withSteps(options, async (steps) => {
    const { old } = options;
    const begun = steps.record.membership.replacing?.[old];
    const leaving = steps.record.storageNodes.some((node) => node.id === old);
    if (!steps.member(old) && !(begun && leaving)) throw steps.noNode(old);
    const id = begun ?? chooseId(steps, options.id, joining(steps));
    assertReplaces(id, old, begun === undefined && steps.member(id)?.voter === true);
    await add(steps, { ...options, id, zone: options.zone ?? steps.member(old)?.zone }, old);
    await remove(steps, { ...options, id: old }, true);
    return steps.result(id);
  });
}

function withSteps(
  options: ChangeOptions,
  work: (steps: Steps) => Promise<ChangeResult>,
): Promise<ChangeResult> {
  const run = async (steps: Steps): Promise<ChangeResult> => {
    try {
      await steps.catchUp();
      if (!steps.record.isSpread) return await work(steps);
      throw new DbError('CLUSTER_CHANGED', "another command has spread the cluster's pages meanwhile", {
        hint: 'Run the command again.',
      });
    } finally {
      steps.close();
    }
  };
  return Cluster.use(options.root, (cluster) =>
    whileChanging(cluster.layout, () =>
      Waiter.use(options, (waiter) => run(new Steps(cluster, waiter, options.force ?? false))),
    ),
  );
}

function joining({ members }: Steps): string[] {
  return members.filter(({ voter }) => !voter).map(({ id }) => id);
}

/** Returns the node's name. */
async function add(steps: Steps, options: AddOptions, replaces?: string): Promise<string> {
  const id = chooseId(steps, options.id, joining(steps));
  const found = steps.member(id);
  if (found?.voter) {
    await steps.settled();
    steps.waiter.say(`storage node ${id} is a member already`);
    // An earlier run may have ended before the branches were changed.
    await options.others?.();
    return id;
  }
  if (found) steps.waiter.say(`storage node ${id} is being added already: continuing`);
  else {
    assertNoneUnfinished(joining(steps));
    const zone = options.zone ?? emptiestZone(steps);
    const staying = steps.members.filter((member) => member.id !== replaces);
    if (!options.force) assertEven(steps, { members: [...staying, { zone }] });
    await enter(steps, { ...options, id, zone }, replaces === undefined ? {} : { replaces });
  }
  await startAndRebuild(steps, id, options.walDir);
  // Without its name, a node that has its vote would count as finished, and another would be added.
  if (replaces === undefined)
    steps.waiter.wayOn = `run the same command again, with the node's name "${id}",`;
  await steps.setVote(id, true);
  await options.others?.();
  return id;
}

async function remove(steps: Steps, options: RemoveOptions, isReplaced: boolean): Promise<void> {
  const { id } = options;
  const node = steps.record.storageNodes.find((one) => one.id === id);
  if (!node) throw steps.noNode(id);
  if (steps.member(id)) {
    const members = steps.members.filter((member) => member.id !== id);
    if (members.length === 0) throw new DbError('MEMBER_LAST', `storage node ${id} holds the only copy`);
    if (!options.force && !isReplaced) assertEven(steps, { members });
    await options.others?.(id);
    await takeOut(steps, id);
    if (!isReplaced) warnOfTheNextLoss(steps);
  }
  await retire(steps, node, options.deleteData);
}
