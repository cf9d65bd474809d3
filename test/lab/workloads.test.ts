/** Loads of pgbench's and of a user's function, on plain PostgreSQL. test/lab/long has sysbench and clusters. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { sql } from '../../lab/servers/sessions.js';
import { runLoad } from '../../lab/workloads/workloads.js';
import type { LoadOptions, Server, TransactionFunction } from '../../src/experiment/index.js';
import { pollUntil } from '../../src/base/time/waiting.js';
import { assertCoherent, failure, suiteBench } from './loads.js';
import { PLAN } from './made.js';

describe('a load', () => {
  const bench = suiteBench();
  let server: Server;
  before(async () => {
    server = await bench().postgres({ settings: { client_connection_check_interval: '20ms' } });
  });

  const count = async (from: string): Promise<number> =>
    (await sql<{ n: number }>(server, `select count(*)::int as n from ${from}`))[0]!.n;

  async function withVariable(name: string, value: string, work: () => Promise<void>): Promise<void> {
    const before = process.env[name];
    process.env[name] = value;
    try {
      await work();
    } finally {
      if (before === undefined) delete process.env[name];
      else process.env[name] = before;
    }
  }

  it('counts what the server has committed, and repeats its choices with a seed', async () => {
    await bench().fill(server, 1);
    await sql(server, 'create table chosen (id serial, run text, value int)');
    const insert = (run: string, value: string): string =>
      `insert into chosen (run, value) values ('${run}', ${value})`;
    const runs = Object.entries({ first: 1, same: 1, other: 2 }).flatMap(([run, seed]): LoadOptions[] => [
      { clients: 1, seed, script: `\\set v random(1, 1000000)\n${insert(`script ${run}`, ':v')}` },
      {
        clients: 1,
        seed,
        workload: (session, { random }) =>
          session.query(insert(`own ${run}`, '$1'), [Math.floor(random() * 1e6)]),
      },
    ]);
    const [tpcb, ...others] = await Promise.all(
      [{ clients: 3 }, ...runs].map((options) => bench().load(server, options)),
    );
    for (const result of [tpcb!, ...others]) assertCoherent(result, 1);
    assert.equal(tpcb!.transactions, await count('pgbench_history'));
    assert.equal(others[1]!.transactions, await count(`chosen where run = 'own first'`));
    const chosen = (run: string): Promise<object[]> =>
      sql(server, `select value from chosen where run = '${run}' order by id limit 2`);
    for (const kind of ['script', 'own']) {
      assert.deepEqual(await chosen(`${kind} same`), await chosen(`${kind} first`));
      assert.notDeepEqual(await chosen(`${kind} other`), await chosen(`${kind} first`));
    }
  });

  it('shows a stall as an empty second, and in the latency of all that was due meanwhile', async () => {
    await sql(server, 'create sequence script; create sequence own');
    const stalling = (name: string): string => `select pg_sleep(2.1) where nextval('${name}') = 2`;
    const common = { clients: 1, seconds: 3, rate: 50, seed: 1 };
    const results = await Promise.all([
      bench().load(server, { ...common, script: stalling('script') }),
      bench().load(server, { ...common, workload: (session) => session.query(stalling('own')) }),
    ]);
    for (const result of results) {
      assertCoherent(result, 3);
      assert.equal(result.perSecond[1], 0);
      assert.ok(result.p50 > 200 && result.p99 > 1800, `p50 ${result.p50}, p99 ${result.p99}`);
    }
  });

  it('fails for a function that throws, never returns or leaves its transaction unfinished', async () => {
    const cases: [TransactionFunction, RegExp][] = [
      [(session) => session.query('select 1 / 0'), /function failed in client \d, after .*division by zero/],
      [
        () => new Promise(() => undefined),
        /had not ended 1 s later: the workload's function has not returned/,
      ],
      [(session) => session.query('begin'), /inside a transaction block/],
      [async (session) => void session.query('select 1'), /await each query/],
    ];
    await Promise.all(
      cases.map(([workload, message]) =>
        assert.rejects(
          bench().load(server, { clients: 2, graceSeconds: 1, workload }),
          failure('LAB_LOAD', message),
        ),
      ),
    );
  });

  it('ends at an interrupt, and leaves no session or file', async () => {
    const directory = await bench().folder();
    const sleepers = async (wanted: number): Promise<void> =>
      assert.ok(
        await pollUntil(
          async () => (await count(`pg_stat_activity where wait_event = 'PgSleep'`)) === wanted,
          20_000,
          20,
        ),
      );
    await withVariable('TMPDIR', directory, async () => {
      const stop = new AbortController();
      const script = 'select pg_sleep(600)';
      const workload: TransactionFunction = (session) => session.query(script);
      const loads = [{ script }, { workload }].map((options) =>
        assert.rejects(
          runLoad(server, { clients: 2, seconds: 600, ...options }, { plan: PLAN, signal: stop.signal }),
          /by the user/,
        ),
      );
      await sleepers(4).finally(() => stop.abort(new Error('by the user')));
      await Promise.all(loads);
    });
    await sleepers(0);
    assert.deepEqual(readdirSync(directory), []);
  });

  it("ignores the shell's variables for PostgreSQL's clients", async () => {
    const script = `select 1 / (current_setting('work_mem') = '4MB')::int`;
    const workload: TransactionFunction = (session) => session.query(script);
    const loads = async (): Promise<void> =>
      void (await Promise.all(
        [{ script }, { workload }].map((one) => bench().load(server, { clients: 1, ...one })),
      ));
    await withVariable('PGSSLMODE', 'require', () =>
      withVariable('PGSERVICE', 'absent', () => withVariable('PGOPTIONS', '-c work_mem=9MB', loads)),
    );
  });

  it('says what is missing or wrong', async () => {
    const load = (options: Partial<LoadOptions>): Promise<unknown> =>
      bench().load(server, { clients: 1, ...options });
    await assert.rejects(
      load({ script: 'select nothing' }),
      failure('LAB_PGBENCH', /"nothing" does not exist/),
    );
    await assert.rejects(load({ workload: 'tpcc' }), failure('LAB_WORKLOAD', /no table tpcc.warehouse/));
    await withVariable('PATH', await bench().folder(), () =>
      assert.rejects(
        load({ workload: 'sysbench:oltp_read_only' }),
        failure('LAB_WORKLOAD', /needs the program sysbench/),
      ),
    );
  });
});
