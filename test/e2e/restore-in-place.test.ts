import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { openCatalog } from '../../src/archive/catalog.js';
import { accessByDirectory } from '../../src/cli/gateway-access.js';
import { checkBackups } from '../../src/cluster/backup/check.js';
import { endBackups } from '../../src/cluster/backup/configure.js';
import { createBranch } from '../../src/cluster/branches/create/create.js';
import { deleteBranch } from '../../src/cluster/branches/delete/delete.js';
import { directoryOf, readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { freePort } from '../../src/cluster/ports.js';
import { NodeClients } from '../../src/cluster/connections/node-clients.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { parseMoment } from '../../src/engine/moment.js';
import { Gateway } from '../../src/gateway/gateway.js';
import {
  deleteKept,
  keptStates,
  restoreInPlace,
  type RestoredInPlace,
} from '../../src/cluster/restore/in-place.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const PASSWORD = 'through the gateway';

describe('restore in place', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let computes: Computes;
  const rows = async (): Promise<string[]> => {
    const client = await cluster.client();
    const { rows: found } = await client.query<{ v: string }>('select v from orders order by id');
    await client.end();
    return found.map(({ v }) => v);
  };
  const restore = (to: string, stop = new AbortController().signal): Promise<RestoredInPlace> =>
    restoreInPlace({
      root: cluster.layout.root,
      to: to.startsWith('before-') ? to : { name: 'main', moment: parseMoment(to, new Date()) },
      timeoutMs: PATIENCE_MS,
      stop,
      progress: () => undefined,
    });
  let moment = '';
  let earlier = '';
  let kept = '';

  before(async () => {
    cluster = await TestCluster.start();
    computes = new Computes(cluster);
    await computes.add('r1');
  });
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });
  printOnFailure(() => cluster.logs(30));

  it('brings back rows deleted by mistake, and keeps the settings of backups and history', async () => {
    const env = { AURORA_HOME: cluster.layout.root };
    const directory = path.join(path.dirname(cluster.layout.root), 'backups');
    await fs.mkdir(directory);
    const backups = `file://${directory}`;
    for (const args of [
      ['backup', 'configure', '--to', backups],
      ['storage', 'configure', '--history-window', '20min'],
    ]) {
      await mustRun(args, { env });
    }
    const client = await cluster.client();
    await client.query(`alter role "${cluster.superuser}" password '${PASSWORD}'`);
    await client.query(
      `create table orders (id serial primary key, v text); insert into orders (v) values ('tea')`,
    );
    earlier = (await client.query('select now()::text as time')).rows[0].time as string;
    await client.query(`insert into orders (v) values ('milk')`);
    moment = (await client.query(`select pg_current_wal_flush_lsn() as lsn`)).rows[0].lsn as string;
    await client.query(`delete from orders where v = 'milk'; insert into orders (v) values ('wrong')`);
    await client.end();
    const [port, readPort] = [await freePort(), await freePort()];
    const access = accessByDirectory(cluster.layout.root);
    const limits = { waitMs: PATIENCE_MS, lagMsMax: 10_000, connectionsMax: 10 };
    const gateway = await Gateway.start({
      access,
      host: '127.0.0.1',
      port,
      readPort,
      ...limits,
      say: () => undefined,
    });
    const restored = await restore(moment);
    assert.equal(restored.running, true);
    const through = new pg.Client({ host: '127.0.0.1', port, user: cluster.superuser, password: PASSWORD });
    await through.connect();
    const { rows: seen } = await through.query('select v from orders order by id');
    await through.end();
    await gateway.close(0);
    assert.deepEqual(seen, [{ v: 'tea' }, { v: 'milk' }]);
    assert.equal((await cluster.status()).backup?.url, backups);
    const told = await aurora(['storage', 'configure', '--json'], { env });
    assert.equal((JSON.parse(told.stdout) as { historyWindowMs: number }).historyWindowMs, 1_200_000);
    kept = restored.keptAs;
    assert.deepEqual(await rows(), ['tea', 'milk']);
    const replica = await computes.client('r1');
    assert.equal((await replica.query('select count(*)::int as n from orders')).rows[0].n, 2);
    await replica.end();
    const writer = await cluster.client();
    await writer.query(`insert into orders (v) values ('since')`);
    await writer.end();
    assert.deepEqual(await rows(), ['tea', 'milk', 'since']);
    await eventually(
      'the new volume can be restored',
      async () => (await checkBackups(cluster.layout.root)).backup?.problem === null,
    );
    const mainId = Cluster.use(cluster.layout.root, ({ manifest }) => manifest.cluster.mainId);
    assert.equal((await openCatalog(backups, null)).volume.volumeId, mainId);
    await assert.rejects(openCatalog(backups, null, process.env, { kind: 'lsn', lsn: parseLsn(moment) }), {
      hint: /PostgreSQL \d+, oldest base backup from \d{4}-.*, newest WAL from \d{4}-/,
    });
    // Each further restore would begin with a full base backup.
    if (!THOROUGH) await endBackups(cluster.layout.root);
  });

  it('keeps earlier moments within reach', async () => {
    const { root } = cluster.layout;
    const query = ['psql', 'postgres', '--as-of', earlier, '-Atc', 'select v from orders'];
    const { stdout, stderr } = await aurora(query, { env: { AURORA_HOME: root } });
    assert.equal(stdout, 'tea\n', stderr);
    assert.ok(stderr.includes(`taken from branch "${kept}"`), stderr);
    const wishes = { root, name: 'earlier', expiresAt: null, progress: () => undefined };
    const { branch } = await createBranch({
      ...wishes,
      from: { name: 'main', moment: parseMoment(earlier, new Date()) },
    });
    assert.equal(branch.parentId, readRegistry(root).get(kept).volumeId);
    await deleteBranch(wishes);
  });

  it('has a server that summarizes its WAL, as has its replica', async () => {
    await mustRun(['config', 'set', 'summarize_wal=on'], {
      env: { AURORA_HOME: cluster.layout.root },
    });
    const [row] = await cluster.sql('select pg_current_wal_flush_lsn()::text as at');
    await cluster.sql('checkpoint');
    const summaries = `select from pg_available_wal_summaries() where end_lsn >= '${String(row!['at'])}'`;
    for (const client of [await cluster.client(), await computes.client('r1')]) {
      await eventually('the log is summarized', async () => (await client.query(summaries)).rowCount! > 0);
      await client.query(
        'select from pg_available_wal_summaries(), pg_wal_summary_contents(tli, start_lsn, end_lsn)',
      );
      await client.end();
    }
    await cluster.sql('alter system reset summarize_wal');
  });

  it('is undone by another one, and that too, by the command', async () => {
    const { root } = cluster.layout;
    assert.deepEqual(
      keptStates(root).map(({ name }) => name),
      [kept],
    );
    const undone = await restore(kept);
    assert.deepEqual(await rows(), ['tea', 'wrong']);
    const env = { AURORA_HOME: root };
    const refused = await aurora(['restore', '--to', 'yesterday-ish'], { env });
    assert.deepEqual([refused.status, /neither a time nor an LSN/.test(refused.stderr)], [1, true]);
    const done = await aurora(['restore', '--to', undone.keptAs, '--json'], { env });
    kept = (JSON.parse(done.stdout) as RestoredInPlace).keptAs;
    assert.deepEqual(await rows(), ['tea', 'milk', 'since']);
    const listed = await aurora(['restore'], { env });
    assert.match(listed.stdout, new RegExp(`^${kept}  the state of the cluster until`));
    const branches = await aurora(['branch', 'list'], { env });
    assert.match(branches.stdout, new RegExp(`^${kept} +- +- +stopped `, 'm'));
  });

  it('leaves the cluster as it is when it is interrupted, or cannot be done', async () => {
    const branches = path.join(cluster.layout.root, 'branches');
    const directories = (await fs.readdir(branches)).sort();
    await assert.rejects(restore(moment, AbortSignal.abort(new Error('enough'))), /enough/);
    await assert.rejects(restore('before-nothing'), { code: 'RESTORE_UNKNOWN' });
    await assert.rejects(restore('F/0'), (err: { code: string }) => err.code.startsWith('MOMENT_'));
    assert.deepEqual((await fs.readdir(branches)).sort(), directories);
    assert.deepEqual(await rows(), ['tea', 'milk', 'since']);
  });

  it('keeps the previous state as a branch, which follows changes of the storage nodes', async () => {
    await cluster.stop();
    await cluster.start();
    const env = { AURORA_HOME: cluster.layout.root };
    await mustRun(['storage', 'replace', '2', '--delete-data'], { env });
    for (const id of ['1', '3', '4']) {
      const { configuration } = await cluster.withNode(id, async (node) => (await node.status()).membership);
      assert.deepEqual(
        configuration?.members.map((member) => member.id),
        ['1', '3', '4'],
      );
    }
    assert.deepEqual(await rows(), ['tea', 'milk', 'since']);
    const query = ['psql', 'postgres', '--branch', kept, '-Atc', 'select v from orders order by id'];
    const { status, stdout, stderr } = await aurora(query, { env });
    assert.deepEqual([status, stdout], [0, 'tea\nwrong\n'], stderr);
  });

  it('lets a kept state be given up while main shares its pages, and these stay', async () => {
    const { root } = cluster.layout;
    const directory = directoryOf(root, readRegistry(root).get(kept));
    await deleteKept(root, kept);
    assert.deepEqual(keptStates(root), []);
    await assert.rejects(restore(kept), { code: 'RESTORE_UNKNOWN' });
    const nodes = new NodeClients(directory);
    await eventually('a node has applied the drops', async () => {
      const [left] = await nodes.ask(async (node) =>
        node.manifest({ lsn: (await node.status()).appliedLsn }),
      );
      return left!.value?.databases.length === 0;
    }).finally(() => nodes.close());
    await cluster.stop();
    await cluster.eraseCompute();
    await cluster.start();
    assert.deepEqual(await rows(), ['tea', 'milk', 'since']);
  });

  // The next case needs this one. In CI: the cases above restore and undo, and e2e/branch-operations removes
  // a parent with its last child.
  thorough('restores and undoes that after a state was given up', async () => {
    const again = await restore(moment);
    assert.deepEqual(await rows(), ['tea', 'milk']);
    kept = (await restore(again.keptAs)).keptAs;
    assert.deepEqual(await rows(), ['tea', 'milk', 'since']);
  });

  thorough('removes a given-up state with the last branch that shares its pages', async () => {
    const { root } = cluster.layout;
    const { volumeId } = readRegistry(root).get(kept);
    const isThere = (): boolean => readRegistry(root).stored.some((one) => one.volumeId === volumeId);
    const from = { name: kept, moment: null };
    await createBranch({ root, name: 'look', from, expiresAt: null, progress: () => undefined });
    await deleteKept(root, kept);
    assert.ok(isThere());
    const query = ['psql', 'postgres', '--branch', 'look', '-Atc', 'select v from orders order by id'];
    const { stdout, stderr } = await aurora(query, { env: { AURORA_HOME: root } });
    assert.equal(stdout, 'tea\nmilk\n', stderr);
    await deleteBranch({ root, name: 'look', progress: () => undefined });
    assert.equal(isThere(), false);
  });

  it('refuses a moment that is too old as such, also when a node is away', async () => {
    await mustRun(['storage', 'stop', '4'], { env: { AURORA_HOME: cluster.layout.root } });
    await assert.rejects(restore('5 hours ago'), { code: 'MOMENT_TOO_OLD' });
  });
});
