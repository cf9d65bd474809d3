/**
 * Operations that this release cannot replay are refused, or stop ingest with an error: a tablespace outside
 * the data directory is refused before anything is logged; a record that cannot be replayed stops ingest at
 * its LSN, which the status reports, while the WAL continues and nothing beyond is ever served.
 */
import { strict as assert } from 'node:assert';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { ReplicationClient } from '../../src/compute/replication/client.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import type { DbError } from '../../src/base/errors.js';
import { lsn, parseLsn, type Lsn } from '../../src/engine/lsn.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { buildCustomRmgr, type CustomRmgrLibraries } from '../helpers/custom-rmgr.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('e2e: among unsupported operations,', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let libraries: CustomRmgrLibraries;

  before(async () => {
    libraries = await buildCustomRmgr();
    cluster = await TestCluster.start({ storageNodes: 1, writeQuorum: 1 });
  });
  after(async () => {
    await cluster?.destroy();
    await libraries?.remove();
  });
  printOnFailure(() => cluster?.logs());

  it('a tablespace with a location of its own is refused, and leaves nothing behind', async () => {
    const outside = path.join(cluster.root, 'space');
    const data = path.join(cluster.computeDir, 'pgdata');
    const within = path.join(data, 'pg_stat_tmp');
    const { uid, gid } = await fs.stat(data);
    await fs.mkdir(outside);
    await fs.chown(outside, uid, gid);
    for (const location of [outside, outside, within, data]) {
      await assert.rejects(
        cluster.sql(`create tablespace elsewhere location '${location}'`),
        (err: pg.DatabaseError) =>
          err.code === '0A000' &&
          /cannot have a location here/.test(err.message) &&
          /in_place/.test(err.hint ?? ''),
      );
      assert.ok(!(await fs.readdir(location)).some((name) => /^PG_\d/.test(name)));
    }
    assert.deepEqual(await cluster.sql(`select count(*)::int as n from pg_tablespace`), [{ n: 2 }]);
    await cluster.sql('create table kept (id int primary key); insert into kept values (1)');
    await ingestKeepsUp();
    const superuser = await cluster.client();
    await superuser.query('set allow_in_place_tablespaces = on');
    await superuser.query(`create tablespace inside location ''`);
    await superuser.query('create table moved tablespace inside as select 1 as a');
    await ingestKeepsUp();
  });

  it('a backup by copying the files is refused, because most pages are not in them; the server still provides one', async () => {
    const refused = (err: pg.DatabaseError): boolean =>
      err.code === '0A000' && /not a backup here/.test(err.message) && /pg_basebackup/.test(err.hint ?? '');
    const superuser = await cluster.client();
    for (const text of [
      `select pg_backup_start('copy')`,
      `select * from pg_backup_start(label => 'copy', fast => true)`,
      `do $$ begin perform pg_backup_start('copy', true); end $$`,
    ])
      await assert.rejects(superuser.query(text), refused, text);
    const backup = await ReplicationClient.connect({
      socketDir: cluster.socketDir,
      port: cluster.port,
      user: cluster.superuser,
      applicationName: 'backup',
    });
    try {
      await backup.query(`BASE_BACKUP (CHECKPOINT 'fast', WAL false, WAIT false)`);
    } finally {
      backup.destroy();
    }
  });

  it('a record of an extension stops ingest, loudly; the WAL and the session continue', async () => {
    const client = await cluster.client();
    await client.query('create table after (id int primary key, v text)');
    await client.query(
      `create function write_note() returns bigint language c as '${libraries.unregistered}'`,
    );
    await ingestKeepsUp();
    await client.query('select write_note()');
    await client.query(`insert into after values (0, 'beyond it')`);
    const node = await eventually('ingest has stopped', async () => {
      const { storage } = await cluster.status();
      return storage[0]!.problem === null ? null : storage[0]!;
    });
    assert.match(node.problem!, /ingest stopped at [0-9A-F]+\/[0-9A-F]+: .*custom resource manager 129/);
    const { rows } = await client.query<{ before: boolean }>(
      `select $1::pg_lsn <= pg_current_wal_lsn() and $2::pg_lsn <= $1::pg_lsn as before`,
      [/stopped at (\S+):/.exec(node.problem!)![1], node.applied],
    );
    assert.deepEqual(rows, [{ before: true }], 'it must have stopped before a record that exists');
    await client.query(`insert into after select g, 'v' || g from generate_series(1, 1000) g`);
    assert.equal((await client.query('select count(*)::int as n from after')).rows[0].n, 1001);
    const later = await eventually('the log continues', async () => {
      const [now] = (await cluster.status()).storage;
      return parseLsn(now!.commit!) > parseLsn(node.commit!) ? now! : null;
    });
    assert.equal(later.applied, node.applied, 'nothing beyond may be applied');
  });

  it('nothing beyond that record is served', async () => {
    const { storage, volume } = await cluster.status();
    using client = await StorageClient.connect(cluster.storageNodes[0]!, {
      secret: loadSecret(cluster.layout.secret),
      volumeId: volume.id,
      role: 'tool',
      clientId: 'refusals',
    });
    const page = { spcOid: 1663, dbOid: 5, relNumber: 2619, fork: 0, blkno: 0, count: 1 };
    assert.equal((await client.getPages({ ...page, lsn: parseLsn(storage[0]!.applied!) })).length, 8192);
    await assert.rejects(
      client.getPages({ ...page, lsn: parseLsn(storage[0]!.commit!) }),
      /INGEST_STOPPED|cannot replay the WAL beyond/,
    );
  });

  it('a stop waits until a standby outside of the cluster has all, and for no longer', async () => {
    const { socketDir, port, superuser: user } = cluster;
    const standby = await ReplicationClient.connect({ socketDir, port, user, applicationName: 'outside' });
    const { flushLsn, timeline } = await standby.identifySystem();
    await standby.ensureSlot('outside');
    let received = flushLsn;
    const ended = new Promise((resolve, reject) => {
      const handlers = {
        onWal: (begin: Lsn, bytes: Buffer) => {
          received = lsn(begin + bytes.length);
          standby.sendStatus(received);
        },
        onKeepalive: () => standby.sendStatus(received),
        onEnd: resolve,
      };
      standby.startStreaming('outside', flushLsn, timeline, handlers).catch(reject);
    });
    await cluster.stop();
    await ended;
    assert.ok(received > flushLsn, 'it has the checkpoint of the stop');
    standby.destroy();
  });

  it('no start gets past the record without --leave-out', async () => {
    const refused = await cluster.start().then(
      () => assert.fail('it started'),
      (err: DbError) => err,
    );
    assert.match(refused.message, /custom resource manager 129/);
    const [, at] = /--leave-out (\S+)/.exec(`${refused.message} ${refused.hint}`)!;
    const { root } = cluster.layout;
    await startCluster({ root, timeoutMs: PATIENCE_MS, wait: true, leaveOut: parseLsn(at!) });
    assert.deepEqual(await cluster.sql('select count(*)::int as n from after'), [{ n: 1001 }]);
    await cluster.sql('insert into after select g from generate_series(2000, 2999) g');
    await ingestKeepsUp();
    await cluster.amcheck();
  });

  async function ingestKeepsUp(): Promise<void> {
    await eventually('all committed log is ingested', async () => {
      const { storage } = await cluster.status();
      assert.equal(storage[0]!.problem, null);
      return storage[0]!.applied === storage[0]!.commit;
    });
  }
});
