/** Steps that leave main's history as it is: writes, crashes, reads of the past, backups, replicas and nodes. */
import assert from 'node:assert/strict';
import { eventually } from '../helpers/cluster.js';
import { branchFlag } from '../states/site.js';
import { awaitBackups, checkBackups, restoreLatest, writeAndStop } from './backups.js';
import { RECOVERY_MS, succeeded, type Cluster } from './cluster.js';
import { OF_COMMANDS, OF_DAEMONS } from './mishaps.js';
import type { Branch } from './model.js';
import { hasMoments, someMoment, withMoments } from './moments.js';
import { DATABASE, sessionAt } from './session.js';
import { assertState, assertTable, TABLE_NAMES } from './state.js';
import { always, isAlone, onCluster, type Step } from './step.js';
import { load, someWrites } from './workload.js';
import { awaitSettings, MARK, type World } from './world.js';
import { setZone, write, writeThrough } from './writes.js';

export const ZONES = ['Asia/Tokyo', 'Europe/Berlin', 'America/Lima', 'Africa/Lagos'];

const hasBackups = (cluster: Cluster): boolean => cluster.backups !== null;

export async function readMoment(world: World, cluster: Cluster, branch: Branch): Promise<void> {
  const { moment, text, excuses } = someMoment(world, cluster, branch);
  const session = cluster.psql(...branchFlag(branch.name), '--as-of', text);
  try {
    await assertState(`${branch.name} of ${cluster.name} as of ${text}`, session, moment.state);
  } catch (err) {
    if (!excuses((err as Error).message)) await world.aside(() => Promise.reject(err as Error));
  }
}

export async function restoreTable(
  world: World,
  cluster: Cluster,
  { moment, text, excuses } = someMoment(world, cluster, cluster.model.main),
): Promise<void> {
  const [table, copy] = [world.random.pick(TABLE_NAMES), `restored_${world.next()}`];
  const args = ['table', 'restore', DATABASE, table, '--as', copy, '--as-of', text];
  const attempt = await world.attempt(cluster, args, world.mishap());
  if (attempt.isDisturbed) await cluster.start();
  const [exists] = await cluster.session([`select to_regclass('${copy}') is not null`]);
  if (!attempt.ok && exists === 'false') {
    if (!attempt.isDisturbed && !excuses(attempt.text)) await world.aside(() => void succeeded(attempt));
    return;
  }
  await world.aside(() => assertTable(cluster.session, moment.state, table, copy));
  await cluster.session([`drop table ${copy}`]);
}

export async function takeBackup(world: World, cluster: Cluster): Promise<void> {
  // As after a nightly import, when the base backup has much to copy.
  if (world.random.chance(0.6)) await write(world, [load]);
  const mishap = world.mishap([...OF_DAEMONS, 'the command is killed'], world.setting.mishapRate * 1.5);
  const { stdout } = await world.insist(
    cluster,
    ['backup', 'start', '--wait', '-t', '200', '--json'],
    mishap,
  );
  const { base } = JSON.parse(stdout) as { base: { id: string } };
  const { bases } = cluster.model.main.volume;
  if (!bases.has(base.id)) bases.set(base.id, false);
}

/** Reads the replica, and lets it take over. */
async function switchComputes(world: World, cluster: Cluster): Promise<void> {
  if (cluster.computes === 1) {
    await cluster.run('replica', 'add', 'second');
    cluster.computes++;
    await write(world);
  }
  const replica = (await cluster.healthy()).computes[1]!;
  const [lsn] = await cluster.session([MARK]);
  const session = sessionAt(replica.port);
  const hasReplayed = async (): Promise<boolean> =>
    (await session([`select pg_last_wal_replay_lsn() >= '${lsn}'`]))[0] === 'true';
  await eventually('the replica catches up', hasReplayed, RECOVERY_MS);
  await awaitSettings(session, world.state);
  await assertState(`the replica of ${cluster.name}`, session, world.state);
  const { isDisturbed } = await world.risk(cluster, ['promote', replica.name]);
  if (!isDisturbed) assert.equal((await cluster.healthy()).computes[0]!.name, replica.name);
}

async function changeNodes(world: World, cluster: Cluster): Promise<void> {
  const { random, setting } = world;
  const idsNow = async (): Promise<string[]> => (await cluster.healthy()).storage.map(({ id }) => id).sort();
  const before = await idsNow();
  const [old, added] = [random.pick(before), String(100 + world.next())];
  const [fewest, most] = setting.isSpread ? [4, 5] : [1, 3];
  const others = before.filter((id) => id !== old);
  const [args, after] = random.pick<[string[], string[]]>([
    [
      ['replace', old, added, '--delete-data'],
      [...others, added],
    ],
    ...(before.length < most
      ? [
          [
            ['add', added],
            [...before, added],
          ] as [string[], string[]],
        ]
      : []),
    ...(before.length > fewest ? [[['remove', old, '--delete-data'], others] as [string[], string[]]] : []),
  ]);
  const command = ['storage', ...args, '-t', '240'];
  const attempt = await world.attempt(cluster, command, world.mishap(OF_COMMANDS));
  if (attempt.isDisturbed) await cluster.startDaemons();
  else succeeded(attempt);
  if (!attempt.ok) {
    const again = await cluster.attempt(command);
    // The first may have done everything before it was stopped.
    if (!again.ok) assert.deepEqual(await idsNow(), after.sort(), again.text);
  }
  assert.deepEqual(await idsNow(), after.sort(), 'the storage nodes');
  cluster.model.forgetHistory();
}

export const EVERYDAY_STEPS = {
  write: { isPossible: always, run: (world) => write(world) },
  crash: onCluster(always, (world, cluster) => {
    const writers = [...someWrites(world.random), load, ...someWrites(world.random)];
    return writeThrough(world, cluster, world.random.pick(OF_DAEMONS), writers);
  }),
  restart: onCluster(always, async (world, cluster) => {
    await world.risk(cluster, ['restart', '-m', world.random.pick(['fast', 'immediate'])]);
    await cluster.healthy();
  }),
  'config set': onCluster(
    (cluster, world) => cluster === world.primary,
    (world, cluster) => setZone(world, cluster, world.random.pick(ZONES)),
  ),
  '--as-of': onCluster(hasMoments, (world, cluster) =>
    readMoment(world, cluster, world.random.pick(withMoments(cluster))),
  ),
  'table restore': onCluster(
    (cluster, world) => cluster === world.primary && hasMoments(cluster),
    restoreTable,
  ),
  'backup start': onCluster(hasBackups, takeBackup),
  'backup verify': onCluster(hasBackups, async (world, cluster) => {
    await awaitBackups(cluster);
    await world.aside(async () => void (await cluster.run('backup', 'verify', '--restore')));
  }),
  'restore backups': onCluster(hasBackups, (world, cluster) => checkBackups(world, cluster, false)),
  'stop and restore': onCluster(
    (cluster, world) => isAlone(cluster, world) && hasBackups(cluster),
    async (world, cluster) => {
      await awaitBackups(cluster);
      await writeAndStop(world, cluster);
      await world.discard(await restoreLatest(world, cluster));
      await cluster.start();
    },
  ),
  promote: onCluster(isAlone, switchComputes),
  nodes: onCluster(always, changeNodes),
} satisfies Record<string, Step>;
