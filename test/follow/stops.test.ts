/** A follower says why the source's commits do not become readable, and continues whenever that is possible. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { storedMinimalWal, writeRefusal } from '../../src/compute/replication/refusal.js';
import type { FollowStatus } from '../../src/compute/follow/status.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { aurora } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('a follower whose source changes', function () {
  this.timeout(240_000);
  useColdStarts();
  this.bail(true);
  const servers: PlainPostgres[] = [];
  let source: PlainPostgres;
  let cluster: TestCluster;
  let url: string;
  let rows = 0;

  const until = (what: string, holds: (status: FollowStatus) => unknown): Promise<FollowStatus> =>
    eventually(what, async () => {
      const status = await cluster.manager.follow.status();
      return holds(status) ? status : null;
    });
  const slots = (server = source): Promise<unknown[]> =>
    server.sql('select from pg_replication_slots where invalidation_reason is null');
  const count = async (server: Pick<TestCluster, 'sql'>): Promise<unknown> =>
    (await server.sql('select count(*)::int from t'))[0]!['count'];

  async function assertFollows(): Promise<void> {
    await source.sql('insert into t values (1)');
    rows++;
    await eventually('the row arrives', async () => (await count(cluster).catch(() => 0)) === rows);
    await until('it streams', ({ state }) => state === 'streaming');
  }

  async function set(name: string, value: string): Promise<void> {
    await source.sql(`alter system set ${name} = '${value}'`);
    await source.sql('select pg_reload_conf()');
  }

  before(async () => {
    source = await startPlainPostgres({ initdbArgs: ['--wal-segsize=1'] });
    servers.push(source);
    await source.sql('create table t (n int)');
    await set('wal_keep_size', '64MB');
    cluster = await TestCluster.place();
    url = `host=${source.socketDir} user=postgres`;
    await cluster.manager.follow.start(url, { port: await freePort(), storageNodes: 1, checkpoint: 'fast' });
    cluster.poll();
  });
  printOnFailure(() => cluster.logs(30));
  after(async () => {
    await cluster?.destroy();
    for (const server of servers) await server.destroy();
  });

  it('is not healthy while replay is paused, and warns when it may be a synchronous standby', async () => {
    await cluster.sql('select pg_wal_replay_pause()');
    await source.sql('insert into t values (1)');
    rows++;
    await set('synchronous_standby_names', '*');
    const status = await until('it notices', ({ state, warning }) => state === 'stalled' && warning);
    assert.match(status.problem!, /replay on main stands still/);
    assert.ok(parseLsn(status.replayedLsn!) < parseLsn(status.receivedLsn));
    const { stdout, status: exit } = await aurora(['status', '--check', '-D', cluster.layout.root]);
    assert.match(stdout, /warning: with synchronous_standby_names = '\*'[^]* follower /);
    assert.equal(exit, 1);
    await set('synchronous_standby_names', '');
    await cluster.sql('select pg_wal_replay_resume()');
    await assertFollows();
  });

  it('replaces a slot that was invalidated, once the source has the WAL again', async () => {
    await cluster.stop();
    const wal = path.join(source.dataDir, 'pg_wal');
    const archive = path.join(source.socketDir, 'archive');
    for (let i = 0; i < 3; i++)
      await source.sql("select pg_logical_emit_message(false, 'p', ''), pg_switch_wal()");
    await fs.cp(wal, archive, { recursive: true });
    await set('wal_keep_size', '0');
    await set('max_slot_wal_keep_size', '0');
    await eventually('the slot is invalidated', async () => {
      await source.sql('checkpoint');
      return (await slots()).length === 0;
    });
    await set('wal_keep_size', '64MB');
    await set('max_slot_wal_keep_size', '-1');
    await cluster.start();
    const { hint } = await until('the WAL is gone', ({ code }) => code === 'FOLLOW_WAL_GONE');
    assert.match(hint!, /If an archive .* Otherwise make a new copy/);
    await source.stop();
    const present = await fs.readdir(wal);
    for (const name of await fs.readdir(archive))
      if (!present.includes(name)) await fs.rename(path.join(archive, name), path.join(wal, name));
    for (const name of await fs.readdir(wal)) await giveTo(source.install, path.join(wal, name));
    await source.start();
    await assertFollows();
    assert.equal((await slots()).length, 1);
  });

  it('keeps its slot while only a former primary answers, and prefers the successor', async () => {
    const former = source;
    await former.stop();
    const { hint } = await until('it is refused', ({ hint: said }) => said);
    assert.doesNotMatch(hint!, /password|REPLICATION/);
    const settings = { restore_command: 'false' };
    source = await startPlainPostgres({ settings, copyOf: former.dataDir, signalFile: 'recovery.signal' });
    servers.push(source);
    await eventually(
      'the promotion',
      async () => (await source.sql('select where not pg_is_in_recovery()'))[0],
    );
    url = `host=${former.socketDir},${source.socketDir} user=postgres`;
    await cluster.manager.follow.start(url);
    await assertFollows();
    await source.stop();
    await former.start();
    const { problem } = await until('it fails', ({ state }) => state === 'failed');
    assert.match(problem!, /is a former primary/);
    assert.equal((await slots(former)).length, 1);
    await source.start();
    await assertFollows();
    await former.stop();
  });

  it('makes nothing of stored WAL that is refused', async () => {
    const { receivedLsn } = await cluster.manager.follow.status();
    await assertFollows();
    const { id } = (await cluster.status()).volume;
    await cluster.stop();
    await writeRefusal(cluster.layout.follow, id, storedMinimalWal(parseLsn(receivedLsn)));
    await cluster.start();
    await until('it fails', ({ state }) => state === 'failed');
    const refused = { code: 'FOLLOW_REFUSED' };
    await assert.rejects(cluster.manager.follow.promote({ force: true }), refused);
    await assert.rejects(cluster.manager.branches.create('wrong', { start: false }), refused);
    await assert.rejects(
      cluster.manager.computes.startAsOf('wrong', (await cluster.status()).volume.commitLsn!),
      refused,
    );
    await cluster.stop();
    await fs.rm(path.join(cluster.layout.follow, `refusal-${id}.json`));
    await cluster.start();
    await assertFollows();
  });

  it('stops before WAL of wal_level = minimal, also after a restart, and is promoted only by force', async () => {
    await set('wal_level', 'minimal');
    await set('max_wal_senders', '0');
    await source.stop();
    const slotsDir = path.join(source.dataDir, 'pg_replslot');
    for (const slot of await fs.readdir(slotsDir))
      await fs.rm(path.join(slotsDir, slot), { recursive: true });
    await source.start();
    await source.sql('begin; truncate t; insert into t select generate_series(1, 100000); commit');
    await source.sql('alter system reset wal_level');
    await source.sql('alter system reset max_wal_senders');
    await source.stop();
    await source.start();
    const { problem } = await until('it stops', ({ code }) => code === 'FOLLOW_REFUSED');
    assert.match(problem!, /wal_level = minimal/);
    await source.stop();
    await cluster.manager.restart();
    assert.equal((await until('it knows', ({ state }) => state === 'failed')).problem, problem);
    await assert.rejects(cluster.manager.follow.promote(), /could lose transactions: .*minimal/);
    await cluster.manager.follow.promote({ force: true });
    assert.equal(await count(cluster), rows);
  });
});
