/**
 * Replication slots outlive their compute, hold their WAL on the storage nodes, and send only durable
 * changes.
 */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { promote } from '../../src/cluster/computes/promote.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import type { SlotStatus } from '../../src/compute/control/status.js';
import { walFileName } from '../../src/engine/control/names.js';
import { parseLsn, type Lsn } from '../../src/engine/lsn.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';
import { freeze } from '../helpers/freeze.js';
import { TEST_MAJOR } from '../helpers/major.js';
import { printOnFailure } from '../helpers/fixture.js';

const MIB = 1024 * 1024;
/** Without slots the nodes would keep next to no WAL. */
const STORAGE = {
  retention: { timeMs: 500, bytes: MIB, leaseMs: 1500, peerMs: 60_000 },
  vacuum: { enabled: true, intervalMs: 200 },
  logFileBytes: MIB,
};
const inserted = (...values: string[]): string[] =>
  values.map((v) => `table public.t: INSERT: v[text]:'${v}'`);

describe('publishing', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;

  before(async () => {
    const initdbArgs = ['--wal-segsize=1', '-c', 'wal_level=logical', '-c', 'autovacuum=off'];
    cluster = await withStorageSettings(STORAGE, () => TestCluster.start({ initdbArgs }));
    await cluster.sql('create table t (v text)');
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs(30));

  const one = async (sql: string): Promise<string> => String(Object.values((await cluster.sql(sql))[0]!)[0]);
  const create = (name: string): Promise<unknown> =>
    cluster.sql(`select pg_create_logical_replication_slot('${name}', 'test_decoding')`);
  const drop = (name: string): Promise<unknown> => cluster.sql(`select pg_drop_replication_slot('${name}')`);
  const names = async (of = cluster): Promise<unknown[]> =>
    (await of.sql(`select slot_name from pg_replication_slots where slot_name <> 'aurora' order by 1`)).map(
      (row) => row['slot_name'],
    );
  const restartOf = async (name: string): Promise<Lsn> =>
    parseLsn(await one(`select restart_lsn from pg_replication_slots where slot_name = '${name}'`));
  const logStart = (id: string): Promise<Lsn> =>
    cluster.withNode(id, async (node) => (await node.status()).logStart);
  const start = (): Promise<void> => withStorageSettings(STORAGE, () => cluster.start());

  async function changes(name: string, how = 'get'): Promise<string[]> {
    const rows = await cluster.sql(`select data from pg_logical_slot_${how}_changes('${name}', null, null)`);
    return rows
      .map(({ data }) => String(data))
      .filter((line) => !/^(BEGIN|COMMIT)|prefix: filler/.test(line));
  }

  async function crash(): Promise<void> {
    await cluster.killCompute();
    await cluster.eraseCompute();
    await start();
  }

  async function writeLog(mib: number): Promise<void> {
    await cluster.sql(
      `select pg_logical_emit_message(false, 'filler', repeat('x', ${MIB}), true) from generate_series(1, ${mib})`,
    );
    await cluster.sql('checkpoint');
  }

  const shown = (what: string, test: (slot: SlotStatus) => boolean): Promise<SlotStatus> =>
    eventually(what, async () => (await cluster.status()).computes[0]!.slots?.find(test));

  it('keeps logical and physical slots over a crash, but not dropped or temporary ones', async () => {
    await Promise.all([create('kept'), create('dropped')]);
    await cluster.sql(`select pg_create_physical_replication_slot('standby', true)`);
    const session = await cluster.client();
    await session.query(`select pg_create_logical_replication_slot('passing', 'test_decoding', true)`);
    await cluster.sql(`insert into t values ('before')`);
    const lost = await cluster.client();
    await lost.query(`begin; insert into t values ('never committed')`);
    const standby = await restartOf('standby');
    await drop('dropped');
    await crash();
    assert.deepEqual(await names(), ['kept', 'standby']);
    assert.equal(await restartOf('standby'), standby);
    await cluster.sql(`insert into t values ('after')`);
    assert.deepEqual(await changes('kept'), inserted('before', 'after'));
    await drop('standby');
  });

  it("resumes from the consumer's position at the last checkpoint or clean stop", async () => {
    await cluster.sql('checkpoint');
    await crash();
    assert.deepEqual(await changes('kept'), []);
    await cluster.sql(`insert into t values ('consumed')`);
    assert.deepEqual(await changes('kept'), inserted('consumed'));
    await cluster.sql(`insert into t values ('waiting')`);
    await cluster.stopPrimary();
    await cluster.startPrimary({});
    assert.deepEqual(await changes('kept'), inserted('waiting'));
  });

  it('decodes from a restart point among running transactions, which needs its snapshot', async () => {
    const [first, second] = [await cluster.client(), await cluster.client()];
    const mark = (client: pg.Client): Promise<unknown> => client.query('select pg_log_standby_snapshot()');
    await first.query(`begin; insert into t values ('first')`);
    await mark(first);
    await second.query(`begin; insert into t values ('second')`);
    await first.query('commit');
    await mark(first);
    await cluster.sql(`insert into t values ('third')`);
    const before = await restartOf('kept');
    assert.deepEqual(await changes('kept'), inserted('first', 'third'));
    assert.deepEqual(await changes('kept'), []); // PostgreSQL moves one candidate at a time
    assert.ok((await restartOf('kept')) > before);
    await second.query('commit');
    await cluster.sql('checkpoint');
    await crash();
    assert.deepEqual(await changes('kept'), inserted('second'));
  });

  it('decodes changes from before a rewrite of the catalogs, which needs its mappings', async () => {
    await cluster.sql(`create table grows (a int); insert into grows values (1);
      alter table grows add b int; insert into grows values (2, 3)`);
    await cluster.sql('vacuum full pg_attribute, pg_class');
    await crash();
    assert.deepEqual(await changes('kept'), [
      'table public.grows: INSERT: a[integer]:1',
      'table public.grows: INSERT: a[integer]:2 b[integer]:3',
    ]);
  });

  it("holds a lagging slot's WAL on the storage nodes, also on a new one, and not on the compute", async () => {
    await cluster.sql(`insert into t values ('early')`);
    await writeLog(8);
    await cluster.sql(`insert into t values ('late')`);
    const restart = await restartOf('kept');
    const segment = path.join(cluster.computeDir, 'pgdata', 'pg_wal', walFileName(1, restart + 2 * MIB, MIB));
    await eventually('the segment has left the compute', () =>
      fs.access(segment).then(
        () => false,
        () => true,
      ),
    );
    const slot = await shown('status shows the lag', ({ behindBytes }) => behindBytes > 8 * MIB);
    assert.deepEqual(
      [slot.name, slot.type, slot.database, slot.active],
      ['kept', 'logical', 'postgres', false],
    );
    await eventually('older log is removed', async () => (await logStart('1')) > restart - 3 * MIB);

    await cluster.killStorage('3');
    await fs.rm(cluster.storageNodes.find(({ id }) => id === '3')!.dir, { recursive: true });
    await fs.mkdir(cluster.storageNodes.find(({ id }) => id === '3')!.dir);
    await withStorageSettings(STORAGE, () => cluster.startStorage('3'));
    await eventually('node 3 votes', () =>
      cluster.withNode('3', async (node) => (await node.status()).voter),
    );
    assert.ok((await logStart('3')) <= restart);

    assert.deepEqual(await changes('kept'), inserted('early', 'late'));
    await cluster.sql('checkpoint');
    await changes('kept');
    await eventually('the log goes once it is consumed', async () => {
      await cluster.sql('select pg_log_standby_snapshot()');
      await changes('kept');
      return (await logStart('1')) > restart + 4 * MIB;
    });
  });

  it('sends no change, and confirms no new slot, that a write quorum lacks', async () => {
    const [writer, reader, maker] = await Promise.all([cluster.client(), cluster.client(), cluster.client()]);
    const { rows } = await reader.query('select pg_backend_pid() as pid');
    await create('streamed');
    const stream = spawn('pg_recvlogical', [
      '-h',
      cluster.socketDir,
      '-p',
      String(cluster.port),
      '-U',
      cluster.superuser,
      '-d',
      'postgres',
      '-S',
      'streamed',
      '--start',
      '-n',
      '-f',
      '-',
    ]);
    const streamEnded = once(stream, 'close');
    let streamed = '';
    stream.stdout.on('data', (text) => (streamed += text));
    await cluster.sql(`insert into t values ('durable')`);
    await eventually('the WAL sender streams', () => streamed.includes('durable'));
    const nodes = ['2', '3'].map((id) => cluster.storagePid(id)!);
    for (const pid of nodes) freeze(pid);
    let isMade = false;
    let waiting: Promise<unknown>;
    try {
      waiting = Promise.all([
        writer.query(`insert into t values ('doubtful')`),
        maker.query(`select pg_create_physical_replication_slot('early')`).then(() => (isMade = true)),
      ]);
      await eventually('the commit waits', async () => {
        const found = await cluster.sql(`select from pg_stat_activity where wait_event = 'SyncRep'`);
        return found.length === 1 && (await names()).includes('early');
      });
      const peek = reader.query(`select * from pg_logical_slot_peek_changes('kept', null, null)`);
      // A reader that has saved its slot on the way gets even its error only with a quorum.
      waiting = Promise.all([waiting, assert.rejects(peek, { code: '57014' })]);
      await eventually('the reader waits', async () => {
        const sql = `select pg_cancel_backend(pid) from pg_stat_activity
          where pid = ${rows[0].pid} and wait_event = 'WalRead' and query_start < now() - interval '300 ms'`;
        return (await cluster.sql(sql)).length === 1;
      });
      assert.equal(isMade, false);
      assert.doesNotMatch(streamed, /doubtful/);
    } finally {
      for (const pid of nodes) process.kill(pid, 'SIGCONT');
    }
    await waiting;
    assert.deepEqual(await changes('kept'), inserted('durable', 'doubtful'));
    await eventually('the WAL sender continues', () => streamed.includes('doubtful'));
    stream.kill();
    await streamEnded;
    await eventually(
      'its slot is free',
      async () =>
        (await cluster.sql(`select from pg_replication_slots where slot_name = 'streamed' and active`))
          .length === 0,
    );
    await drop('streamed');
    await drop('early');
  });

  it('leaves no process behind that waited for the write quorum when the compute is killed', async () => {
    const [writer, reader] = await Promise.all([cluster.client(), cluster.client()]);
    const { rows } = await reader.query<{ pid: number }>('select pg_backend_pid() as pid');
    const { pid } = rows[0]!;
    const nodes = ['2', '3'].map((id) => cluster.storagePid(id)!);
    const waitsFor = (event: string, since: string): Promise<unknown> =>
      eventually(`a session waits for ${event}`, async () => {
        const sql = `select from pg_stat_activity where wait_event = '${event}' and query_start < now() - interval '${since}'`;
        return (await cluster.sql(sql)).length > 0;
      });
    for (const node of nodes) freeze(node);
    try {
      const writing = assert.rejects(writer.query(`insert into t values ('unanswered')`));
      await waitsFor('SyncRep', '0');
      const reading = assert.rejects(
        reader.query(`select * from pg_logical_slot_peek_changes('kept', null, null)`),
      );
      await waitsFor('WalRead', '300 ms');
      await cluster.killCompute();
      assert.ok(await gone(pid, PATIENCE_MS), 'the reader has ended');
      await Promise.all([writing, reading]);
    } finally {
      for (const node of nodes) process.kill(node, 'SIGCONT');
    }
    await start();
  });

  it('starts a branch without slots', async () => {
    const branch = await cluster.branch('dev');
    assert.deepEqual(await names(branch), []);
    await branch.stopPrimary();
  });

  it('keeps wal_level while there are logical slots', async () => {
    await assert.rejects(cluster.sql('alter system set wal_level = minimal'), /cannot be "minimal" here/);
    await assert.rejects(cluster.sql(`alter system set max_slot_wal_keep_size = '10MB'`), /256MB/);
    assert.equal(await one('show max_slot_wal_keep_size'), '-1');
    await cluster.sql('alter system set wal_level = replica');
    await crash();
    assert.equal(await one(`show ${TEST_MAJOR.decodesOnDemand ? 'effective_' : ''}wal_level`), 'logical');
  });

  it('reports a slot that was idle too long as lost', async function () {
    if (TEST_MAJOR.unknownSettings.includes('idle_replication_slot_timeout')) {
      await drop('kept');
      await cluster.sql('alter system set wal_level = logical');
      this.skip();
    }
    await cluster.sql(`alter system set idle_replication_slot_timeout = '1s'`);
    await cluster.sql('select pg_reload_conf()');
    await eventually('the slot times out', async () => {
      await cluster.sql('checkpoint');
      return (await one(`select wal_status from pg_replication_slots where slot_name = 'kept'`)) === 'lost';
    });
    await shown('status shows the loss', ({ lost }) => lost === 'idle_timeout');
    const { stdout } = await aurora(['status', '-D', cluster.layout.root]);
    assert.match(stdout, /kept +logical +postgres +lost/);
    assert.match(stdout, /slot "kept" is lost: .*pg_drop_replication_slot/);
    assert.equal(/is lost: .*wal_level stays logical/.test(stdout), !TEST_MAJOR.decodesOnDemand);
    assert.match(await cluster.logs(50), /"code":"SLOT_LOST"/);
    await cluster.sql('alter system reset idle_replication_slot_timeout');
    await drop('kept');
    const set = await aurora(['config', 'set', 'wal_level=logical', '-D', cluster.layout.root]);
    assert.match(set.stderr, /whole new row/);
  });

  thorough('loses a slot beyond max_slot_wal_keep_size, and frees its log', async () => {
    await create('abandoned');
    const restart = await restartOf('abandoned');
    await cluster.sql(`alter system set max_slot_wal_keep_size = '256MB'`);
    await cluster.sql('select pg_reload_conf()');
    await writeLog(220);
    await eventually('status warns', async () =>
      /is near max_slot/.test((await cluster.status()).computes[0]!.problem ?? ''),
    );
    await writeLog(50);
    await shown('status shows the loss', ({ lost }) => lost === 'wal_removed');
    await eventually('its log goes', async () => (await logStart('1')) > restart + 200 * MIB);
    await drop('abandoned');
  });

  thorough('invalidates a slot when its WAL was dropped because disks filled up', async () => {
    await create('starved');
    const restart = await restartOf('starved');
    await writeLog(4);
    await cluster.stop();
    const { bavail, bsize } = await fs.statfs(cluster.root);
    const short = { ...STORAGE, disk: { reserveBytes: Math.floor((bavail * bsize) / 2) } };
    await withStorageSettings(short, () => cluster.start());
    for (const id of ['1', '2', '3'])
      await eventually(`node ${id} gives the log up`, async () => (await logStart(id)) > restart);
    await shown('status shows the loss', ({ lost }) => lost === 'wal_removed');
    assert.match(await cluster.logs(200), /"code":"SLOT_LOST","slot":"starved"/);
    await cluster.stop();
    await start();
    await assert.rejects(
      changes('starved'),
      /can no longer (access|get changes from) replication slot "starved"/,
    );
    await drop('starved');
  });

  it('keeps wal_keep_size of WAL for followers without a slot, also over a crash', async () => {
    const keep = async (size: string): Promise<void> => {
      await cluster.sql(`alter system set wal_keep_size = '${size}'`);
      await cluster.sql('select pg_reload_conf()');
      await eventually('the setting holds', async () => (await one('show wal_keep_size')) === size);
    };
    await cluster.sql('select pg_drop_replication_slot(slot_name) from pg_replication_slots');
    await cluster.sql('create extension pg_walinspect');
    await keep('6MB');
    await writeLog(1);
    const early = parseLsn(await one('select pg_switch_wal()'));
    await writeLog(2);
    const kept = await one('select pg_current_wal_flush_lsn()');
    await writeLog(4);
    await crash();
    await eventually('WAL beyond the size is removed', async () => (await logStart('1')) >= early - MIB);
    assert.ok((await logStart('1')) <= parseLsn(kept));
    assert.equal(await one(`select count(*) from pg_get_wal_record_info('${kept}')`), '1');
    await keep('0');
    await eventually('nothing is kept without the setting', async () => {
      await writeLog(1);
      return (await logStart('1')) > parseLsn(kept) + 4 * MIB;
    });
  });

  it('keeps a subscriber equal over a switchover and a failover', async () => {
    const computes = new Computes(cluster);
    const subscriber = await startPlainPostgres({ settings: { wal_retrieve_retry_interval: '100ms' } });
    try {
      await computes.add('r1', { failover: true });
      const onReplica = async (): Promise<string> =>
        (await cluster.status()).computes
          .find(({ name }) => name === 'r1')!
          .slots.map(({ name }) => name)
          .join();
      const replica = await computes.client('r1');
      await replica.query(`select pg_create_physical_replication_slot('local', true)`);
      await eventually("status shows a replica's slot", async () => (await onReplica()) === 'local');
      await replica.query(`select pg_drop_replication_slot('local')`);
      await eventually('and that it is gone', async () => (await onReplica()) === '');
      await cluster.sql('create publication p for table t');
      await subscriber.sql('create table t (v text)');
      const ports = ['primary', 'r1'].map((name) => computes.port(name)).join();
      await subscriber.sql(
        `create subscription s connection 'host=127.0.0.1,127.0.0.1 port=${ports} user=${cluster.superuser} dbname=postgres target_session_attrs=primary' publication p`,
      );
      const follows = async (name: string, value: string): Promise<void> => {
        const client = await computes.client(name);
        await client.query('insert into t values ($1)', [value]);
        await eventually(
          `the subscriber has "${value}"`,
          async () => (await subscriber.sql(`select from t where v = '${value}'`)).length > 0,
        );
        const all = 'select v from t order by v';
        assert.deepEqual(await subscriber.sql(all), (await client.query(all)).rows);
      };
      await follows('primary', 'subscribed');
      const order = {
        root: cluster.layout.root,
        force: false,
        timeoutMs: PATIENCE_MS,
        progress: () => undefined,
      };
      await promote({ ...order, name: 'r1' });
      await follows('r1', 'switched over');
      await computes.is('primary', 'replica');
      await subscriber.sql('alter subscription s disable');
      await (await computes.client('r1')).query(`insert into t values ('unsent')`);
      await computes.kill('r1');
      await computes.is('primary', 'primary');
      await subscriber.sql('alter subscription s enable');
      await follows('primary', 'failed over');
    } finally {
      await subscriber.destroy();
      await computes.close();
    }
  });
});
