/**
 * Changes of a spread cluster's members meet other events: a failover, a command that is undone halfway, a new branch,
 * a node in a directory of its own, a forced removal, and a copy of the whole directory.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import { namedGroups } from '../../src/engine/placement/placement.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { MembersRig } from '../helpers/members-rig.js';
import { settled } from '../helpers/spread.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const SUM = `select count(*) || ' ' || md5(string_agg(filler, '' order by id)) from ballast`;

describe('e2e: a spread cluster whose members change', function () {
  this.timeout(900_000);
  useColdStarts();
  let cluster: TestCluster;
  let computes: Computes;
  let rig: MembersRig;
  let sum: string;
  let lone: string;

  const sumIn = (...where: string[]): Promise<string> =>
    rig.aurora('psql', ...where, '-Atc', SUM, 'postgres');

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 4, copies: 3 });
    computes = new Computes(cluster);
    lone = path.join(cluster.root, 'lone');
    rig = await MembersRig.of(cluster);
    await cluster.sql(
      'create table ballast as select g as id, repeat(md5(g::text), 20) as filler from generate_series(1, 20000) g',
    );
    sum = await sumIn();
    await rig.aurora('branch', 'create', 'dev', '--no-compute');
  });
  after(async () => {
    if (lone) await aurora(['storage', 'stop', '-D', lone]);
    await computes?.close();
    await rig?.destroy();
  });
  printOnFailure(() => cluster?.logs(12));

  it('undoes a vote that has passed halfway', async () => {
    await rig.underLoad(async () => {
      await rig.killedAt(/branch "dev" follows/, 'storage', 'vote', '4', '--from', '1');
      await rig.refuses(
        /undo it with "aurora storage vote 1 --from 4"/,
        'storage',
        'vote',
        '4',
        '--from',
        '2',
      );
      await rig.aurora('storage', 'vote', '1', '--from', '4');
    });
    assert.deepEqual(await rig.members(), ['1 2 3 (4)']);
  });

  it('passes a vote while the primary dies and a replica takes over', async () => {
    await computes.add('r1', { failover: true });
    const pids = await computes.pids('primary');
    await mustRun(['storage', 'vote', '4', '--from', '1'], {
      env: { AURORA_HOME: cluster.layout.root },
      onOutput: (text) =>
        /gets its vote/.test(text) && pids.splice(0).map((pid) => process.kill(pid, 'SIGKILL')),
    });
    assert.deepEqual([pids, await rig.members()], [[], ['(1) 2 3 4']]);
    await computes.is('r1', 'primary');
    await computes.start('primary');
    await rig.aurora('promote', 'primary');
    await rig.aurora('replica', 'remove', 'r1');
    await rig.audit();
  });

  it('gives a share to a node in a directory of its own, and makes a branch while that is copied', async () => {
    const { volume, storage } = await cluster.status();
    const address = `127.0.0.1:${await freePort()}`;
    const members = storage.map(({ host, port }) => `${host}:${port}`).join(',');
    const identity = ['--secret-file', cluster.layout.secret, '--volume', volume.id, '--node', 'far'];
    await rig.aurora('storage', 'start', '-D', lone, '--join', members, '--listen', address, ...identity);
    await rig.aurora('storage', 'add', 'far', '--address', address);
    await rig.aurora('branch', 'create', 'meanwhile', '--no-compute');
    const groupsOfFar = async (): Promise<number | null | undefined> =>
      (await cluster.status()).storage.find(({ id }) => id === 'far')?.groups?.held;
    await eventually('the node holds groups', groupsOfFar, 3 * PATIENCE_MS);
    await rig.aurora('inspect', 'placement', '--wait');
    // Now some groups are only there.
    for (const id of ['1', '3']) await cluster.killStorage(id);
    assert.equal(await sumIn('--branch', 'meanwhile'), sum);
    await rig.aurora('stop', '--branch', 'meanwhile');
    for (const id of ['1', '3']) await cluster.startStorage(id);
    await rig.aurora('storage', 'remove', 'far');
    assert.deepEqual(await rig.members(), ['(1) 2 3 4']);
  });

  it('removes a dead voter by force, and copies its pages afterwards', async () => {
    await rig.underLoad(async () => {
      await cluster.killStorage('2');
      await rig.aurora('storage', 'remove', '2', '--force');
      await settled(cluster, (placement) => namedGroups(placement, '2').length === 0);
    });
    assert.deepEqual(await rig.members(), ['1 3 4']);
    await cluster.killStorage('3');
    for (const where of [[], ['--branch', 'dev']]) assert.equal(await sumIn(...where), sum);
    await cluster.startStorage('3');
    await rig.audit();
  });

  it('runs from a copy of its directory, and gets a further node there', async () => {
    await rig.aurora('stop');
    const copy = path.join(cluster.root, 'copy');
    await promisify(execFile)('cp', ['-a', cluster.layout.root, copy]);
    try {
      await rig.aurora('start', '-D', copy);
      await rig.aurora('storage', 'add', '-D', copy);
      await rig.aurora('inspect', 'placement', '--wait', '-D', copy);
      await rig.aurora('storage', 'remove', '3', '-D', copy);
      const { stdout } = await aurora(['psql', '-Atc', SUM, 'postgres'], { env: { AURORA_HOME: copy } });
      assert.equal(stdout, sum);
    } finally {
      await aurora(['stop', '-D', copy, '-m', 'immediate']);
    }
    await cluster.start();
    assert.deepEqual(await rig.members(), ['1 3 4']);
    assert.equal(await sumIn(), sum);
  });
});
