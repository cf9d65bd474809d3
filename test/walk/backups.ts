/** Checks that a cluster's backups are being made, and that every one of them restores what the model has. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { eventually } from '../helpers/cluster.js';
import { RECOVERY_MS, type Cluster } from './cluster.js';
import type { Moment, Volume } from './model.js';
import { assertOneOf, type State } from './state.js';
import type { World } from './world.js';
import { write } from './writes.js';

interface Base {
  readonly id: string;
  readonly lsn: string;
  readonly upTo: string;
}

export async function configureBackups(world: World, cluster: Cluster): Promise<void> {
  const url = `file://${cluster.backupDirectory}`;
  await fs.mkdir(cluster.backupDirectory);
  await world.insist(cluster, ['backup', 'configure', '--to', url, '--schedule', 'never']);
  cluster.backups = url;
}

/** Waits until the cluster says that main's last moment can be restored. From then on, it must be. */
export async function awaitBackups(cluster: Cluster): Promise<void> {
  const { volume } = cluster.model.main;
  const lsn = parseLsn(volume.moments.at(-1)?.lsn ?? '0/0');
  let said = '';
  const probe = async (): Promise<string | false> => {
    const { ok, stdout, text } = await cluster.attempt(['backup', 'check', '--json']);
    said = text;
    if (!ok) return false;
    const { backup } = JSON.parse(stdout) as { backup: { archivedLsn: string; base: { id: string } | null } };
    return parseLsn(backup.archivedLsn) >= lsn && (backup.base?.id ?? false);
  };
  const base = await eventually('the backups reach the present', probe, RECOVERY_MS).catch(
    (cause: unknown) => {
      throw new Error(`backups of ${cluster.name} are not being made: ${said}`, { cause });
    },
  );
  volume.archived = volume.moments.length;
  if (!volume.bases.has(base)) volume.bases.set(base, false);
}

const urlOfVolume = (cluster: Cluster, volume: Volume): string => `${cluster.backups}/${volume.id}`;

/** Lists a volume's base backups, the oldest first. All that the cluster has ever reported must be among them. */
async function basesOf(cluster: Cluster, volume: Volume): Promise<Base[]> {
  const listed = await cluster.attempt(['backup', 'list', urlOfVolume(cluster, volume), '--json']);
  const { bases = [] } = JSON.parse(listed.stdout) as { bases?: Base[] };
  const lost = [...volume.bases.keys()].filter((id) => !bases.some((base) => base.id === id));
  assert.ok(lost.length === 0, `base backups are lost: ${lost.join(', ')}: ${listed.text}`);
  return bases;
}

const covers = (base: Base, { lsn }: Moment): boolean =>
  parseLsn(base.lsn) <= parseLsn(lsn) && parseLsn(lsn) <= parseLsn(base.upTo);

/** The ways to name one of `restorable`. Without a later commit, the proof for its time may still be under way. */
export function targetsOf(moment: Moment, restorable: readonly Moment[]): string[][] {
  const later = restorable.slice(restorable.indexOf(moment) + 1);
  const isProven = later.some(({ state }) => !isDeepStrictEqual(state, moment.state));
  return [['--target-lsn', moment.lsn], ...(isProven ? [['--target-time', moment.time]] : [])];
}

/** The moments of a volume that the cluster says its backups can restore. */
export async function restorableMoments(cluster: Cluster, volume: Volume): Promise<Moment[]> {
  const bases = await basesOf(cluster, volume);
  return volume.moments.filter((moment) => bases.some((base) => covers(base, moment)));
}

/** Undefined unless the cluster depends on the backups that it was restored from. It need not run. */
export async function restoringOf(cluster: Cluster): Promise<ClusterReport['restoring']> {
  return (JSON.parse((await cluster.attempt(['status', '--json'])).stdout) as ClusterReport).restoring;
}

