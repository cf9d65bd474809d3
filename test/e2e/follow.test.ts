/** A cluster follows a plain PostgreSQL: the checks, the two tables of docs/reference/STATE.md, faults, and the ways in which following ends. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import pg from 'pg';
import type { FollowOptions } from '../../src/cluster/manager/follow.js';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { errorMessage } from '../../src/base/errors.js';
import { parseLsn } from '../../src/engine/lsn.js';
import type { TopReport } from '../../src/inspect/live/top.js';
import { aurora } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { PASSWORD, startFollowedServer, type FollowedServer } from '../helpers/followed-server.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { metric, metricsOfCompute } from '../helpers/prometheus.js';
import { difference, exactFingerprint } from '../helpers/sql-fingerprint.js';
import { thorough } from '../helpers/thorough.js';
import { DISABLED, EMPTY, hasValue, holds, NONE, PAGE, tableOf, UNREADABLE } from '../states/table.js';
import { printOnFailure } from '../helpers/fixture.js';

const env = { PGPASSWORD: PASSWORD };
type Sql = Pick<TestCluster, 'sql'>;

const valueOf = async (server: Sql, text: string): Promise<string> =>
  String(Object.values((await server.sql(text))[0] ?? { NONE })[0]);

/** A query for each row of the first table. */
const STATE: Record<string, string> = {
  'committed rows': 'select md5(string_agg(t::text, null order by n)) from t',
  subscription: `select case when subenabled then 'enabled' else '${DISABLED}' end from pg_subscription`,
  'replication slot': "select slot_name from pg_replication_slots where slot_name = 'theirs'",
  'prepared transaction': 'select gid from pg_prepared_xacts',
  sequence: 'select last_value from t_n_seq',
  'unlogged table': `select coalesce(min(n)::text, '${EMPTY}') from scratch`,
  'settings files, ALTER SYSTEM': 'show lock_timeout',
  'roles, passwords': "select rolpassword from pg_authid where rolname = 'replicator'",
  timeline: 'select timeline_id from pg_control_checkpoint()',
};

async function stateOf(server: Sql): Promise<Record<string, string>> {
  const state: Record<string, string> = {};
  for (const [kind, text] of Object.entries(STATE))
    state[kind] = await valueOf(server, text).catch((err: unknown) => {
      assert.match(errorMessage(err), /unlogged relations during recovery/);
      return UNREADABLE;
    });
  return state;
}

function assertColumn(name: string, source: Record<string, string>, found: Record<string, string>): void {
  const [head, ...rows] = tableOf(PAGE, 'State of the source');
  assert.deepEqual(
    rows.map(([kind]) => kind),
    Object.keys(STATE),
  );
  for (const row of rows) {
    const [kind, word] = [row[0]!, row[head!.indexOf(name)]!];
    const values = { before: source[kind]!, source: source[kind]!, after: found[kind]! };
    assert.notEqual(values.source, NONE, kind);
    if (hasValue(word)) assert.ok(holds(word, values), `${kind} is not ${word}: ${JSON.stringify(values)}`);
  }
}

/** The sessions of TestCluster go to one port, while the follower's changes with its compute. */
function serverAt(cluster: TestCluster, port: () => Promise<number> | number): Sql {
  return {
    async sql(text) {
      const client = new pg.Client({ host: cluster.socketDir, port: await port(), user: 'postgres' });
      client.on('error', () => undefined); // the query throws it
      await client.connect();
      return (await client.query<Record<string, unknown>>(text).finally(() => client.end())).rows;
    },
  };
}

async function follow(cluster: TestCluster, url: string, more: FollowOptions = {}): Promise<void> {
  const port = await freePort();
  await cluster.manager.follow.start(url, { env, port, storageNodes: 1, checkpoint: 'fast', ...more });
  cluster.poll();
}

/** Writes a row, and waits until `main` shows it. */
async function assertFollows(source: Sql, main: Sql): Promise<void> {
  const n = await valueOf(source, "insert into t (s) values ('probe') returning n");
  const shows = (): Promise<unknown> => main.sql(`select from t where n = ${n}`).then(([row]) => row);
  await eventually(`row ${n} arrives`, () => shows().catch(() => false));
}

const TABLE = 'create table t (n serial primary key, s text)';
const ourSlots = (source: Sql): Promise<unknown[]> =>
  source.sql("select from pg_replication_slots where slot_name like 'aurora%'");

