/**
 * A primary loses WAL on which pages in its files and buffers depend, although their LSNs do not show it. Each start is
 * warm, and in the checked mode. The answers are checked apart from that, also after a failover and a failback.
 */
import { strict as assert } from 'node:assert';
import path from 'node:path';
import type pg from 'pg';
import { promote } from '../../src/cluster/computes/promote.js';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';

const SETTINGS = { wal_level: 'logical', max_prepared_transactions: '2', autovacuum: 'off' };
const ROWS = 2000;
/** More than a backend's cache of subtransactions, beyond which pg_xact is asked whether one still runs. */
const SUBTRANSACTIONS = 100;
/** Each index, and a condition for which it returns all rows. */
const INDEXES = {
  'btree (b)': 'b >= 0',
  'hash (h)': 'h = any(array(select generate_series(0, 49)))',
  'gin (tags)': "tags @> '{-1}'",
  'gist (g)': "g <@ box '(0,0),(100,100)'",
  'spgist (s)': "s <@ box '(0,0),(100,100)'",
  'brin (r)': 'r >= 0',
};
const addPlaces = (
  count: number,
): string => `insert into place select n, n % 50, array[-1, n], point(n % 97, n % 89),
  point(random() * 97, random() * 89), n from generate_series(1, ${count}) n`;
/** Seven of these fill an SP-GiST page. So the index grows with less WAL than a bulk load may write without a quorum. */
const addLabels = (count: number): string =>
  `insert into label select point(n, n), repeat('x', 1000) from generate_series(1, ${count}) n`;
const OPEN_WORK = `begin; ${addPlaces(5)}; ${addLabels(2)}`;
const insertsIn = (
  how: 'peek' | 'get',
  upTo = 'null',
): string => `select count(*)::int from pg_logical_slot_${how}_binary_changes('feed', ${upTo}, null,
  'proto_version', '1', 'publication_names', 'feed') where chr(get_byte(data, 0)) = 'I'`;