export async function awaitFill(cluster: Cluster): Promise<void> {
  await eventually('the fill ends', async () => !(await restoringOf(cluster)), RECOVERY_MS).catch(
    async (cause: unknown) => {
      throw new Error(
        `the fill of ${cluster.name} does not end: ${(await cluster.attempt(['status'])).text}`,
        { cause },
      );
    },
  );
}

/** Creates and starts a cluster from backups, which must have one of the states. */
async function restore(copy: Cluster, args: readonly string[], states: readonly State[]): Promise<void> {
  await copy.run('restore', ...args, '-D', copy.root, '-p', String(copy.port));
  await copy.run('start', '-t', String(RECOVERY_MS / 1000));
  const where = `the backup ${args.join(' ')}`;
  await assertOneOf(where, copy.session, states).catch((cause: unknown) => {
    throw new Error(`${where} does not restore what it should`, { cause });
  });
}

const statesSince = (volume: Volume, first: number): State[] =>
  volume.moments.slice(Math.max(first, 0)).map(({ state }) => state);

/** Restores the latest state of main's backups into a cluster of the episode's shape, whose fill may still go on. */
export async function restoreLatest(world: World, cluster: Cluster): Promise<Cluster> {
  const { volume, state } = cluster.model.main;
  const copy = await world.place();
  const instant = world.random.chance(0.5) ? ['--instant'] : [];
  await restore(copy, [urlOfVolume(cluster, volume), ...instant, ...world.setting.shape], [state]);
  return copy;
}

/** A clean stop must leave the last commit in the backups, without any wait for them. They must have a base backup. */
export async function writeAndStop(world: World, cluster: Cluster): Promise<void> {
  await write(world);
  await world.checkPrimary();
  assert.doesNotMatch(
    (await cluster.run('stop')).stderr,
    /backup/,
    'a clean stop has not completed the archive',
  );
}

/** Restores a base backup to a moment that it covers, or else to the end of the archive. */
async function checkBase(
  world: World,
  cluster: Cluster,
  volume: Volume,
  base: Base,
  toEnd: boolean,
): Promise<void> {
  const { random } = world;
  const covered = volume.moments.filter((moment) => covers(base, moment));
  const args = [urlOfVolume(cluster, volume), '--base', base.id, '--storage-nodes', '1'];
  let states: State[];
  if (!toEnd && covered.length > 0) {
    // Later WAL could rewrite the pages that the base backup lacks.
    const moment = random.chance(0.6) ? covered[0]! : random.pick(covered);
    args.push(...random.pick(targetsOf(moment, covered)));
    states = [moment.state];
  } else {
    // A full disk can leave a gap in the archive, where a restore without a target fails.
    if (cluster.hadFullDisk) args.push('--target-lsn', base.upTo);
    const reached = volume.moments.findLastIndex(({ lsn }) => parseLsn(lsn) <= parseLsn(base.upTo));
    states = statesSince(volume, toEnd ? Math.max(reached, volume.archived - 1) : reached);
  }
  const copy = await world.place();
  await world.aside(() => restore(copy, args, states));
  await world.discard(copy);
  volume.bases.set(base.id, true);
}

/**
 * Verifies all backups, and restores each base backup that has not been restored yet. With `isLast` it also restores
 * the end of each volume's archive, which nothing that happened since may have changed.
 */
export async function checkBackups(world: World, cluster: Cluster, isLast: boolean): Promise<void> {
  await awaitBackups(cluster);
  const stored = await fs.readdir(cluster.backupDirectory);
  for (const volume of cluster.model.volumes.values()) {
    if (volume.bases.size === 0 && !stored.includes(volume.id)) continue;
    const bases = await basesOf(cluster, volume);
    if (bases.length === 0) continue;
    const unchecked = bases.filter(({ id }) => volume.bases.get(id) !== true);
    if (isLast || unchecked.length > 0)
      await cluster.run('backup', 'verify', urlOfVolume(cluster, volume), '--all');
    const newest = bases.at(-1)!;
    for (const base of unchecked)
      if (!isLast || base !== newest) await checkBase(world, cluster, volume, base, false);
    if (isLast) await checkBase(world, cluster, volume, newest, true);
  }
}
