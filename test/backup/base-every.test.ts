/** A cluster takes a base backup when the configured amount of WAL has gathered, and when it is asked for one. */
import assert from 'node:assert/strict';
import { takeBase } from '../../src/cluster/backup/await-base.js';
import { operationOf } from '../../src/cluster/operation/operation.js';
import { clusterCatalog, configureBackup, startBase } from '../../src/cluster/backup/configure.js';
import { restorable } from '../../src/archive/catalog.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { useDirectory } from '../helpers/fixture.js';

const EVERY = 64 * 1024 * 1024;

describe('base backups of a cluster', function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  const directory = useDirectory();
  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1 });
  });
  after(() => cluster?.destroy());

  it('come after the WAL of --base-every, which other changes keep', async () => {
    const { root } = cluster.layout;
    const to = `file://${directory.dir}`;
    await mustRun(['backup', 'configure', '-D', root, '--to', to, '--schedule=never', '--base-every=64MB']);
    await configureBackup(root, { retentionMs: 86_400_000 });
    const shown = await aurora(['backup', 'show', '-D', root, '--json']);
    assert.deepEqual(JSON.parse(shown.stdout), {
      to,
      encrypted: false,
      schedule: null,
      baseEvery: EVERY,
      retentionMs: 86_400_000,
      maxLagBytes: null,
    });

    const catalog = await clusterCatalog(root);
    const bases = async (): Promise<number[]> => (await restorable(catalog)).map(({ base }) => base.lsn);
    const fillSegment = async (): Promise<number> => {
      await cluster.sql(`select pg_logical_emit_message(true, 'test', '')`);
      return parseLsn(String((await cluster.sql('select pg_switch_wal() as at'))[0]!['at']));
    };
    const first = await eventually('the first base backup', async () => (await bases())[0]);
    while ((await fillSegment()) < first + EVERY);
    const second = await eventually('the second base backup', async () => (await bases())[1]);
    assert.ok(second >= first + EVERY);
    assert.equal((await startBase(root)).baseEvery, EVERY);
  });

  it('that are requested have every acknowledged commit, or are reported as a failure', async () => {
    const commit = async (): Promise<number> => {
      await cluster.sql(`select pg_logical_emit_message(true, 'test', '')`);
      return parseLsn(String((await cluster.sql('select pg_current_wal_flush_lsn() as at'))[0]!['at']));
    };
    const take = async (): Promise<number> =>
      parseLsn((await takeBase(operationOf({ root: cluster.layout.root }))).lsn);
    const first = await commit();
    assert.ok((await take()) >= first);
    // The node may or may not have heard that the last WAL is committed.
    const last = await commit();
    process.kill(cluster.computePid()!, 'SIGKILL');
    await take().then(
      (at) => assert.ok(at >= last),
      (err: Error) => assert.match(err.message, /may lack the last commits/),
    );
  });
});
