/**
 * An extension with a resource manager of its own: initdb, start -o and ALTER SYSTEM refuse it by name,
 * before PostgreSQL accepts a client; a start goes without a stored one. Should a record of one get into the
 * WAL all the same, ingest stops right before it, and the status says why.
 */
import { strict as assert } from 'node:assert';
import { copyFile } from 'node:fs/promises';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { isDbError } from '../../src/base/errors.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { buildCustomRmgr, type CustomRmgrLibraries } from '../helpers/custom-rmgr.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('e2e: custom resource managers', function () {
  this.timeout(120_000);
  let libraries: CustomRmgrLibraries;
  let cluster: TestCluster;

  before(async () => {
    libraries = await buildCustomRmgr();
    cluster = await TestCluster.create({ storageNodes: 1, writeQuorum: 1 });
  });
  after(async () => {
    await cluster?.destroy();
    await libraries?.remove();
  });
  printOnFailure(() => cluster?.logs());

  const start = (settings: Record<string, string>): Promise<unknown> =>
    startCluster({ root: cluster.layout.root, timeoutMs: 60_000, wait: true, settings });
  const refused = (err: unknown): boolean =>
    isDbError(err, 'COMPUTE_CUSTOM_RMGR') && /"test notes" \(id 129\)/.test(err.message);

  it('are refused by initdb', async () => {
    const initdbArgs = ['-c', `shared_preload_libraries=${libraries.registered}`];
    await assert.rejects(TestCluster.create({ storageNodes: 1, writeQuorum: 1, initdbArgs }), refused);
  });

  it('are refused by start -o and ALTER SYSTEM, and left out by a start that finds one stored', async () => {
    await assert.rejects(
      start({ shared_preload_libraries: `auto_explain,${libraries.registered}` }),
      refused,
    );
    assert.equal(cluster.postgresPid(), null);
    await start({ shared_preload_libraries: 'auto_explain' });
    await assert.rejects(
      cluster.sql(`alter system set shared_preload_libraries = '${libraries.registered}'`),
      /"test notes" \(id 129\)/,
    );
    const installedLater = `${libraries.registered}.later.so`;
    await cluster.sql(`alter system set shared_preload_libraries = '${installedLater}'`);
    await cluster.stop();
    await copyFile(libraries.registered, installedLater);
    await start({});
    assert.match((await cluster.status()).computes[0]!.problem!, /it is left out .*"test notes"/);
    await cluster.sql('alter system reset shared_preload_libraries');
    assert.deepEqual(await cluster.sql('show shared_preload_libraries'), [{ shared_preload_libraries: '' }]);
  });

  it('stop ingest before their first record; the status names it, and the WAL continues', async () => {
    await cluster.sql(
      `create function write_note() returns bigint language c as '${libraries.unregistered}'`,
    );
    const [{ end }] = (await cluster.sql('select write_note()::text as end')) as [{ end: string }];
    await cluster.sql('create table later as select 1 as a');
    const node = await eventually('ingest has stopped', async () => {
      const [first] = (await cluster.status()).storage;
      return first!.problem === null ? null : first!;
    });
    assert.match(node.problem!, /ingest stopped at [0-9A-F]+\/[0-9A-F]+: .*custom resource manager 129/);
    const stoppedAt = parseLsn(/stopped at (\S+):/.exec(node.problem!)![1]!);
    assert.ok(parseLsn(node.applied!) <= stoppedAt && stoppedAt < Number(end), `${node.problem} ${end}`);
    await eventually('the log continues', async () => {
      const [now] = (await cluster.status()).storage;
      return parseLsn(now!.commit!) > Number(end) && now!.applied === node.applied;
    });
  });
});
