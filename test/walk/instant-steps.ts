/** Steps that read backups without copying them first: instant restores, and moments before the history window. */
import assert from 'node:assert/strict';
import { existsSync, promises as fs, readdirSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readersIn } from '../../src/cluster/records/backup-readers.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { PAGE_SOURCE_FILE } from '../../src/storage/fetch/source-file.js';
import { eventually } from '../helpers/cluster.js';
import { awaitBackups, awaitFill, restorableMoments, restoringOf, targetsOf } from './backups.js';
import { RECOVERY_MS, type Cluster } from './cluster.js';
import { restoreTable, takeBackup } from './everyday-steps.js';
import { during, OF_DAEMONS } from './mishaps.js';
import { Model, type Moment } from './model.js';
import { isDisconnection } from './session.js';
import { assertOneOf, assertState, type State } from './state.js';
import { isAlone, onCluster, type Step } from './step.js';
import { someWrites } from './workload.js';
import { MARK, type World } from './world.js';
import { write, writeTo } from './writes.js';

const ACTIONS = 5;
/** A read of a page that cannot be fetched must say so. */
const NAMES_BACKUPS = /backups/;

/** A cluster that was restored instantly. It reads the backups through a link, so they can go away for it alone. */
class InstantCopy {
  /** The states that it may have. There are two after a commit without an answer. */
  private states: State[];
  /** A node that gets its last page while the backups are away leaves its pin to expire. */
  private mayLeavePins = false;

  constructor(
    private readonly world: World,
    private readonly copy: Cluster,
    state: State,
  ) {
    this.states = [state];
  }

  get link(): string {
    return `${this.copy.root}-source`;
  }

  /** Asking `aurora status` would take longer than many a fill. */
  private get isFilling(): boolean {
    const nodes = path.join(this.copy.root, 'storage');
    return readdirSync(nodes).some((id) => existsSync(path.join(nodes, id, PAGE_SOURCE_FILE)));
  }

  async start(): Promise<void> {
    const { world, copy } = this;
    // A fill that has failed pauses, so more of what follows happens before it ends.
    if (world.random.chance(0.8))
      await this.whileAway(async () => {
        await copy.run('storage', 'start');
        await eventually('the fill waits', async () => (await restoringOf(copy))?.problem, RECOVERY_MS);
        await sleep(world.random.between(4000, 10_000));
      });
    await copy.run('start', '-t', String(RECOVERY_MS / 1000));
  }

  async act(): Promise<void> {
    const { world, copy } = this;
    const work = world.random.chance(0.5) ? () => this.compare() : () => this.write();
    const [trouble, mishap] = [
      world.random.pick(['none', 'away', 'away', 'mishap', 'mishap']),
      world.random.pick(OF_DAEMONS),
    ];
    world.note(`${copy.name} ${this.isFilling ? 'is being filled' : 'is full'}`);
    this.mayLeavePins ||= trouble === 'away' && this.isFilling;
    if (trouble === 'none') return work();
    if (trouble === 'away')
      await this.whileAway(() => unless(work(), (err) => NAMES_BACKUPS.test(err.message), world));
    else {
      world.disturb(`${copy.name}: during its instant restore, ${mishap}`);
      const isExcused = (err: Error): boolean =>
        isDisconnection(err) || (mishap === 'a disk is full' && NAMES_BACKUPS.test(err.message));
      await during(mishap, { cluster: copy, random: world.random, usualMs: 1500 }, () =>
        unless(work(), isExcused, world),
      );
      await copy.startDaemons();
      await eventually(`${copy.name} answers`, () => this.answers(), RECOVERY_MS);
    }
    // Reading everything would leave nothing to fetch for the next action.
    if (this.states.length > 1) await this.compare();
  }

  /** Once it is full, it must do without the backups, and have left nothing there. */
  async finish(): Promise<void> {
    const { copy } = this;
    await this.compare();
    await awaitFill(copy);
    const { volume } = await copy.healthy();
    const stored = await fs.readdir(`${this.link}/`, { recursive: true });
    assert.deepEqual(
      stored.filter((name) => name.includes(volume.id) && !this.mayLeavePins),
      [],
      'pins are left',
    );
    await fs.rm(this.link);
    await copy.run('restart', '-m', 'immediate', '-t', '120');
    await this.compare();
  }

  private async compare(): Promise<void> {
    const { copy, world } = this;
    world.note(`${copy.name} is read`);
    this.states = [await assertOneOf(`${copy.name}, restored instantly`, copy.session, this.states)];
  }

  private write(): Promise<void> {
    const { world, copy } = this;
    world.note(`${copy.name} is written`);
    const target = {
      state: (): State => this.states[0]!,
      sending: (state: State): void => void this.states.push(state),
      record: (state: State): void => void (this.states = [state]),
    };
    return writeTo(world, copy.port, target, someWrites(world.random));
  }

