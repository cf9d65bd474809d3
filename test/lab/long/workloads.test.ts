/** The workloads at greater length: sysbench, TPC-C at its full scale, passwords, and a cluster with faults. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { sql } from '../../../lab/servers/sessions.js';
import { fillTables, runLoad } from '../../../lab/workloads/workloads.js';
import { freePort } from '../../../src/cluster/ports.js';
import { newInstance } from '../../../lab/servers/postgres-instance.js';
import { withSession } from '../../../lab/workloads/target.js';
import type { AuroraServer, LoadOptions, Server, Workload } from '../../../src/experiment/index.js';
import { pollUntil } from '../../../src/base/time/waiting.js';
import { assertCoherent, failure, suiteBench } from '../loads.js';

const SYSBENCH = [
  ...(['read_write', 'read_only', 'write_only', 'point_select'] as const).map(
    (one) => `oltp_${one}` as const,
  ),
  ...(['insert', 'delete', 'update_index', 'update_non_index'] as const).map((one) => `oltp_${one}` as const),
  'select_random_points',
  'select_random_ranges',
] as const;

async function until(server: Server, condition: string): Promise<void> {
  const holds = async (): Promise<boolean> =>
    (await sql<{ holds: boolean }>(server, `select ${condition} as holds`))[0]!.holds;
  assert.ok(await pollUntil(holds, 60_000, 20), condition);
}

describe('workloads on plain PostgreSQL', function () {
  this.timeout(300_000);
  const bench = suiteBench();
  let server: Server;
  before(async () => {
    server = await bench().postgres();
  });

  it("include all of sysbench's OLTP tests, on the tables of the last fill", async () => {
    await assert.rejects(
      bench().load(server, { workload: 'sysbench:oltp_insert', clients: 1 }),
      failure('LAB_WORKLOAD', /no table sbtest1/),
    );
    await bench().fill(server, { workload: 'sysbench', rows: 10, tables: 3 });
    await bench().fill(server, { workload: 'sysbench', rows: 5000, tables: 2 });
    assert.deepEqual(await sql(server, `select count(*)::int, to_regclass('sbtest3') as old from sbtest2`), [
      { count: 5000, old: null },
    ]);
    for (const test of SYSBENCH)
      assertCoherent(await bench().load(server, { workload: `sysbench:${test}`, clients: 2 }), 1);
  });

  it("show a stall in sysbench's figures, and its errors", async () => {
    await bench().fill(server, { workload: 'sysbench', rows: 100 });
    await sql(
      server,
      `create sequence calls; create function stall() returns trigger language plpgsql as
         'begin perform pg_sleep(2.3) where nextval(''calls'') = 2; return new; end';
       create trigger stall before update on sbtest1 for each row execute function stall()`,
    );
    const options: LoadOptions = { workload: 'sysbench:oltp_update_index', clients: 1, keys: 'pareto' };
    const result = await bench().load(server, { ...options, seconds: 4, rate: 50 });
    assertCoherent(result, 4);
    assert.equal(result.perSecond[1], 0);
    assert.ok(result.p95 > 1500, `${result.p95}`);
    await sql(server, 'alter sequence calls restart');
    const late = await bench().load(server, options);
    assert.deepEqual(late.perSecond, [1, 0, 1], 'the stall outlasts the load');
    await sql(server, 'drop sequence calls');
    await assert.rejects(bench().load(server, options), failure('LAB_LOAD', /"calls" does not exist/));
  });

  it("do not make pgbench wait while the experiment's thread is busy", async () => {
    const load = bench().load(server, { clients: 1, seconds: 5, script: 'select 4711' });
    await until(server, `exists (select from pg_stat_activity where query like 'select 4711%')`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
    const result = await load;
    assertCoherent(result, 5);
    assert.ok(Math.min(...result.perSecond) > 0, result.perSecond.join());
  });

  it('end at an interrupt, also if a function never yields', async () => {
    const signal = AbortSignal.timeout(500);
    const load = runLoad(
      server,
      { clients: 2, seconds: 600, workload: async () => 1 },
      { ...bench(), signal },
    );
    await assert.rejects(load, { name: 'TimeoutError' });
  });

  it('include TPC-C at its full scale, whose transactions scan no large table', async () => {
    await bench().fill(server, { workload: 'tpcc', warehouses: 2 });
    const alone = `count(*) = 1 from pg_stat_activity where backend_type = 'client backend'`;
    const settled = (): Promise<void> => until(server, `(select ${alone})`);
    await settled();
    await sql(server, 'select pg_stat_reset()');
    const result = await bench().load(server, { workload: 'tpcc', clients: 8, seconds: 10, check: false });
    assertCoherent(result, 10);
    assert.equal(Object.keys(result.tpcc!.byType).length, 5);
    assert.ok(result.tpcc!.rollbacks > 0);
    await settled();
    const read = await sql<{ relname: string; rows: number }>(
      server,
      `select relname, (seq_tup_read + coalesce(idx_tup_fetch, 0))::float8 as rows from pg_stat_user_tables
       where schemaname = 'tpcc'`,
    );
    for (const { relname, rows } of read)
      assert.ok(rows < 50 * (result.transactions + result.retries), `${rows} rows of ${relname}`);
    assert.deepEqual(
      await sql(
        server,
        `select (select count(*)::int from tpcc.stock) as stock, (select count(*)::int from tpcc.customer) as customers,
           exists (select from tpcc.history where h_w_id <> h_c_w_id) as has_remote_payment,
           (select sum(s_remote_cnt) from tpcc.stock) =
             (select count(*) from tpcc.order_line where ol_w_id <> ol_supply_w_id) as counts_remote_lines`,
      ),
      [{ stock: 200_000, customers: 60_000, has_remote_payment: true, counts_remote_lines: true }],
    );
    // No new order can be keyed in within 6 s, and a client that waits has no latency.
    const waited = await bench().load(server, {
      workload: 'tpcc',
      clients: 20,
      seconds: 6,
      thinkTimes: true,
      seed: 1,
    });
    assert.ok(waited.transactions < 40 && !waited.tpcc!.byType.newOrder && waited.p50 < 2000);
    assert.deepEqual(waited.perSecond.slice(0, 1), [0]);
  });

  it('reach a server over TCP with a password', async () => {
    const instance = await newInstance(await bench().folder(), 'tcp', await freePort());
    const rules = 'local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n';
    await fs.writeFile(path.join(instance.dir, 'pg_hba.conf'), rules);
    await instance.start({ listen_addresses: '127.0.0.1' });
    try {
      const target = { host: '127.0.0.1', port: instance.port, user: 'postgres', password: 'a b"c' };
      await withSession({ ...target, host: instance.socketDir }, bench().signal, (session) =>
        session.query(`alter role postgres password '${target.password}'`),
      );
      await fillTables(target, 1, bench());
      await fillTables(target, { workload: 'sysbench', rows: 100 }, bench());
      await fillTables(target, { workload: 'tpcc', warehouses: 1, reduced: true }, bench());
      for (const workload of ['pgbench:simple-update', 'sysbench:oltp_read_only', 'tpcc'] as const) {
        assertCoherent(await runLoad(target, { workload, clients: 2 }, bench()), 1);
        await assert.rejects(
          runLoad({ ...target, password: 'wrong' }, { workload, clients: 2 }, bench()),
          /password authentication failed/,
        );
      }
    } finally {
      await instance.stop();
    }
  });
});

describe('workloads on a cluster', function () {
  this.timeout(300_000);
  const bench = suiteBench();
  let cluster: AuroraServer;
  before(async () => {
    cluster = await bench().cluster();
    await bench().fill(cluster, 1);
    await bench().fill(cluster, { workload: 'sysbench', rows: 5000 });
    await bench().fill(cluster, { workload: 'tpcc', warehouses: 2, reduced: true });
  });

  const own: Workload = (session, { client }) =>
    session.query('update pgbench_accounts set filler = now() where aid = $1', [client + 1]);
  const WORKLOADS: Workload[] = ['pgbench:tpcb-like', 'sysbench:oltp_write_only', 'tpcc', own];
  const loadAll = (options: Partial<LoadOptions>): ReturnType<typeof runLoad>[] =>
    WORKLOADS.map((workload) => bench().load(cluster, { workload, clients: 2, ...options }));
  const writing = (): Promise<void> =>
    until(
      cluster,
      `(select count(*) >= 4 from pg_stat_activity where backend_xid is not null and backend_type = 'client backend')`,
    );

  it('continue while a node is killed and others stall', async () => {
    const results = await cluster.whileStalling({ forMs: 100, everyMs: 500 }, () =>
      Promise.all(loadAll({ seconds: 3 })),
    );
    for (const result of results) assertCoherent(result, 3);
    const [during] = await Promise.all([
      Promise.all(loadAll({ seconds: 5 })),
      writing().then(() => cluster.killNode('3')),
    ]);
    for (const result of during) assertCoherent(result, 5);
  });

  it('fail if the quorum does not return in time, and leave consistent tables', async () => {
    const failed = loadAll({ seconds: 5, graceSeconds: 2 }).map((load) =>
      assert.rejects(load, failure('LAB_LOAD', /had not ended 2 s later/)),
    );
    await Promise.all([...failed, writing().then(() => cluster.killNode('2'))]);
    await Promise.all(['2', '3'].map((id) => cluster.startNode(id)));
    await cluster.restart({});
    assertCoherent(await bench().load(cluster, { workload: 'tpcc', clients: 4, seconds: 3 }), 3);
  });
});
