/** Loads continue through crashes and failovers, and find the acknowledged transactions that a server has lost. */
import assert from 'node:assert/strict';
import { lagOf } from '../../lab/servers/lag.js';
import { LabBench } from '../../lab/servers/bench.js';
import { sql } from '../../lab/servers/sessions.js';
import { UserModules } from '../../lab/servers/user-modules.js';
import { until } from '../../lab/servers/waiting.js';
import type { LoadOptions, LoadResult, Server, TransactionFunction } from '../../src/experiment/index.js';
import { assertCoherent, failure, sum } from './loads.js';
import { PLAN } from './made.js';

const insert: TransactionFunction = async (session, { receipt }) => {
  await session.query('begin; insert into t default values');
  await receipt();
  await session.query('commit');
};

const count = async (server: Server, from: string): Promise<number> =>
  (await sql<{ n: number }>(server, `select count(*)::int as n from ${from}`))[0]!.n;

describe('a load with faults', function () {
  this.timeout(120_000);
  let bench: LabBench;
  let plain: Server;
  before(async () => {
    bench = new LabBench(PLAN, new AbortController().signal, () => undefined, {
      findModule: new UserModules().find,
    });
    plain = await bench.postgres({ settings: { shared_buffers: '32MB', wal_writer_delay: '10s' } });
    await sql(plain, 'create table t ()');
  });
  after(() => bench.close());

  /** Causes the fault once some transactions have been acknowledged. Each adds a row to `table`. */
  async function through(
    server: Server,
    fault: () => Promise<unknown>,
    options: Partial<LoadOptions> = {},
    table = 't',
  ): Promise<LoadResult> {
    const before = await count(server, table);
    const run = (): Promise<unknown> =>
      until(async () => (await count(server, table)) > before + 2, {
        failure: 'no commit',
        timeoutMs: 30_000,
      }).then(fault);
    return bench.load(server, { clients: 2, workload: insert, faults: [{ second: 0, run }], ...options });
  }

  it('reconnects, and counts what failed', async () => {
    await bench.fill(plain, 1);
    let atFault = 0;
    const disconnect = async (): Promise<void> => {
      await sql(
        plain,
        `select pg_terminate_backend(pid) from pg_stat_activity
        where backend_type = 'client backend' and pid <> pg_backend_pid()`,
      );
      atFault = await count(plain, 'pgbench_history');
    };
    const result = await through(
      plain,
      disconnect,
      { workload: 'pgbench:tpcb-like', seconds: 2 },
      'pgbench_history',
    );
    assertCoherent(result, 2);
    const { failed, failedPerSecond, verified, faults } = result.recovery!;
    assert.deepEqual([failed, sum(failedPerSecond), verified], [2, 2, result.transactions]);
    const rows = await count(plain, 'pgbench_history');
    assert.ok(rows >= verified && rows <= verified + failed && rows > atFault + failed);
    assert.ok(faults[0]!.outageMs > 10 && faults[0]!.outageMs < 1000 * result.perSecond.length);
    assert.equal(
      await count(plain, 'pgbench_branches where bbalance = (select sum(delta) from pgbench_history)'),
      1,
    );
  });

  it('finds the commits that a crash loses without synchronous_commit', async () => {
    const workload: TransactionFunction = (session, context) =>
      session.query('set synchronous_commit = off').then(() => insert(session, context));
    await assert.rejects(
      through(plain, () => plain.crash(), { workload }),
      failure('LAB_INCONSISTENT', /has lost \d+ of \d+ acknowledged/),
    );
  });

  it('takes no rollback for a loss, and no mistake of the experiment for a fault', async () => {
    const load = (
      workload: TransactionFunction,
      run = async (): Promise<void> => undefined,
    ): Promise<LoadResult> => bench.load(plain, { clients: 1, workload, faults: [{ second: 0, run }] });
    const [{ recovery }] = await Promise.all([
      load((session, { receipt }) =>
        session
          .query('begin')
          .then(receipt)
          .then(() => session.query('rollback')),
      ),
      assert.rejects(
        load((session) => session.query('select 1')),
        failure('LAB_WORKLOAD', /receipt/),
      ),
      assert.rejects(
        load((_, { receipt }) => receipt()),
        /outside a transaction block/,
      ),
      assert.rejects(
        load((session) => session.query('select pg_sleep(0.1); select 1 / 0')),
        /division by zero/,
      ),
      assert.rejects(
        load(insert, () => plain.crash({ cold: true } as object)),
        /crash\(\) has no option "cold"/,
      ),
    ]);
    assert.equal(recovery!.verified, 0);
  });

  it('fails if it is over before a fault can begin', async () => {
    const faults = [
      { second: 0, run: () => sql(plain, 'select pg_sleep(1.1)') },
      { second: 0, run: async () => assert.fail('it has run') },
    ];
    await assert.rejects(
      bench.load(plain, { clients: 1, seconds: 1, workload: insert, faults }),
      failure('LAB_LOAD', /ended before its fault at second 0/),
    );
  });

  it('waits for a crash that interrupts the measurement of a lag, and says what failed', async () => {
    await assert.rejects(
      lagOf({ primary: plain, reader: plain }, () => plain.crash()),
      failure('LAB_LOAD', /lag\(\) failed/),
    );
    assert.deepEqual(await sql(plain, 'select 1 as up'), [{ up: 1 }]);
  });

  it('loses nothing when a compute crashes or a replica takes over, which is measured like a primary', async () => {
    const cluster = await bench.cluster({ storageNodes: 1, settings: { shared_buffers: '24MB' } });
    await sql(cluster, 'create table t ()');
    const crashed = await through(cluster, () => cluster.crash({ cache: 'warm' }), { seconds: 2 });
    assert.equal(crashed.recovery!.verified, crashed.transactions);
    await assert.rejects(cluster.failOver(), /needs a reader that takes over/);

    const replica = await cluster.addReader('select 1', { failover: true });
    const served = async (): Promise<number> =>
      (await replica.metrics()).compute['aurora_compute_pages_served_total']!;
    const before = await served();
    const script = 'select count(*) / pg_is_in_recovery()::int from information_schema.sql_features';
    const trace = await replica.trace(async () => {
      assert.ok((await replica.lag(() => bench.load(replica, { clients: 1, script }))).p50 > 0);
    });
    assert.ok(trace.summary('read').count > 0 && (await served()) > before);
    assert.equal(trace.select('commit').length, 0);

    await assert.rejects(cluster.crash(), /would compete/);
    const failedOver = await through(cluster, () => cluster.failOver(), { seconds: 2 });
    assert.deepEqual([failedOver.recovery!.verified, cluster.port], [failedOver.transactions, replica.port]);
    for (const { postgres } of await cluster.inspect()) assert.equal(postgres['shared_buffers'], '24MB');
  });
});