  private async answers(): Promise<boolean> {
    return this.copy.session(['select 1']).then(
      () => true,
      (err: unknown) => (isDisconnection(err) ? false : Promise.reject(err as Error)),
    );
  }

  private async whileAway(work: () => Promise<void>): Promise<void> {
    this.world.disturb(`the backups of ${this.copy.name} are away`);
    await fs.rename(this.link, `${this.link}.away`);
    await work().finally(() => fs.rename(`${this.link}.away`, this.link));
    this.world.note(`the backups of ${this.copy.name} are back`);
  }
}

/** Wrong data is never excused. */
async function unless(work: Promise<void>, isExcused: (err: Error) => boolean, world: World): Promise<void> {
  await work.catch((err: Error) => {
    if (err instanceof assert.AssertionError || !isExcused(err)) throw err;
    world.note(`it fails: ${err.message}`);
  });
}

async function restoreInstantly(world: World, cluster: Cluster): Promise<void> {
  const { random, setting } = world;
  // Otherwise most rows would come from the WAL.
  if (random.chance(0.7)) await takeBackup(world, cluster);
  if (cluster === world.primary) await world.checkPrimary();
  else await world.checkStandby();
  await awaitBackups(cluster);
  const { volume, state: latest } = cluster.model.main;
  const moments = await restorableMoments(cluster, volume);
  const moment = moments.length > 0 && random.chance(0.5) ? random.pick(moments) : null;
  const target = moment ? random.pick(targetsOf(moment, moments)) : [];
  const copy = await world.place();
  const { state } = moment ?? { state: latest };
  copy.model = new Model('', state);
  const instant = new InstantCopy(world, copy, state);
  await fs.symlink(cluster.backupDirectory, instant.link);
  const place = ['-D', copy.root, '-p', String(copy.port), ...setting.shape];
  await copy.run('restore', `file://${instant.link}/${volume.id}`, '--instant', ...target, ...place);
  assert.ok(await restoringOf(copy), 'status does not show that it depends on the backups');
  await world.aside(async () => {
    await instant.start();
    for (let i = 0; i < ACTIONS; i++) await instant.act();
    await instant.finish();
  });
  await world.discard(copy);
}

/** Makes the nodes forget main's moments so far. Empty WAL segments exceed the smallest history at little cost. */
async function forgetHistory(cluster: Cluster): Promise<void> {
  const { historyBytes } = await cluster.json<{ historyBytes: number }>('storage', 'configure');
  const [end] = await cluster.session([MARK]);
  await cluster.run('storage', 'configure', '--history-bytes', '64MB');
  cluster.model.forgetHistory();
  for (let i = 0; i < 6; i++) await cluster.session([MARK, 'select pg_switch_wal()']);
  const isGone = async (): Promise<boolean> => {
    await cluster.session([MARK]);
    const { storage } = await cluster.json<ClusterReport>('status');
    return storage.every(({ horizon }) => horizon !== null && parseLsn(horizon) > parseLsn(end!));
  };
  await eventually('the history is gone', isGone, RECOVERY_MS);
  await cluster.run('storage', 'configure', '--history-bytes', `${historyBytes / 2 ** 20}MB`);
}

/** Any moment of main that the backups have must be readable, whatever has become of its history. */
async function readBeforeWindow(world: World, cluster: Cluster): Promise<void> {
  const { random } = world;
  const { main, past } = cluster.model;
  const earlier = [...past];
  // A time can be restored only if a later commit is archived.
  await write(world);
  await world.checkPrimary();
  await forgetHistory(cluster);
  await awaitBackups(cluster);
  const moments: Moment[] = [];
  for (const volume of new Set([main.volume, random.pick(earlier).volume])) {
    const restorable = (await restorableMoments(cluster, volume)).filter((one) => earlier.includes(one));
    if (restorable.length > 0) moments.push(random.pick(restorable));
  }
  const run = path.join(cluster.root, 'run');
  const readers = readersIn(run);
  const textOf = ({ volume, lsn, time }: Moment): string =>
    volume === main.volume && random.chance(0.5) ? lsn : time;
  for (const moment of moments)
    await world.aside(async () => {
      const text = textOf(moment);
      await assertState(
        `${cluster.name} as of ${text}, from its backups`,
        cluster.psql('--as-of', text),
        moment.state,
      );
      const isTidy = (): boolean => readersIn(run).every((name) => readers.includes(name));
      await eventually('the backup reader has ended', isTidy, RECOVERY_MS);
    });
  if (moments.length === 0) return world.note('the backups have no earlier moment');
  const moment = random.pick(moments);
  await restoreTable(world, cluster, { moment, text: textOf(moment), excuses: () => false });
}

export const INSTANT_STEPS = {
  'restore --instant': onCluster((cluster) => cluster.backups !== null, restoreInstantly),
  'before the window': onCluster(
    (cluster, world) => isAlone(cluster, world) && cluster.backups !== null && cluster.model.past.length > 0,
    readBeforeWindow,
  ),
} satisfies Record<string, Step>;
