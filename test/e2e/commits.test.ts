/**
 * What PostgreSQL promises about commits and flushes, tried while the write quorum is frozen: nothing is answered, seen or
 * streamed before the quorum has it, and nothing that has committed is reported as failed.
 */
import { strict as assert } from 'node:assert';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { ReplicationClient } from '../../src/compute/replication/client.js';
import { DbState, parseControlFile } from '../../src/engine/control/index.js';
import { lsn, parseLsn } from '../../src/engine/lsn.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { freeze, hasSignalPending } from '../helpers/freeze.js';
import { printOnFailure } from '../helpers/fixture.js';

const MIB = 1024 * 1024;
const SETTINGS = {
  max_prepared_transactions: '10',
  allow_in_place_tablespaces: 'on',
  // Logging a statement's duration checks for interrupts between its commit and its response.
  log_min_duration_statement: '0',
};
const WAITS = `select string_agg(concat_ws(' ', backend_type, application_name, wait_event, left(query, 60)), e'\\n')
  from pg_stat_activity`;
/** The daemon may log a message at any time. While that waits for the quorum, its session accepts no barrier. */
const BEHIND_THE_DAEMON = `wait_event = 'ProcSignalBarrier'
  and exists (select from pg_stat_activity where application_name = 'aurora' and datname is not null)`;
const DROP_ATTEMPTS = 5;
const ASYNC = 'set synchronous_commit = off';

/** A statement, after others that need no quorum. */
interface Case {
  readonly first?: string;
  readonly text: string;
  /** Makes it one of the extended protocol. */
  readonly values?: number[];
}

interface Session extends Case {
  readonly client: pg.Client;
  readonly pid: number;
  /** "none", "done", or the error. */
  answer: string;
}

