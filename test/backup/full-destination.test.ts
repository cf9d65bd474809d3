/** A destination that is full gets no base backup, after which old ones would be removed. So they go without one. */
import assert from 'node:assert/strict';
import path from 'node:path';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { configureBackup, startBase } from '../../src/cluster/backup/configure.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { buildFaultIo, FaultIo } from '../chaos/fault-io.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { S3Server } from '../helpers/s3-server.js';
import { withEnvironment } from '../helpers/storage-settings.js';

const HOUR_MS = 3_600_000;

describe('a full destination of backups', function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let server: S3Server;
  let node: FaultIo;

  before(async () => {
    server = await S3Server.start();
    Object.assign(process.env, server.environment);
    cluster = await TestCluster.create({ storageNodes: 1 });
    const { root } = cluster;
    node = new FaultIo(await buildFaultIo(root), path.join(root, 'control'), cluster.storageNodes[0]!.dir);
    await withEnvironment(node.environment, () => cluster.startStorage('1'));
    await cluster.start();
  });
  after(async () => {
    for (const name of Object.keys(server?.environment ?? {})) delete process.env[name];
    await cluster?.destroy();
    node?.close();
    await server?.close();
  });

  it('accepts a shorter retention, loses what has expired, and keeps the newest base backup', async () => {
    const { root } = cluster.layout;
    const url = `s3://${server.bucket}/x`;
    const bases = async (): Promise<string[]> =>
      (await restorable(await openCatalog(url, null))).map(({ base }) => base.id);
    await configureBackup(root, { to: url, schedule: null });
    await eventually('a base backup', async () => (await cluster.status()).backup?.base);
    await cluster.sql('create table item (); select pg_switch_wal()');
    await cluster.sql('create table later ()');
    await startBase(root);
    await eventually('another one', async () => (await bases()).length === 2);
    const [, newest] = await bases();

    server.faults = [{ kind: 'full' }];
    await cluster.sql('create table unarchived (); select pg_switch_wal()');
    const [{ at }] = (await cluster.sql('select pg_current_wal_flush_lsn() as at')) as [{ at: string }];
    await eventually('it is reported', async () =>
      /is full/.test((await cluster.status()).backup?.problem ?? ''),
    );
    assert.equal((await bases()).length, 2, 'nothing has expired');

    node.setClock(2 * HOUR_MS);
    await configureBackup(root, { retentionMs: HOUR_MS });
    const uploads = (): number => server.requests.filter((request) => request.startsWith('PUT')).length;
    const before = uploads();
    await eventually('it has failed twice more', () => uploads() >= before + 2);
    assert.equal((await bases()).length, 2, "the node's clock alone expires nothing");

    server.clockMs = 2 * HOUR_MS;
    const { notes } = await configureBackup(root, { retentionMs: HOUR_MS });
    assert.match(notes.join(), /is full.*delete the backups that have expired/);
    await eventually('the older one is gone', async () => (await bases()).length === 1);

    server.faults = [];
    await eventually('the WAL is archived', async () => {
      const [only] = await restorable(await openCatalog(url, null));
      return only!.end >= parseLsn(at);
    });
    assert.deepEqual(await bases(), [newest]);
  });
});