describe('a primary that loses WAL', function () {
  this.timeout(PATIENCE_MS * 2);
  const environment = { ...process.env };
  const frozen: number[] = [];
  let cluster: TestCluster;
  let computes: Computes;
  let client: pg.Client;
  let differences: string;

  before(async () => {
    cluster = await TestCluster.create({ storageNodes: 1, settings: SETTINGS });
    differences = path.join(cluster.root, 'differences');
    Object.assign(process.env, {
      AURORA_POOL_CHECK: differences,
      AURORA_POOL_SIZE: '0',
    });
    await cluster.start();
    computes = new Computes(cluster);
    client = await computes.client('primary');
    await run(
      'create extension pg_buffercache; create extension pg_prewarm; create extension pg_visibility; create extension pgstattuple',
      'create table place (b int, h int, tags int[], g point, s point, r int)',
      ...Object.keys(INDEXES).map((index) => `create index on place using ${index}`),
      addPlaces(ROWS),
      'create table label (at point, note text); create index label_at on label using spgist (at) include (note)',
    );
  });
  after(async () => {
    for (const name of ['AURORA_POOL_CHECK', 'AURORA_POOL_SIZE']) delete process.env[name];
    Object.assign(process.env, environment);
    await killFrozen();
    await computes?.close();
    await cluster?.destroy();
  });

  async function run(...statements: string[]): Promise<void> {
    for (const sql of statements) await client.query(sql);
  }
  const value = async (sql: string): Promise<unknown> =>
    (await client.query({ text: sql, rowMode: 'array' })).rows[0]![0];

  /** The new table's pages have room, so that no pruning hides old rows later. */
  const prepareTables = (name: string): Promise<void> =>
    run(
      `create table ${name} with (fillfactor = 50, vacuum_truncate = off) as select generate_series(1, ${ROWS}) id; alter table ${name} reset (fillfactor)`,
      `truncate label; ${addLabels(6)}`,
    );

  /** Afterwards no statement needs storage or the daemon for a page. */
  const fetchAll = (): Promise<void> =>
    run(
      `select pg_prewarm(oid, 'buffer', fork) from pg_class, unnest('{main,vm,fsm}'::text[]) fork where pg_relation_size(oid, fork) > 0`,
      'checkpoint',
    );

  /** Writes every second page of a relation to its file. The others stay in the buffers, for the last process. */
  const writeHalf = (relation: string): Promise<void> =>
    run(`select pg_buffercache_evict(bufferid) from pg_buffercache
      where relfilenode = pg_relation_filenode('${relation}') and relforknumber = 0 and relblocknumber % 2 = 0`);

  function freeze(pid: number): void {
    process.kill(pid, 'SIGSTOP');
    frozen.push(pid);
  }

  async function killFrozen(): Promise<void> {
    const pids = frozen.splice(0);
    for (const pid of pids) process.kill(pid, 'SIGKILL');
    for (const pid of pids) assert.ok(await gone(pid, PATIENCE_MS));
  }

  /** What is frozen dies with the compute, or it would still pass the WAL on. */
  async function crash(): Promise<void> {
    const postmaster = cluster.postgresPid()!;
    await killFrozen();
    assert.ok(await gone(postmaster, PATIENCE_MS));
    await cluster.start();
    await connectWarm('primary');
  }

  async function connectWarm(name: string): Promise<void> {
    assert.equal((await computes.is(name, 'primary')).cache!.coldReason, null);
    await eventually('all files are adopted', async () => !(await computes.report(name)).cache!.isAdopting);
    client = await computes.client(name);
  }

  async function checkNotVacuumed(table: string): Promise<void> {
    const count = (flag: string): Promise<unknown> =>
      value(`select count(*)::int from pg_visibility('${table}') where ${flag}`);
    assert.equal(await count('all_visible'), 0, 'the WAL was lost');
    assert.equal(await count('pd_all_visible'), 0);
  }

  /** The scans also mark the entries of the deleted rows as dead. */
  async function checkIndexes(): Promise<void> {
    await run(addPlaces(500), addLabels(30), 'delete from place where b % 10 = 0');
    const count = await value('select count(*) from place');
    await run('set enable_seqscan = off');
    for (const [index, condition] of Object.entries(INDEXES)) {
      await run(`set enable_bitmapscan = ${!/^(btree|gist)/.test(index)}`);
      assert.equal(await value(`select count(*) from place where ${condition}`), count, index);
    }
    await run('set enable_bitmapscan = off; select from place where h = 10; reset all');
  }

  describe('that it has not flushed', () => {
    before(async () => {
      await prepareTables('unflushed');
      await fetchAll();
      freeze((await value("select pid from pg_stat_activity where backend_type = 'walwriter'")) as number);
      freeze(cluster.computePid()!);
      await run('vacuum unflushed', OPEN_WORK);
      await writeHalf('unflushed');
      await crash();
    });

    it('has no page that a lost VACUUM has marked as all-visible', () => checkNotVacuumed('unflushed'));
    it('has indexes of all kinds that take and find rows', checkIndexes);
  });

  describe('while storage is frozen', () => {
    before(async () => {
      await prepareTables('unstored');
      await run(
        'create table event (id int primary key); create publication feed for table event; create table pending (id int)',
        "select pg_create_logical_replication_slot('feed', 'pgoutput')",
        'insert into event values (1), (2), (3)',
        'alter publication feed drop table event',
      );
      // The consumer stops here, some pages before any WAL for which its decoding could wait.
      const upTo = `'${String(await value('select pg_log_standby_snapshot()'))}'`;
      await run(
        "select pg_logical_emit_message(false, 'padding', repeat('x', 20000))",
        // A multixact whose update is rolled back.
        'begin; select from place where b = 1 for share; savepoint s; update place set r = 2 where b = 1; rollback',
        'analyze place',
        `begin; ${'savepoint s; insert into pending values (1); release s;'.repeat(SUBTRANSACTIONS)} prepare transaction 'p'`,
        // Until a later transaction has ended, they count as running whatever pg_xact says.
        'select pg_current_xact_id()',
      );
      await fetchAll();
      const slot = "select catalog_xmin::text from pg_replication_slots where slot_name = 'feed'";
      const horizon = await value(slot);
      const [consumer, finisher] = [await computes.client('primary'), await computes.client('primary')];
      await consumer.query(insertsIn('peek'));
      freeze(cluster.storagePid('1')!);
      // Neither gets an answer.
      const waiting = [assert.rejects(consumer.query(insertsIn('get', upTo)))];
      await eventually('the slot has moved', async () => (await value(slot)) !== horizon);
      waiting.push(assert.rejects(finisher.query("rollback prepared 'p'")));
      await eventually('the rollback waits', () =>
        value(
          "select count(*) > 0 from pg_stat_activity where wait_event = 'SyncRep' and query like 'rollback%'",
        ),
      );
      // pgstattuple sets hints without a snapshot, and the UPDATE looks for the table's publications.
      await run(
        "select pgstattuple('pending')",
        'vacuum unstored',
        OPEN_WORK,
        'update event set id = id where id = 0',
      );
      for (const relation of ['pending', 'unstored', 'label_at']) await writeHalf(relation);
      freeze(cluster.computePid()!);
      await crash();
      await Promise.all(waiting);
    });

    it('has no page that a lost VACUUM has marked as all-visible', () => checkNotVacuumed('unstored'));
    it('gives a slot the changes that nobody has received', async () => {
      assert.equal(await value(insertsIn('peek')), 3);
    });
    it('commits all rows of a prepared transaction whose rollback was lost', async () => {
      await run("commit prepared 'p'");
      assert.equal(await value('select count(*)::int from pending'), SUBTRANSACTIONS);
    });
    it('has indexes of all kinds that take and find rows', checkIndexes);
  });

  describe('and then fails over and back', () => {
    async function failOver(name: string, former: string): Promise<void> {
      await caughtUp(client, await computes.client(name));
      await promote({ root: cluster.layout.root, name, force: true, timeoutMs: PATIENCE_MS });
      await connectWarm(name);
      await computes.is(former, 'replica');
    }

    it('shows no row that the other primary has deleted', async () => {
      await computes.add('r1', { settings: SETTINGS });
      await failOver('r1', 'primary');
      await run('delete from unflushed where id % 100 = 0; delete from unstored where id % 100 = 0');
      await failOver('primary', 'r1');
      for (const table of ['unflushed', 'unstored'])
        assert.equal(await value(`select count(*)::int from ${table}`), ROWS * 0.99, table);
      await checkIndexes();
    });

    it('has adopted only blocks that the checked mode accepts', () => {
      assert.ok(comparedBy(differences).adoptedBlocks > 1000);
    });
  });
});