describe('a cluster that follows PostgreSQL', function () {
  this.timeout(300_000);
  this.bail(true);
  let source: FollowedServer;
  let cluster: TestCluster;
  let main: Sql;
  let subscribers = 0;
  const publisher = net.createServer((socket) => {
    subscribers++;
    socket.destroy();
  });
  const primaryName = async (): Promise<string> => (await cluster.status()).computes[0]!.name;

  before(async () => {
    await once(publisher.listen(0, '127.0.0.1'), 'listening');
    // The source's own subscription has no worker, so that any connection to the publisher is ours.
    source = await startFollowedServer({ settings: { max_logical_replication_workers: '0' } });
    const outside = path.join(source.socketDir, 'space=1');
    await fs.mkdir(outside);
    await giveTo(source.install, outside);
    await source.sql('alter system set max_prepared_transactions = 2');
    await source.stop();
    await source.start();
    const { port } = publisher.address() as net.AddressInfo;
    for (const text of [
      `create tablespace outside location '${outside}'`,
      `${TABLE} tablespace outside; insert into t (s) select md5(g::text) from generate_series(1, 5000) g`,
      'create unlogged table scratch as select 1 as n; create index on t (s); create extension amcheck',
      `create subscription sub connection 'host=127.0.0.1 port=${port}' publication p with (connect = false)`,
      'alter subscription sub enable',
      "select pg_create_physical_replication_slot('theirs')",
      "begin; insert into t (s) values ('prepared'); prepare transaction 'open'",
      "alter system set lock_timeout = '77s'",
      "alter system set primary_conninfo = 'password=of-a-former-standby'",
      'select pg_reload_conf()',
    ])
      await source.sql(text);
    cluster = await TestCluster.place();
    main = serverAt(cluster, async () => (await cluster.status()).computes[0]!.port);
  });
  printOnFailure(() => (existsSync(cluster.layout.manifest) ? cluster.logs() : ''));
  after(async () => {
    await cluster.destroy();
    await source.destroy();
    publisher.close();
  });

  it('leaves nothing behind when it refuses a source, or the copy fails', async () => {
    const withPassword = source.url.replace('@', ':x@');
    const { stderr } = await aurora(['follow', 'start', withPassword, '-D', cluster.layout.root]);
    assert.match(stderr, /visible in the list of processes/);
    await assert.rejects(
      follow(cluster, source.url, { env: { PGPASSWORD: 'x' } }),
      /password authentication failed/,
    );
    await assert.rejects(follow(cluster, source.url, { maxRate: '1' }), { code: 'FOLLOW_COPY_FAILED' });
    const standbys = async (change: string, value: string): Promise<void> => {
      await source.sql(`alter system ${change}`);
      await source.sql('select pg_reload_conf()');
      await eventually(
        'the reload',
        async () => (await valueOf(source, 'show synchronous_standby_names')) === value,
      );
    };
    await standbys("set synchronous_standby_names = 'ANY 1 (*)'", 'ANY 1 (*)');
    await assert.rejects(follow(cluster, source.url), /its commits could wait for us/);
    await standbys('reset synchronous_standby_names', '');
    await source.sql("update pg_extension set extname = 'absent' where extname = 'amcheck'");
    await assert.rejects(follow(cluster, source.url), /extension absent is not in /);
    await source.sql("update pg_extension set extname = 'amcheck' where extname = 'absent'");
    assert.deepEqual(await ourSlots(source), []);
    assert.ok(!existsSync(cluster.layout.root));
  });

  it('copies a server that is being written, and keeps its passwords out of the volume and the logs', async () => {
    const warnings: string[] = [];
    const copying = follow(cluster, source.url, {
      env: {},
      askPassword: () => Promise.resolve(PASSWORD),
      storageNodes: 3,
      warn: (line) => warnings.push(line),
    });
    const isDone = new AbortController();
    const end = (): void => isDone.abort();
    copying.then(end, end);
    while (!isDone.signal.aborted)
      await source.sql(
        'update t set s = md5(s) where n = (select (random() * 4000)::int); select pg_sleep(0.05)',
      );
    await copying;
    assert.match(
      warnings.join('\n'),
      /can fill the source's disk[^]*are empty here: postgres.public.scratch/,
    );
    await assertFollows(source, main);
    assertColumn('follow start', await stateOf(source), await stateOf(main));
    const grep = ['-rlF', '-D', 'skip', '-e', 'secret:7', '-e', 'of-a-former-standby', cluster.layout.root];
    assert.equal(spawnSync('grep', grep).stdout.toString(), `${cluster.layout.follow}/source.json\n`);
    assert.equal((await fs.stat(`${cluster.layout.follow}/source.json`)).mode & 0o777, 0o600);
    const { stdout } = await aurora(['status', '-D', cluster.layout.root]);
    assert.match(stdout, /main is read-only[^]*following localhost:\d+: streaming/);
  });

  /** Restores the backups, once they have all WAL, into a cluster that is writable. */
  async function assertRestores(rows: string): Promise<void> {
    const end = parseLsn((await cluster.status()).volume.commitLsn!);
    await eventually('the WAL is archived', async () => {
      const { archivedLsn } = (await cluster.status()).backup!;
      return archivedLsn && parseLsn(archivedLsn) >= end;
    });
    await using restored = await TestCluster.place();
    const args = ['-D', restored.layout.root, '--storage-nodes', '1', '-p', String(await freePort())];
    const { stderr } = await aurora(['restore', `file://${cluster.root}/backups`, ...args]);
    assert.ok(existsSync(restored.layout.manifest), stderr);
    restored.poll();
    // The backups are not encrypted, so they lack the private key.
    await assert.rejects(restored.start(), /TLS is not weakened/);
    await restored.manager.start({ settings: { ssl: 'off' } });
    assert.equal(await valueOf(restored, STATE['committed rows']!), rows);
    await restored.sql('insert into t default values');
  }

  const OPERATIONS: Record<string, () => Promise<unknown>> = {
    restart: () => cluster.manager.restart(),
    async promote() {
      await cluster.manager.computes.addReplica('second');
      assert.equal(await valueOf(main, 'show work_mem'), '13MB');
      await cluster.manager.computes.promote('second');
    },
    async failover() {
      await eventually('the former follower is a replica', async () =>
        (await cluster.status()).computes.every(({ state }) => state === 'running'),
      );
      process.kill(cluster.computePid('second')!, 'SIGKILL');
      await eventually('the replica takes over', async () => (await primaryName()) === 'compute1');
      await cluster.manager.computes.removeReplica('second');
    },
    async reboot() {
      await cluster.close();
      await cluster.start();
    },
    members: () => cluster.manager.storage.replace('3'),
    async 'branch create'() {
      const branch = await cluster.branch('copy');
      assert.equal(await valueOf(branch, 'show work_mem'), '13MB');
      assert.equal(await valueOf(branch, STATE['subscription']!), DISABLED);
      const [theirs, ours] = [await source.client(), await branch.client()];
      const isOurs = (line: string): boolean => /^rows: (public\.)?t /.test(line);
      const lines = [
        (await exactFingerprint(theirs)).filter(isOurs),
        (await exactFingerprint(ours)).filter(isOurs),
      ];
      assert.equal(lines[0]!.length, 1);
      assert.equal(difference(lines[0]!, lines[1]!, ['source', 'branch']), '');
      await branch.amcheck();
      await branch.stop();
    },
    async '--as-of'() {
      const { receivedLsn } = await cluster.manager.follow.status();
      const rows = await valueOf(source, STATE['committed rows']!);
      await source.sql('delete from t where n < 10');
      const { port } = await cluster.manager.computes.startAsOf('then', receivedLsn);
      assert.equal(
        await valueOf(
          serverAt(cluster, () => port),
          STATE['committed rows']!,
        ),
        rows,
      );
      await cluster.manager.computes.stop('then');
    },
    async 'restore URL'() {
      await fs.mkdir(path.join(cluster.root, 'backups'));
      await cluster.manager.backups.configure({ to: `file://${cluster.root}/backups` });
      await cluster.manager.backups.startAndWait();
      await assertFollows(source, main);
      await assertRestores(await valueOf(source, STATE['committed rows']!));
    },
    sleep: () => cluster.manager.computes.suspend('primary'),
    'restore --to': () => cluster.manager.restore('copy'),
    upgrade: () => cluster.manager.upgrade(18),
  };

  it('keeps its own settings', async () => {
    const workers = { name: 'max_logical_replication_workers', value: '4' };
    await cluster.manager.settings.set([{ name: 'work_mem', value: '13MB' }, workers]);
    await eventually('the reload', async () => (await valueOf(main, 'show work_mem')) === '13MB');
    await assert.rejects(main.sql('delete from t'), /read-only/);
  });

  // One record of its own would end following for good, so each next row shows that there is none.
  const [[, ...operations] = [], [, ...words] = []] = tableOf(PAGE, 'While main follows');
  operations.forEach((name, i) =>
    // WAL is archived only every ten seconds.
    (name === 'restore URL' ? thorough : it)(`continues after ${name}`, async () => {
      if (words[i] === 'refused') await assert.rejects(OPERATIONS[name]!(), { code: 'VOLUME_FOLLOWING' });
      else await OPERATIONS[name]!();
      await assertFollows(source, main);
    }),
  );

  it('shows the age of its data while the source is away, and refuses a promotion that could lose some', async () => {
    const { follow: following, branches } = cluster.manager;
    await assert.rejects(following.promote(), /the source at .* is running/);
    await source.stop('immediate');
    await eventually('it notices', async () => {
      const { state, lagMs } = await following.status();
      return state === 'connecting' && lagMs > 0;
    });
    const metrics = await metricsOfCompute(cluster.socketDir, await primaryName());
    assert.equal(metric(metrics, 'aurora_compute_following'), 1);
    assert.equal(metric(metrics, 'aurora_compute_follow_streaming'), 0);
    assert.ok(metric(metrics, 'aurora_compute_follow_lag_bytes') >= 0);
    const seconds = metric(metrics, 'aurora_compute_follow_lag_seconds');
    const top = await aurora(['top', '--once', '--json', '-i', '0.2', '-D', cluster.layout.root]);
    const { lagMs } = (JSON.parse(top.stdout) as TopReport).computes[0]!;
    assert.ok(seconds > 0 && lagMs! > seconds * 1000, `${seconds} s, and then ${lagMs} ms`);
    await assert.rejects(following.promote(), /does not end with a shutdown checkpoint/);
    const { notice } = await branches.create('stale', { start: false });
    assert.match(notice[0]!, /^warning: the data is .* behind .*, which is not being followed/);
    await source.start();
    await source.sql('insert into scratch values (1)');
    await assertFollows(source, main);
  });

  it('drops its slot when it stops, and can continue', async () => {
    await cluster.manager.follow.stop();
    assert.deepEqual(await ourSlots(source), []);
    assert.equal((await cluster.manager.follow.status()).state, 'stopped');
    await follow(cluster, source.url);
    await assertFollows(source, main);
  });

  it('is promoted with all that the source had, and its replica continues', async () => {
    const { port } = await cluster.manager.computes.addReplica('reader');
    const before = await stateOf(source);
    await source.stop();
    const { notice, lsn } = await cluster.manager.follow.promote();
    assert.match(notice.join('\n'), /ALTER SUBSCRIPTION[^]*pg_drop_replication_slot[^]*vacuumdb/);
    assertColumn('follow promote', before, await stateOf(main));
    assert.equal(await valueOf(main, 'show work_mem'), '13MB');
    assert.equal((await cluster.manager.follow.promote()).lsn, lsn);
    await assert.rejects(cluster.manager.follow.status(), { code: 'VOLUME_NOT_FOLLOWING' });
    await assertFollows(
      main,
      serverAt(cluster, () => port),
    );
    assert.ok(!existsSync(`${cluster.layout.follow}/source.json`));
    assert.equal(subscribers, 0);
  });

  thorough('restores backups that began before its promotion', async () =>
    assertRestores(await valueOf(main, STATE['committed rows']!)),
  );
});

