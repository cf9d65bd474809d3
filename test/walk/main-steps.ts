/** Steps that give main another volume: restores in place, upgrades and their undoing. */
import assert from 'node:assert/strict';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { NEW, OLD, UPGRADE } from '../helpers/upgrade.js';
import { awaitBackups } from './backups.js';
import { succeeded, type Cluster, type Outcome } from './cluster.js';
import type { Branch } from './model.js';
import { hasMoments, someMoment } from './moments.js';
import { assertOneOf, type State } from './state.js';
import { isAlone, onCluster, type Step } from './step.js';
import type { World } from './world.js';

interface ChangeOfMain {
  readonly args: readonly string[];
  /** The states that main may have once it has changed. */
  readonly states: readonly State[];

  /** The manual says to run it again after a kill. */
  readonly isRepeatable?: boolean;
  excuses?(output: string): boolean;
}

/** Checks what belongs to the cluster, and so survives every change of main. */
export async function assertSetUp(cluster: Cluster, report: ClusterReport): Promise<void> {
  assert.equal(
    report.backup?.url ?? null,
    cluster.backups,
    `the destination of the backups of ${cluster.name}`,
  );
  assert.equal(report.computes.length, cluster.computes, 'the number of computes');
  const { historyWindowMs } = await cluster.json<{ historyWindowMs: number }>('storage', 'configure');
  assert.equal(historyWindowMs, cluster.historyWindowMs, 'the history window');
}

/** Moves the model to main's new volume. A branch must keep the previous one. */
export async function noteNewMain(cluster: Cluster, volumeId: string, state: State): Promise<void> {
  const { model } = cluster;
  const { main } = model;
  const listed = await cluster.listed();
  const name = listed.find((one) => one.volumeId === main.volume.id)?.name;
  assert.ok(name, 'no branch keeps the previous state of main');
  const kept: Branch = { name, state: main.state, volume: main.volume, parent: null, isKept: true };
  if (state.major > main.state.major) model.beforeUpgrade = main.volume;
  [main.state, main.volume] = [state, model.volume(volumeId)];
  for (const branch of model.branches) {
    if (listed.some((one) => one.name === branch.name && one.volumeId === branch.volume.id)) continue;
    assert.ok(branch.volume === main.volume, `branch ${branch.name} is gone`);
    model.remove(branch);
  }
  model.branches.push(kept);
}

/**
 * Runs the command, sometimes in a stopped cluster or with a mishap. Main must then have its old state or the new one,
 * and the new one if the command has succeeded. Returns the outcome if the first attempt was an ordinary one.
 */
async function changeMain(
  world: World,
  cluster: Cluster,
  change: ChangeOfMain,
  mayGoWrong = true,
): Promise<Outcome | null> {
  const { random } = world;
  const mishap = mayGoWrong ? world.mishap(undefined, world.setting.mishapRate * 1.3) : null;
  const isStopped = mayGoWrong && mishap === null && random.chance(0.2);
  if (isStopped) await cluster.run('stop');
  const args = [...change.args, '-t', '120'];
  const first = await world.attempt(cluster, args, mishap);
  let outcome: Outcome = first;
  if (mishap === 'the command is killed' && !first.ok && change.isRepeatable && random.chance(0.5))
    outcome = await cluster.run(...args);
  const report = mishap !== null || isStopped ? await cluster.start() : await cluster.healthy();

  const isChanged = report.volume.id !== cluster.model.main.volume.id;
  if (!outcome.ok && mishap === null && (isChanged || !(isStopped || change.excuses?.(outcome.text))))
    succeeded(outcome);
  assert.ok(isChanged || !outcome.ok, `main is as it was after: ${outcome.text}`);
  await assertSetUp(cluster, report);
  if (!isChanged) {
    await world.checkPrimary();
    if (mishap !== null || isStopped) return changeMain(world, cluster, change, false);
    return outcome;
  }
  const state = await assertOneOf(`main after "${change.args.join(' ')}"`, cluster.session, change.states);
  await noteNewMain(cluster, report.volume.id, state);
  await world.checkPrimary();
  if (cluster.backups !== null && random.chance(0.7)) await awaitBackups(cluster);
  return mishap === null && !isStopped && mayGoWrong ? outcome : null;
}

async function upgrade(world: World, cluster: Cluster): Promise<void> {
  await cluster.session(['insert into page_cache values (1)']);
  const states = [{ ...world.state, major: NEW }];
  const undisturbed = await changeMain(world, cluster, {
    args: UPGRADE,
    states,
    isRepeatable: true,
  });

  if (undisturbed && (await cluster.session(['select count(*) from page_cache']))[0] === '0')
    await world.aside(() =>
      assert.match(
        undisturbed.text,
        /page_cache/,
        `an upgrade empties a table without naming it: ${undisturbed.text}`,
      ),
    );
}

/** It must refuse if main has the old version again, or the kept state is gone. Writes to that state come along. */
async function undo(world: World, cluster: Cluster): Promise<void> {
  const { branches, beforeUpgrade } = cluster.model;
  const kept = branches.filter(({ volume }) => volume === beforeUpgrade && world.state.major === NEW);
  const states = kept.map(({ state }) => state);
  await changeMain(world, cluster, { args: ['upgrade', '--undo'], states, excuses: () => kept.length === 0 });
}

export const MAIN_STEPS = {
  'restore --to MOMENT': onCluster(
    (cluster, world) => isAlone(cluster, world) && hasMoments(cluster),
    async (world, cluster) => {
      const { moment, text, excuses } = someMoment(world, cluster, cluster.model.main);
      await changeMain(world, cluster, { args: ['restore', '--to', text], states: [moment.state], excuses });
    },
  ),
  'restore --to BRANCH': onCluster(
    (cluster, world) => isAlone(cluster, world) && cluster.model.branches.length > 0,
    async (world, cluster) => {
      const source = world.random.pick(cluster.model.branches);
      await changeMain(world, cluster, {
        args: ['restore', '--to', source.name],
        states: [source.state],
      });
    },
  ),
  upgrade: onCluster((cluster, world) => isAlone(cluster, world) && world.state.major === OLD, upgrade),
  'upgrade --undo': onCluster(
    (cluster, world) => isAlone(cluster, world) && cluster.model.beforeUpgrade !== null,
    undo,
  ),
} satisfies Record<string, Step>;
