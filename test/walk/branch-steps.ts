/** Steps with branches, kept states included. */
import assert from 'node:assert/strict';
import { succeeded, type Cluster, type Listed } from './cluster.js';
import type { Branch } from './model.js';
import { someMoment } from './moments.js';
import { sessionAt } from './session.js';
import { assertState } from './state.js';
import { onCluster, type Step } from './step.js';
import type { World } from './world.js';
import { writeBranch } from './writes.js';

const BRANCHES_MAX = 5;

/** Compares a branch with the model. With `writes`, it is then written to. */
export function visit(world: World, cluster: Cluster, branch: Branch, writes: boolean): Promise<void> {
  return cluster.onBranch(branch.name, async (port) => {
    await assertState(`branch ${branch.name} of ${cluster.name}`, sessionAt(port), branch.state);
    if (writes) await writeBranch(world, cluster, branch, port);
  });
}

async function find(cluster: Cluster, name: string): Promise<Listed | undefined> {
  return (await cluster.listed()).find((one) => one.name === name);
}

async function create(world: World, cluster: Cluster): Promise<void> {
  const { random } = world;
  const { model } = cluster;
  const name = `b${world.next()}`;
  const parent = random.pick([model.main, model.main, ...model.branches]);
  const chosen =
    parent.volume.moments.length > 0 && random.chance(0.6) ? someMoment(world, cluster, parent) : null;
  const from = chosen ? `${parent.name}@${chosen.text}` : parent.name;
  const args = ['branch', 'create', name, '--parent', from, '--if-not-exists', '--json'];
  const first = await world.attempt(cluster, args, world.mishap());
  if (first.isDisturbed) await cluster.start();
  const outcome = first.isDisturbed && !first.ok ? await cluster.attempt(args) : first;
  if (!outcome.ok && chosen?.excuses(outcome.text)) return;
  const { volumeId } = JSON.parse(succeeded(outcome).stdout) as Listed;
  const branch: Branch = {
    name,
    state: (chosen?.moment ?? parent).state,
    volume: model.volume(volumeId),
    parent: (chosen?.moment ?? parent).volume === parent.volume ? parent : null,
    isKept: false,
  };
  model.branches.push(branch);
  await visit(world, cluster, branch, true);
}

/** The branches that can lose their data without a kept state: they have no children. */
async function leaves(cluster: Cluster): Promise<Branch[]> {
  const { main, branches } = cluster.model;
  const parents = new Set(
    [...(await cluster.listed()), await cluster.json<Listed>('branch', 'get', main.name)].map(
      ({ parentId }) => parentId,
    ),
  );
  return branches.filter(({ isKept, volume }) => !isKept && !parents.has(volume.id));
}

/** Gives a branch its parent's present state, or an earlier state of main. */
async function replace(world: World, cluster: Cluster): Promise<void> {
  const { random } = world;
  const { model } = cluster;
  const [branch] = random.shuffle(await leaves(cluster));
  if (!branch) return;
  const isReset = branch.parent !== null && random.chance(0.5);
  if (!isReset && model.main.volume.moments.length === 0) return;
  const chosen = isReset ? null : someMoment(world, cluster, model.main);
  const args = chosen ? ['restore', branch.name, `main@${chosen.text}`] : ['reset', branch.name];
  const attempt = await world.attempt(cluster, ['branch', ...args], world.mishap());
  if (attempt.isDisturbed) await cluster.start();
  else if (!attempt.ok && !chosen?.excuses(attempt.text)) succeeded(attempt);
  const listed = await find(cluster, branch.name);
  assert.ok(listed, `branch ${branch.name} is gone after: ${attempt.text}`);
  if (attempt.ok || listed.volumeId !== branch.volume.id) {
    branch.state = (chosen?.moment ?? branch.parent!).state;
    branch.volume = model.volume(listed.volumeId);
    if (chosen) branch.parent = null;
  }
  await visit(world, cluster, branch, random.chance(0.5));
}

async function remove(world: World, cluster: Cluster): Promise<void> {
  const [branch] = world.random.shuffle(await leaves(cluster));
  if (!branch) return;
  await world.insist(cluster, ['branch', 'delete', branch.name, '--if-exists']);
  assert.equal(await find(cluster, branch.name), undefined);
  cluster.model.remove(branch);
}

async function giveUp(world: World, cluster: Cluster): Promise<void> {
  const branch = world.random.pick(cluster.model.branches.filter(({ isKept }) => isKept));
  const args = ['restore', '--give-up', branch.name];
  const { ok } = await world.risk(cluster, args);
  if (!ok && (await find(cluster, branch.name))) await cluster.run(...args);
  assert.equal(await find(cluster, branch.name), undefined);
  cluster.model.remove(branch);
}

const hasOwnBranch = ({ model }: Cluster): boolean => model.branches.some(({ isKept }) => !isKept);

export const BRANCH_STEPS = {
  'branch create': onCluster(({ model }) => model.branches.length < BRANCHES_MAX, create),
  'use a branch': onCluster(
    ({ model }) => model.branches.length > 0,
    (world, cluster) =>
      visit(world, cluster, world.random.pick(cluster.model.branches), world.random.chance(0.6)),
  ),
  'branch reset': onCluster(hasOwnBranch, replace),
  'branch delete': onCluster(hasOwnBranch, remove),
  'give up': onCluster(({ model }) => model.branches.some(({ isKept }) => isKept), giveUp),
} satisfies Record<string, Step>;
