/**
 * Logical replication out of a cluster under pgbench, whose primary is killed, failed over and switched over again
 * and again, with rewrites of catalogs and large streamed transactions in between. A plain PostgreSQL that
 * subscribes ends with equal tables, and a second slot that is read only at the end has each commit once.
 * Part of npm run soak -- failover.
 */
import { strict as assert } from 'node:assert';
import { execFile } from 'node:child_process';
import { readdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { promote } from '../../src/cluster/computes/promote.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { Computes, PATIENCE_MS } from '../helpers/computes.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { rounds, SOAK_MS } from './budget.js';
import { printOnFailure } from '../helpers/fixture.js';

const run = promisify(execFile);
/** Enough for each kind of round. */
const ROUNDS_MIN = 4;
const SOAK_SHARE = 1 / 3;
const TABLES = ['pgbench_accounts', 'pgbench_branches', 'pgbench_tellers', 'pgbench_history', 'mark', 'bulk'];
const OWN_TABLES = 'create table mark (n int primary key); create table bulk (round int, n int, pad text)';
/** Only the slots keep old WAL. */
const STORAGE = { retention: { timeMs: 2000, bytes: 4 << 20, leaseMs: 10_000 }, logFileBytes: 2 << 20 };

describe('a publication', function () {
  this.timeout(PATIENCE_MS * (ROUNDS_MIN + 4) + SOAK_MS);
  let cluster: TestCluster;
  let computes: Computes;
  let subscriber: PlainPostgres;
  const acknowledged: number[] = [];
  let marks = 0;

  before(async () => {
    const settings = ['wal_level=logical', 'logical_decoding_work_mem=64kB'].flatMap((one) => ['-c', one]);
    cluster = await withStorageSettings(STORAGE, () =>
      TestCluster.start({ initdbArgs: ['--wal-segsize=1', ...settings] }),
    );
    computes = new Computes(cluster);
    await computes.add('r1', { failover: true });
    subscriber = await startPlainPostgres({ settings: { wal_retrieve_retry_interval: '200ms' } });
  });
  after(async () => {
    await subscriber?.destroy();
    await computes?.close();
    await cluster?.destroy();
  });
  printOnFailure(() => cluster.logs(40));

  const pgbench = (name: string, ...args: string[]): ReturnType<typeof run> =>
    run('pgbench', [
      '-h',
      cluster.socketDir,
      '-p',
      String(computes.port(name)),
      '-U',
      cluster.superuser,
      ...args,
      'postgres',
    ]);

  it('loses and duplicates nothing', async () => {
    await pgbench('primary', '-i', '-q');
    await run('pgbench', [
      '-h',
      subscriber.socketDir,
      '-p',
      String(subscriber.port),
      '-U',
      'postgres',
      '-i',
      '-I',
      'dtp',
      'postgres',
    ]);
    await subscriber.sql(OWN_TABLES);
    await cluster.sql(`${OWN_TABLES}; create publication p for all tables`);
    await cluster.sql(`select pg_create_logical_replication_slot('audit', 'test_decoding')`);
    const ports = ['primary', 'r1'].map((name) => computes.port(name)).join();
    await subscriber.sql(
      `create subscription s connection 'host=127.0.0.1,127.0.0.1 port=${ports} user=${cluster.superuser} dbname=postgres target_session_attrs=primary' publication p with (streaming = on)`,
    );

    let [primary, other] = ['primary', 'r1'];
    let done = 0;
    for (const round of rounds(ROUNDS_MIN, SOAK_SHARE)) {
      const load = pgbench(primary, '-n', '-c', '2', '-R', '100', '-T', '600');
      // Both end with their server.
      const ended = Promise.allSettled([load, writeMarks(await computes.client(primary))]);
      const client = await computes.client(primary);
      const bulk = `insert into bulk select ${round}, g, md5(g::text) from generate_series(1, 5000) g`;
      await client.query(bulk);
      await client.query(
        `create table t${round} (a int); comment on table mark is 'round ${round}'; analyze bulk`,
      );
      if (round % 2 === 0) await client.query('vacuum full pg_class, pg_attribute');
      if (round % 4 !== 3) await caughtUp(client);
      await client.query(`select pg_log_standby_snapshot(); begin; ${bulk}`); // never committed

      if (round % 3 === 0) {
        await promote({
          root: cluster.layout.root,
          name: other,
          force: false,
          timeoutMs: PATIENCE_MS,
          progress: () => undefined,
        });
      } else if (round % 3 === 2) {
        await computes.kill(primary);
        await computes.is(other, 'primary');
        await erasedStart(primary);
      } else {
        // A crash of PostgreSQL alone: the same compute makes a new data directory. The next round kills that
        // compute, which would otherwise give up at its fifth crash in a short time.
        const { postgresPid, epoch } = await computes.report(primary);
        process.kill(postgresPid!, 'SIGKILL');
        await eventually('the next term', async () => ((await computes.report(primary)).epoch ?? 0) > epoch!);
      }
      if (round % 3 !== 1) [primary, other] = [other, primary];
      await computes.is(primary, 'primary');
      await computes.is(other, 'replica');
      load.child.kill();
      await ended;
      done++;
    }

    const last = await computes.client(primary);
    await caughtUp(last);
    for (const table of TABLES) {
      const digest = `select count(*)::int as n, md5(string_agg(t::text, ',' order by t::text)) as rows from ${table} t`;
      assert.deepEqual(await subscriber.sql(digest), (await last.query(digest)).rows, table);
    }
    const { rows } = await last.query<{ data: string }>(
      `select data from pg_logical_slot_get_changes('audit', null, null)`,
    );
    const inserts = (table: string): string[] =>
      rows.map(({ data }) => data).filter((data) => data.startsWith(`table public.${table}: INSERT`));
    const decoded = inserts('mark').map((data) => Number(data.split(':').at(-1)));
    const stored = (await last.query<{ n: number }>('select n from mark order by n')).rows.map(({ n }) => n);
    assert.deepEqual(
      decoded.toSorted((a, b) => a - b),
      stored,
    );
    assert.deepEqual(
      acknowledged.filter((n) => !stored.includes(n)),
      [],
    );
    assert.equal(inserts('bulk').length, 5000 * done);
    assert.equal(
      inserts('pgbench_history').length,
      (await last.query('select from pgbench_history')).rowCount,
    );
    console.log(
      `      ${done} rounds, ${acknowledged.length} acknowledged marks, ${rows.length} decoded lines`,
    );
  });

  async function erasedStart(name: string): Promise<void> {
    const dir = path.join(path.dirname(cluster.computeDir), name);
    for (const entry of readdirSync(dir)) rmSync(path.join(dir, entry), { recursive: true, force: true });
    await computes.start(name);
  }

  async function mark(client: pg.Client): Promise<number> {
    const n = ++marks;
    await client.query('insert into mark values ($1)', [n]);
    acknowledged.push(n);
    return n;
  }

  async function writeMarks(client: pg.Client): Promise<void> {
    for (;;) {
      await mark(client);
      await client.query('select pg_sleep(0.02)');
    }
  }

  /** Waits until the subscriber has copied all tables, and has a commit that was made after now. */
  async function caughtUp(client: pg.Client): Promise<void> {
    const n = await mark(client);
    const sql = `select from mark where n = ${n} and not exists (select from pg_subscription_rel where srsubstate <> 'r')`;
    await eventually(
      `the subscriber has mark ${n}`,
      async () => (await subscriber.sql(sql)).length === 1,
      3 * PATIENCE_MS,
    );
  }
});
