/**
 * What a restart keeps of a replica: the rows that it has shown, its statistics, its delay and its cache.
 */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { whileWritten } from '../../src/cluster/computes/own-writer.js';
import { suspendCompute } from '../../src/cluster/computes/sleep.js';
import type { StopMode } from '../../src/postgres/process.js';
import { millisecondsOf } from '../../src/compute/replica/apply-delay.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { isAlive } from '../../src/base/daemon/pid-file.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { withEnvironment, withStorageSettings } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const DELAY = 'recovery_min_apply_delay';
const SETTINGS = { autovacuum: 'off', checkpoint_timeout: '1h' };

describe('restarts', function () {
  this.timeout(4 * PATIENCE_MS);
  let cluster: TestCluster;
  let computes: Computes;

  /** The first value of the last statement's result. */
  async function ask(name: string, sql: string): Promise<unknown> {
    const client = await computes.client(name);
    try {
      const result = [await client.query<unknown[]>({ text: sql, rowMode: 'array' })].flat().at(-1)!;
      return result.rows[0]?.[0];
    } finally {
      await client.end();
    }
  }
  const shows = (name: string, sql: string, value: unknown): Promise<unknown> =>
    eventually(`${name} answers ${String(value)} to: ${sql}`, async () => (await ask(name, sql)) === value);
  const stop = (name: string, mode: StopMode = 'fast'): Promise<void> =>
    stopComputeNamed({ root: cluster.layout.root, name, mode, timeoutMs: PATIENCE_MS });
  const suspend = (ms: number): Promise<string> => suspendCompute(cluster.layout.root, 'primary', ms);
  const isDelaying = (name: string): Promise<unknown> =>
    shows(
      name,
      `select wait_event from pg_stat_activity where backend_type = 'startup'`,
      'RecoveryApplyDelay',
    );
  async function run(...args: string[]): Promise<string> {
    const { stderr } = succeeded(await aurora([...args, '-D', cluster.layout.root]));
    return stderr;
  }
  async function begin(): Promise<void> {
    cluster = await TestCluster.start({ storageNodes: 1, settings: SETTINGS });
    computes = new Computes(cluster);
    await cluster.sql(`create table invoice (id int primary key, state text);
      insert into invoice values (1, 'open'); create table filler (id int primary key)`);
  }
  async function end(): Promise<void> {
    await computes?.close();
    await cluster?.destroy();
  }
  const STATE = 'select state from invoice';
  const pay = (state: string): Promise<unknown> => cluster.sql(`update invoice set state = '${state}'`);

  printOnFailure(() => cluster.logs(30));

  describe('of a cluster with a replica', () => {
    before(async () => {
      await begin();
      await computes.add('r1', { settings: { shared_preload_libraries: 'pg_stat_statements' } });
    });
    after(end);

    it('never show older rows on the replica, after a stop or a crash', async () => {
      for (const [i, finish] of [() => stop('r1'), () => computes.kill('r1')].entries()) {
        await cluster.sql('checkpoint');
        await cluster.sql(`insert into filler select generate_series(${i}00001, ${i}30000)`);
        await pay(`paid ${i}`);
        await shows('r1', STATE, `paid ${i}`);
        const shown = await ask('r1', 'select pg_last_wal_replay_lsn()');
        await finish();
        await computes.start('r1');
        assert.equal(await ask('r1', STATE), `paid ${i}`);
        const log = readFileSync(path.join(cluster.computeDir, '../r1/postgresql.log'), 'utf8');
        const [, opened] = [...log.matchAll(/consistent recovery state reached at (\S+)/g)].at(-1)!;
        assert.ok(parseLsn(opened!) >= parseLsn(shown as string), `${opened} is before ${String(shown)}`);
      }
    });

    it("keep the replica's statistics after a clean stop, and only then", async () => {
      const scans = `select pg_stat_get_numscans('invoice_pkey'::regclass)::int`;
      const calls = `select sum(calls)::int from pg_stat_statements where query like 'select from invoice%'`;
      await cluster.sql('create extension pg_stat_statements');
      await shows('r1', `select to_regclass('pg_stat_statements') is not null`, true);
      await ask('r1', 'set enable_seqscan = off; select from invoice where id = 1');
      await shows('r1', scans, 1);
      await stop('r1');
      await computes.start('r1');
      assert.deepEqual([await ask('r1', scans), await ask('r1', calls)], [1, 1]);
      await stop('r1', 'immediate');
      await computes.start('r1');
      assert.equal(await ask('r1', scans), 0);
    });

    it('are not made for a sleep while replay is paused', async () => {
      await ask('r1', 'select pg_wal_replay_pause()');
      await assert.rejects(suspend(0), { code: 'COMPUTE_BUSY', message: /replay is paused/ });
      await ask('r1', 'select pg_wal_replay_resume()');
    });

    thorough("keep the replica's delay, also one that it got from a reload", async () => {
      await pay('due');
      await shows('r1', STATE, 'due');
      await run('config', 'set', `${DELAY}=1h`);
      await shows('r1', `show ${DELAY}`, '1h');
      await pay('mistake');
      await cluster.sql('checkpoint');
      for (const finish of [() => computes.kill('r1'), () => stop('r1')]) {
        await finish();
        await computes.start('r1');
        await isDelaying('r1');
        assert.equal(await ask('r1', STATE), 'due');
      }
      await assert.rejects(suspend(0), { code: 'COMPUTE_BUSY', message: new RegExp(DELAY) });
      await stop('r1');
      await run('config', 'reset', DELAY);
      await computes.start('r1');
      assert.equal(await ask('r1', STATE), 'mistake');
    });

    it('keep unlogged relations with their statistics, and say nothing about them', async () => {
      const live = `select pg_stat_get_live_tuples('cart'::regclass)::int`;
      await cluster.sql(`create unlogged table cart as select generate_series(1, 10) id;
        create unlogged sequence ticket; alter sequence ticket restart with 70; select nextval('ticket')`);
      await shows('primary', live, 10);
      assert.equal(await run('restart'), '');
      assert.deepEqual(
        [await ask('primary', live), await ask('primary', `select nextval('ticket')`)],
        [10, '71'],
      );
    });

    thorough('of the whole cluster leave the replica warm', async () => {
      await run('restart');
      await cluster.sql('insert into filler select generate_series(200001, 230000)');
      await shows('r1', 'select max(id) from filler', 230_000);
      await run('restart');
      assert.equal((await computes.report('r1')).cache?.coldReason, null);
    });

    thorough('as a replica show what the compute had as the primary, whatever its delay', async () => {
      await run('config', 'set', `${DELAY}=1h`);
      await pay('last');
      await cluster.sql('insert into cart values (1)');
      assert.match(
        await run('promote', 'r1'),
        /^note: .* empty on a promoted replica: postgres\.public\.cart/,
      );
      await computes.is('primary', 'replica');
      assert.equal(await ask('primary', STATE), 'last');
      await ask('r1', `update invoice set state = 'later'; insert into cart values (2)`);
      assert.match(await run('promote', 'primary'), /^note: .* empty on a promoted replica/);
      await computes.is('r1', 'replica');
      assert.equal(await ask('r1', STATE), 'later');
      await stop('r1');
    });

    it("keep the primary's statistics when a command writes in between", async () => {
      const updates = `select pg_stat_get_tuples_updated('invoice'::regclass)::int`;
      await ask('primary', `select pg_stat_reset()`);
      await pay('counted');
      await shows('primary', updates, 1);
      await cluster.sql('delete from cart; insert into cart values (3)');
      assert.equal(await run('compute', 'stop', 'primary'), '');
      for (let i = 0; i < 2; i++)
        await whileWritten(cluster.layout.root, PATIENCE_MS, (epoch) => Promise.resolve(assert.ok(epoch)));
      await computes.start('primary');
      assert.deepEqual([await ask('primary', updates), await ask('primary', 'table cart')], [1, 3]);
    });

    it('leave no process behind that removes an old data directory', async () => {
      const slow = path.join(cluster.layout.root, 'slow');
      const pidFile = path.join(slow, 'pid');
      mkdirSync(slow);
      writeFileSync(path.join(slow, 'rm'), `#!/bin/sh\necho $$ >'${pidFile}'\nexec sleep 120\n`);
      chmodSync(path.join(slow, 'rm'), 0o755);
      await stop('primary', 'immediate');
      await withEnvironment({ PATH: `${slow}:${process.env['PATH']}` }, () => computes.start('primary'));
      const pid = await eventually(
        'the removal has begun',
        () => existsSync(pidFile) && Number(readFileSync(pidFile, 'utf8')),
      );
      await cluster.sql('insert into cart values (4)');
      assert.equal(await run('stop'), '');
      assert.equal(isAlive(pid), false);
    });
  });

  thorough('keep a delay that is longer than the history window, or warn', async () => {
    const settings = { retention: { timeMs: 500, leaseMs: 20_000 }, vacuum: { intervalMs: 100 } };
    await withStorageSettings(settings, begin);
    try {
      const horizon = (): Promise<number> =>
        cluster.withNode(cluster.storageNodes[0]!.id, async (node) => (await node.status()).gcLsn);
      const position = async (): Promise<number> =>
        parseLsn((await ask('primary', 'select pg_current_wal_flush_lsn()')) as string);
      const first = await position();
      await cluster.sql('checkpoint');
      await computes.add('late', { settings: { [DELAY]: '1h' } });
      await cluster.sql(`select pg_logical_emit_message(false, 'x', 'replayed at once', true)`);
      await pay('mistake');
      const mistake = await position();
      await cluster.sql('checkpoint');
      await eventually('history is removed', async () => (await horizon()) >= first);
      await stop('late');
      assert.equal(await run('compute', 'start', 'late'), '');
      await isDelaying('late');
      assert.equal(await ask('late', STATE), 'open');
      await stop('late');
      await eventually('its lease has expired', async () => (await horizon()) >= mistake);
      assert.match(await run('compute', 'start', 'late'), new RegExp(`^warning: .* earlier than ${DELAY}`));
      assert.equal(await ask('late', STATE), 'mistake');
    } finally {
      await end();
    }
  });

  it('read a delay in all units of PostgreSQL', () => {
    const values = ['0', '250', '1.5s', '2 min', '1h', '1d', '3000us', '0x10', '010', '1e3', 'soon'];
    const expected = [0, 250, 1500, 120_000, 3_600_000, 86_400_000, 3, 16, 8, 1000, 0];
    assert.deepEqual(values.map(millisecondsOf), expected);
  });
});