describe('a cluster whose source goes wrong', function () {
  this.timeout(300_000);
  const cleanUps: (() => Promise<void>)[] = [];
  let cluster: TestCluster;
  printOnFailure(() => cluster.logs());
  after(async () => {
    for (const step of cleanUps.reverse()) await step();
  });

  it('stops at a standby that was promoted behind it, rewinds, and stops again when WAL is gone', async () => {
    const settings = { restore_command: 'false' };
    const first = await startPlainPostgres({ settings });
    cluster = await TestCluster.place();
    cleanUps.push(first.destroy, () => cluster.destroy());
    await first.sql(TABLE);
    // As on Debian.
    const rules = path.join(first.socketDir, 'pg_hba.conf');
    await first.sql(`alter system set hba_file = '${rules}'`);
    await first.stop();
    await fs.rename(path.join(first.dataDir, 'pg_hba.conf'), rules);
    await first.start();
    await follow(cluster, `host=${first.socketDir} user=postgres`);
    await first.stop();
    const second = await startPlainPostgres({
      settings,
      copyOf: first.dataDir,
      signalFile: 'recovery.signal',
    });
    cleanUps.push(second.destroy);
    await first.start();
    await first.sql("insert into t (s) values ('lost')");
    await assertFollows(first, cluster);
    await first.stop();

    const url = `host=${first.socketDir},${second.socketDir} user=postgres`;
    await assert.rejects(follow(cluster, url), { code: 'FOLLOW_DIVERGED' });
    assert.equal((await cluster.manager.follow.status()).state, 'failed');
    assert.equal((await ourSlots(second)).length, 1, 'the rewind needs its WAL');
    await follow(cluster, url, { rewinds: true });
    await assertFollows(second, cluster);
    assert.deepEqual(await cluster.sql("select from t where s = 'lost'"), []);

    await assert.rejects(cluster.manager.follow.stop(), /may be left on the source/);
    for (let i = 0; i < 2; i++)
      await second.sql('insert into t default values; select pg_switch_wal(); checkpoint');
    await assert.rejects(follow(cluster, url), { code: 'FOLLOW_WAL_GONE' });
    assert.deepEqual(await ourSlots(second), []);
    await assert.rejects(cluster.manager.follow.promote(), { code: 'FOLLOW_INCOMPLETE' });
    const { notice } = await cluster.manager.follow.promote({ force: true });
    assert.match(notice.join('\n'), /pg_hba.conf is not the source's/);
    await cluster.sql('insert into t default values');
  });
});