describe('e2e: the commit path', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let watcher: pg.Client;

  before(async () => {
    const initdbArgs = ['--wal-segsize=1', '-c', 'wal_level=logical', '-c', 'autovacuum=off'];
    cluster = await TestCluster.start({ storageNodes: 1, initdbArgs, settings: SETTINGS });
    await cluster.sql(`create table t (id int);
      create procedure commits(n int) language plpgsql as $$ begin insert into t values (n); commit; perform 1; end $$;
      select pg_replication_origin_create('elsewhere')`);
  });
  beforeEach(async () => {
    watcher = await cluster.client();
    // Without storage no block can be fetched.
    await watcher.query('create extension if not exists pg_prewarm');
    await watcher.query(`select pg_prewarm(oid, 'read', fork) from pg_class, unnest('{main,fsm,vm}'::text[]) fork
      where pg_relation_size(oid, fork) > 0`);
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs(30));

  const one = async (sql: string): Promise<unknown> =>
    Object.values((await watcher.query(sql)).rows[0] ?? {})[0];
  const position = async (name: string): Promise<number> => parseLsn(String(await one(`select ${name}()`)));
  const ids = (from: number): Promise<unknown> =>
    one(`select array(select id from t where id between ${from} and ${from + 99} order by id)`);
  const answers = (sessions: Session[]): string[] => sessions.map(({ text, answer }) => `${text}: ${answer}`);
  const all = (sessions: Session[], answer: string): string[] =>
    sessions.map(({ text }) => `${text}: ${answer}`);

  async function open(cases: Case[]): Promise<Session[]> {
    const sessions: Session[] = [];
    for (const given of cases) {
      const client = await cluster.client();
      const { rows } = await client.query<{ pid: number }>('select pg_backend_pid() as pid');
      if (given.first) await client.query(given.first);
      sessions.push({ ...given, client, pid: rows[0]!.pid, answer: 'none' });
    }
    return sessions;
  }

  async function frozen(work: () => Promise<void>): Promise<void> {
    const node = cluster.storagePid('1')!;
    freeze(node);
    try {
      await work();
    } finally {
      process.kill(node, 'SIGCONT');
    }
  }

  function send(session: Session): void {
    void session.client.query(session.text, session.values).then(
      () => (session.answer = 'done'),
      (err: Error) => (session.answer = err.message),
    );
  }

  /** Sends the statements one after another, and returns when the last one waits. */
  async function sendUntil(event: string, sessions: Session[]): Promise<void> {
    for (const session of sessions) {
      send(session);
      const waits = `select wait_event = '${event}' from pg_stat_activity where pid = ${session.pid}`;
      await eventually(`"${session.text}" waits`, async () => session.answer !== 'none' || one(waits)).catch(
        async (err: Error) => assert.fail(`${err.message}\n${String(await one(WAITS))}`),
      );
    }
    assert.deepEqual(answers(sessions), all(sessions, 'none'));
  }

  const answered = (sessions: Session[]): Promise<unknown> =>
    eventually('all are answered', () => sessions.every(({ answer }) => answer !== 'none'));

  /**
   * Drops an object while the quorum is frozen, and returns the session once it has waited in its commit. An attempt
   * that the daemon holds up never gets that far, so the object is made again.
   */
  async function dropWhileFrozen(text: string, create: string): Promise<Session> {
    for (let attempt = 1; attempt <= DROP_ATTEMPTS; attempt++) {
      const session = (await open([{ first: ASYNC, text }]))[0]!;
      const where = `from pg_stat_activity where pid = ${session.pid}`;
      let waitsInCommit = false;
      await frozen(async () => {
        send(session);
        await eventually(`"${text}" waits`, async () => {
          waitsInCommit = (await one(`select wait_event = 'SyncRep' ${where}`)) === true;
          return waitsInCommit || session.answer !== 'none' || one(`select ${BEHIND_THE_DAEMON} ${where}`);
        });
        assert.equal(session.answer, 'none');
      });
      await answered([session]);
      if (waitsInCommit) return session;
      await watcher.query(create);
    }
    assert.fail(`"${text}" never reached its commit`);
  }

  async function signalAll(sessions: Session[], how: 'cancel' | 'terminate'): Promise<void> {
    for (const { pid } of sessions) await watcher.query(`select pg_${how}_backend(${pid})`);
    const signal = how === 'cancel' ? 'SIGINT' : 'SIGTERM';
    await eventually('the signals are kept', () =>
      sessions.every(({ pid }) => hasSignalPending(pid, signal)),
    );
  }

  /** The ways to commit. They add the rows n to n + 5. */
  async function commits(n: number): Promise<Session[]> {
    const prepare = (id: number): string =>
      `begin; insert into t values (${id}); prepare transaction '${id}'`;
    await watcher.query(`${prepare(n + 4)}; ${prepare(n + 6)}`);
    return open([
      { text: `insert into t values (${n})` },
      { text: 'insert into t values ($1)', values: [n + 1] },
      { first: `begin; insert into t values (${n + 2})`, text: 'commit' },
      { first: 'set synchronous_commit = local', text: `insert into t values (${n + 3})` },
      { text: `commit prepared '${n + 4}'` },
      { text: `rollback prepared '${n + 6}'` },
      { text: prepare(n + 7) },
      { text: `create table made_${n} ()` },
      { text: `insert into t values (${n + 5}); notify news` },
    ]);
  }
  const sixFrom = (n: number): number[] => Array.from({ length: 6 }, (_, i) => n + i);

  it('answers a cancelled commit with success, when it is durable', async () => {
    const sessions = await commits(100);
    const procedure = await open([{ text: 'call commits(200)' }]);
    await frozen(async () => {
      await sendUntil('SyncRep', [...procedure, ...sessions]);
      await signalAll([...procedure, ...sessions], 'cancel');
      assert.deepEqual(answers(sessions), all(sessions, 'none'));
    });
    await answered([...procedure, ...sessions]);
    assert.deepEqual(answers(sessions), all(sessions, 'done'));
    for (const { client } of sessions) await client.query('select 1'); // a late cancel hits no statement
    assert.deepEqual(await ids(100), sixFrom(100));
    assert.equal(
      procedure[0]!.answer,
      'canceling statement due to user request',
      'the rest of it can be cancelled',
    );
    assert.deepEqual(await ids(200), [200]);
    await watcher.query(`rollback prepared '107'`);
  });

  it('reports no timeout for a commit that has waited longer', async () => {
    await watcher.query(`begin; insert into t values (300); prepare transaction 'a';
      begin; insert into t values (301); prepare transaction 'b'`);
    const sessions = await open([
      { first: `set statement_timeout = '1s'`, text: `commit prepared 'a'` },
      { first: `set transaction_timeout = '1s'`, text: `commit prepared 'b'` },
      {
        first: `set statement_timeout = '1s'; set transaction_timeout = '1s'`,
        text: 'insert into t values (302)',
      },
    ]);
    await frozen(async () => {
      await sendUntil('SyncRep', sessions);
      const isLate = `select query_start < now() - interval '1.2 s' from pg_stat_activity where pid = ${sessions[2]!.pid}`;
      await eventually('their time is up', () => one(isLate));
    });
    await answered(sessions);
    assert.deepEqual(answers(sessions), all(sessions, 'done'));
    assert.deepEqual(await ids(300), [300, 301, 302]);
  });

  it('shows nothing of a terminated or lost committer before it is durable, and sends it no error', async () => {
    const sessions = await commits(400);
    const lost = await open([
      { first: `set client_connection_check_interval = '1ms'`, text: 'insert into t values (500)' },
    ]);
    const news: unknown[] = [];
    watcher.on('notification', ({ channel }) => news.push(channel));
    await watcher.query('listen news');
    await frozen(async () => {
      await sendUntil('SyncRep', [...lost, ...sessions]);
      await lost[0]!.client.end();
      await signalAll(sessions, 'terminate');
      assert.deepEqual(
        [await ids(400), await ids(500), await one(`select to_regclass('made_400')`), news],
        [[], [], null, []],
      );
    });
    for (const { pid } of [...lost, ...sessions]) assert.ok(await gone(pid, PATIENCE_MS));
    await answered(sessions);
    assert.deepEqual(answers(sessions), all(sessions, 'Connection terminated unexpectedly'));
    assert.deepEqual([await ids(400), await ids(500), news], [sixFrom(400), [500], ['news']]);
    await watcher.query(`rollback prepared '407'`);
  });

  it('waits where PostgreSQL overrides synchronous_commit = off, and only there', async () => {
    await watcher.query(`create table dropped (); create table emptied (); create sequence counter`);
    await watcher.query(
      `begin; insert into t values (600); prepare transaction 'a'; begin; insert into t values (601); prepare transaction 'b'`,
    );
    await watcher.query(`create tablespace old location ''`);
    await watcher.query('create database old');
    const forced = [
      `begin; insert into t values (602); prepare transaction 'c'`,
      `commit prepared 'a'`,
      `rollback prepared 'b'`,
      'drop table dropped',
      'truncate emptied',
      `create tablespace new location ''`,
    ];
    const sessions = await open([
      ...forced.map((text) => ({ first: ASYNC, text })),
      { text: `select nextval('counter')` },
    ]);
    await frozen(async () => {
      await watcher.query(`${ASYNC}; insert into t values (603)`);
      await watcher.query('create temporary table passing ()');
      await watcher.query('drop table passing');
      await sendUntil('SyncRep', sessions);
    });
    // One at a time: these wait until every other session has checked for interrupts.
    await answered(sessions);
    sessions.push(await dropWhileFrozen('drop tablespace old', `create tablespace old location ''`));
    sessions.push(await dropWhileFrozen('drop database old', 'create database old'));
    assert.deepEqual(answers(sessions), all(sessions, 'done'));
    assert.deepEqual((await sessions[0]!.client.query('show synchronous_commit')).rows, [
      { synchronous_commit: 'off' },
    ]);
    await watcher.query(`commit prepared 'c'`);
    assert.deepEqual(await ids(600), [600, 602, 603]);
  });

  it('waits in each statement and function that flushes WAL, and shows the position that the quorum has', async () => {
    const [cancelled, ...sessions] = await open([
      { text: 'checkpoint' },
      { text: 'checkpoint' },
      { text: 'select pg_switch_wal()' },
      { text: `select pg_create_restore_point('here')` },
      { text: 'select pg_log_standby_snapshot()' },
      { text: `select pg_logical_emit_message(false, 'test', 'text', true)` },
      { text: `do $$ begin perform pg_logical_emit_message(false, 'test', 'bytes'::bytea, true); end $$` },
      { text: `select pg_replication_origin_progress('elsewhere', true)` },
      {
        first: `select pg_replication_origin_session_setup('elsewhere')`,
        text: 'select pg_replication_origin_session_progress(true)',
      },
    ]);
    let written = 0;
    await frozen(async () => {
      const before = await position('pg_current_wal_insert_lsn');
      await watcher.query(`${ASYNC}; insert into t values (700)`);
      await watcher.query(
        `select pg_logical_emit_message(false, 'test', 'no flush'), pg_replication_origin_progress('elsewhere', false)`,
      );
      await sendUntil('AuroraWriteQuorum', [cancelled!, ...sessions]);
      written = await position('pg_current_wal_lsn');
      assert.ok(written > before && (await position('pg_current_wal_flush_lsn')) <= before);
      await watcher.query(`select pg_cancel_backend(${cancelled!.pid})`);
      await answered([cancelled!]);
      assert.equal(cancelled!.answer, 'canceling statement due to user request');
    });
    await answered(sessions);
    assert.deepEqual(answers(sessions), all(sessions, 'done'));
    await eventually(
      'the quorum has all',
      async () => (await position('pg_current_wal_flush_lsn')) >= written,
    );
  });

  /** Streams from the beginning of the present segment, and never confirms anything. */
  async function follow(slot: string): Promise<{ client: ReplicationClient; received: () => number }> {
    const { socketDir, port, superuser: user } = cluster;
    const client = await ReplicationClient.connect({ socketDir, port, user, applicationName: slot });
    await client.query(`CREATE_REPLICATION_SLOT ${slot} TEMPORARY PHYSICAL (RESERVE_WAL)`);
    const { flushLsn, timeline } = await client.identifySystem();
    let received = 0;
    await client.startStreaming(slot, lsn(flushLsn - (flushLsn % MIB)), timeline, {
      onWal: (begin, bytes) => (received = begin + bytes.length),
      onKeepalive: () => undefined,
      onEnd: () => undefined,
    });
    return { client, received: () => received };
  }

  it('sends a follower no part of a record that a crash would cut off', async () => {
    const follower = await follow('follower');
    const before = await position('pg_current_wal_insert_lsn');
    // PostgreSQL flushes a segment when it is full, and keeps the rest of an uncommitted record in its buffers.
    await watcher.query(`begin; select pg_logical_emit_message(true, 'test', repeat('x', ${1.5 * MIB}))`);
    await eventually('the follower has a part', () => follower.received() > before + MIB / 4);
    await cluster.killCompute();
    follower.client.destroy();
    await cluster.start();
    const [row] = await cluster.sql('select checkpoint_lsn::text as at from pg_control_checkpoint()');
    assert.ok(parseLsn(String(row!['at'])) >= Math.max(before + 1.5 * MIB, follower.received()));
  });

  it('drops all slots in one statement, except its own', async () => {
    await watcher.query(
      `select pg_create_physical_replication_slot('a'), pg_create_physical_replication_slot('b')`,
    );
    await watcher.query('select pg_drop_replication_slot(slot_name) from pg_replication_slots');
    assert.equal(await one(`select string_agg(slot_name, ' ') from pg_replication_slots`), 'aurora');
  });

  it('stops cleanly while a temporary slot streams', async () => {
    const follower = await follow('backup');
    const control = path.join(String(await one('show data_directory')), 'global/pg_control');
    const sender = Number(
      await one(`select active_pid from pg_replication_slots where slot_name = 'backup'`),
    );
    const calls = `select calls::int from pg_stat_user_functions where funcname = 'commits'`;
    await watcher.query(`set track_functions = 'all'`);
    await watcher.query('call commits(800)');
    let stopped: Promise<void> | undefined;
    // The shipper's stream stays open until the quorum has the shutdown checkpoint: it would get a record behind that.
    await frozen(async () => {
      stopped = cluster.stopPrimary();
      await eventually(
        'the shutdown checkpoint',
        () => parseControlFile(readFileSync(control)).dbState === DbState.shutdowned,
      );
      follower.client.destroy();
      assert.ok(await gone(sender, PATIENCE_MS));
    });
    await stopped;
    await cluster.startPrimary(SETTINGS);
    assert.deepEqual(await cluster.sql(calls), [{ calls: 1 }], 'only a clean stop keeps the statistics');
  });

  it('shows a waiting commit to no session when the postmaster is killed', async () => {
    const sessions = await open([{ text: 'insert into t values (900)' }]);
    const [reader] = await open([{ text: '' }]);
    const seen: unknown[] = [];
    reader!.client.on('notice', ({ message }) => seen.push(message));
    // A session that does not wait for anything outlives its postmaster. Until the committer that has ended is
    // reaped, its files in /proc belong to root.
    const input = `'/proc/${sessions[0]!.pid}/fd/0'`;
    const reads = `do $$ begin
      perform pg_stat_file(${input});
      raise notice 'reading';
      begin
        while (pg_stat_file(${input}, true)).size is not null loop end loop;
      exception when insufficient_privilege then null;
      end;
      raise notice '% rows', (select count(*) from t where id = 900);
    end $$`;
    await frozen(async () => {
      await sendUntil('SyncRep', sessions);
      const read = Promise.allSettled([reader!.client.query(reads)]);
      await eventually('it reads', () => seen.length > 0);
      process.kill(cluster.postgresPid()!, 'SIGKILL');
      await read;
    });
    assert.deepEqual(seen, ['reading', '0 rows']);
    await eventually('a new term runs', () => cluster.sql('select').catch(() => null));
  });

  it('ends a fast stop without a write quorum, and answers no commit that waits', async () => {
    const sessions = await open([{ text: 'insert into t values (1000)' }]);
    await frozen(async () => {
      await sendUntil('SyncRep', sessions);
      const daemon = cluster.computePid()!;
      process.kill(daemon, 'SIGTERM');
      assert.ok(await gone(daemon, PATIENCE_MS));
    });
    await answered(sessions);
    assert.deepEqual(answers(sessions), all(sessions, 'Connection terminated unexpectedly'));
  });
});
