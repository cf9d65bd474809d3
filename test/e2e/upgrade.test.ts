/** A cluster of the oldest major version fails over, is upgraded, and returns. */
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { MembersRig } from '../helpers/members-rig.js';
import { databaseSteps, dataSteps } from '../helpers/sql-data.js';
import { schemaSteps } from '../helpers/sql-schema.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { assertWhole, dumpOf, loadSteps, majorOn, NEW, OLD, UPGRADE, valueOn } from '../helpers/upgrade.js';
import { printOnFailure } from '../helpers/fixture.js';

const STATISTICS = `select count(*) || ' ' || md5(string_agg(concat_ws(' ', attname, n_distinct, histogram_bounds), ''
  order by tablename, attname)) from pg_stats where schemaname = 'public'`;

describe(`e2e: a cluster of PostgreSQL ${OLD}`, function () {
  this.timeout(PATIENCE_MS * 20);
  let cluster: TestCluster;
  let rig: MembersRig;
  let computes: Computes;
  let dump: string[];
  let backups: string;

  const branches = async (): Promise<{ name: string; port: number; postgresMajor: number }[]> =>
    JSON.parse(await rig.aurora('branch', 'list', '--json')).branches;

  before(async () => {
    const initdbArgs = ['-c', 'max_prepared_transactions=2'];
    cluster = await TestCluster.start({ postgresMajor: OLD, storageNodes: THOROUGH ? 3 : 1, initdbArgs });
    computes = new Computes(cluster);
    rig = await MembersRig.of(cluster);
    await loadSteps(cluster, THOROUGH ? [...schemaSteps, ...dataSteps, ...databaseSteps] : schemaSteps);
    backups = path.join(cluster.root, 'backups');
    mkdirSync(backups);
    if (THOROUGH) await rig.aurora('backup', 'configure', '--to', `file://${backups}`);
  });
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });
  printOnFailure(() => cluster.logs(20));

  it('fails over, with every commit', async () => {
    assert.equal(await majorOn(cluster), OLD);
    await computes.add('second', { failover: true });
    await rig.underLoad(async () => caughtUp(await cluster.client(), await computes.client('second')));
    await computes.kill('primary');
    await computes.is('second', 'primary');
    await computes.start('primary');
    await rig.aurora('promote', 'primary');
    await rig.audit();
  });

  it('names every obstacle to an upgrade, and keeps running', async () => {
    const session = await cluster.client();
    await session.query(`select pg_create_physical_replication_slot('far')`);
    await session.query(`alter system set log_connections = 'f'`);
    await session.query(`update pg_extension set extname = 'absent' where extname = 'amcheck'`);
    await session.query(`begin; prepare transaction 'open'`);
    const { status, stderr } = await aurora(UPGRADE, { env: { AURORA_HOME: cluster.layout.root } });
    assert.notEqual(status, 0);
    for (const obstacle of [/"far"/, /log_connections/, /extension "absent"/, /"open" is prepared/])
      assert.match(stderr, obstacle);
    assert.deepEqual(await branches(), []);
    await session.query(`rollback prepared 'open'`);
    await session.query(`update pg_extension set extname = 'amcheck' where extname = 'absent'`);
    await session.query('alter system reset log_connections');
    await session.query(`select pg_drop_replication_slot('far')`);
    await session.end();
  });

  thorough('is checked, and rehearses on a branch, while its clients continue', async () => {
    const before = await dumpOf(cluster);
    await rig.aurora('branch', 'create', 'trial', '--pg-version', String(NEW));
    const [trial] = await branches();
    assert.equal(trial!.postgresMajor, NEW);
    const { socketDir } = JSON.parse(await rig.aurora('status', '--branch', 'trial', '--json'));
    const server = { socketDir, port: trial!.port };
    assert.equal(await majorOn(server), NEW);
    await assertWhole(server, before);
    await rig.refuses(/earlier version/, 'branch', 'create', 'back', '--parent=trial', `--pg-version=${OLD}`);
    await rig.aurora('branch', 'reset', 'trial');
    assert.match(
      await rig.aurora('psql', '--branch=trial', '-dpostgres', '-Atcshow server_version'),
      new RegExp(`^${OLD}`),
    );
    await rig.aurora('branch', 'delete', 'trial');
    await rig.underLoad(async () => assert.match(await rig.aurora(...UPGRADE, '--check'), /can be upgraded/));
    assert.deepEqual([await majorOn(cluster), await branches()], [OLD, []]);
  });

  it('is upgraded with its data, statistics, settings and replica', async () => {
    await cluster.sql('create table sample as select g, g % 7 as r from generate_series(1, 999) g; analyze');
    await cluster.sql(`alter system set work_mem = '7MB'`);
    const statistics = await valueOn(cluster, STATISTICS);
    dump = await dumpOf(cluster);
    assert.match(await rig.aurora(...UPGRADE), new RegExp(`Main runs PostgreSQL ${NEW}`));
    assert.equal(await majorOn(cluster), NEW);
    assert.equal(await valueOn(cluster, STATISTICS), statistics);
    assert.equal(await valueOn(cluster, 'show work_mem'), '7MB');
    await assertWhole(cluster, dump);
    await cluster.sql('create table later as select 1 as n');
    await caughtUp(await cluster.client(), await computes.client('second'));
    assert.equal(
      await valueOn({ socketDir: cluster.socketDir, port: computes.port('second') }, 'table later'),
      '1',
    );
    await rig.audit();
    assert.match(await rig.aurora(...UPGRADE), /already/);
  });

  thorough('is then whole on a rebuilt node alone, and in a backup', async () => {
    const now = await dumpOf(cluster);
    await rig.aurora('storage', 'replace', '1', '--delete-data');
    for (const id of ['2', '3']) await rig.aurora('storage', 'remove', id, '--delete-data');
    await cluster.stop();
    await cluster.eraseCompute();
    await cluster.start();
    await assertWhole(cluster, now);

    const { id } = await eventually('there is a base backup', async () => {
      const { backup, volume } = await cluster.status();
      return backup?.base && backup.problem === null && volume;
    });
    await using restored = await TestCluster.place();
    const place = ['-D', restored.layout.root, '-p', String((restored.port = await freePort()))];
    await rig.aurora('restore', `file://${backups}/${id}`, '--storage-nodes=1', ...place);
    restored.poll();
    await restored.start();
    assert.equal(await majorOn(restored), NEW);
    await assertWhole(restored, now);
  });

  it('returns to the state before, and says where the later writes are', async () => {
    const said = await rig.aurora('upgrade', '--undo');
    const [, kept] = /committed between .*\n.*--branch (\S+)/.exec(said) ?? assert.fail(said);
    assert.equal(await majorOn(cluster), OLD);
    assert.deepEqual(await dumpOf(cluster), dump);
    await computes.is('second', 'replica');
    assert.equal(await rig.aurora('psql', '--branch', kept!, '-d', 'postgres', '-Atc', 'table later'), '1\n');
    await rig.refuses(/no state of an earlier version/, 'upgrade', '--undo');
  });
});
