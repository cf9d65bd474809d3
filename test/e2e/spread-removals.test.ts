/** Removals from a spread cluster that run at once, meet a full disk or an unfinished branch, or end history. */
import assert from 'node:assert/strict';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { createBranch } from '../../src/cluster/branches/create/create.js';
import { addMember, removeMember, replaceMember } from '../../src/cluster/change-members.js';
import { configurePlacement } from '../../src/cluster/spread/configure.js';
import { clusterStatus } from '../../src/cluster/status/status.js';
import type { DbError } from '../../src/base/errors.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { settled } from '../helpers/spread.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

describe('e2e: in a spread cluster,', function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let root: string;
  let said: string[];

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 5, copies: 3 });
    root = cluster.layout.root;
    await cluster.sql('create table t as select generate_series(1, 1000) i');
  });
  after(() => cluster?.destroy());
  beforeEach(() => (said = []));
  printOnFailure(
    () => said,
    () => cluster?.logs(12),
  );

  const progress = (line: string): void => void said.push(line);
  const options = () => ({ root, timeoutMs: 4 * PATIENCE_MS, force: false, deleteData: true, progress });
  const run = (...args: string[]) => aurora(args, { env: { AURORA_HOME: root, AURORA_RESTART: 'off' } });
  const warnings = (): string => said.filter((line) => line.startsWith('warning')).join('\n');

  it('a drain says that a full disk is in its way, and more copies are refused meanwhile', async () => {
    await cluster.killStorage('4');
    const env = {
      AURORA_HOME: root,
      AURORA_RESTART: 'off',
      AURORA_STORAGE_SETTINGS: '{"disk": {"reserveBytes": 1e15}}',
    };
    await mustRun(['storage', 'start', '4'], { env });
    const stop = new AbortController();
    const removal = removeMember({
      ...options(),
      id: '5',
      cancellation: stop.signal,
      progress: (line) =>
        /the disk of node 4 is full.*node 5 waits for free disk space on node 4|no room on node 4/.test(
          line,
        ) && stop.abort(),
    });
    await assert.rejects(removal, { code: 'INTERRUPTED' });
    await assert.rejects(configurePlacement(root, { copies: 5 }), { code: 'MEMBER_CHANGING' });
    await cluster.killStorage('4');
    succeeded(await run('storage', 'start', '4'));
    await addMember({ ...options(), id: '5' });
    await settled(cluster);
  });

  it('only two of four removals at once are allowed, and the others drain nothing', async () => {
    const before = (await clusterStatus(root)).history!.lsn;
    const results = await Promise.allSettled(
      ['1', '2', '3', '4'].map((id) => removeMember({ ...options(), id })),
    );
    assert.deepEqual(
      results.flatMap((result) => (result.status === 'rejected' ? (result.reason as DbError).code : [])),
      ['MEMBER_TOO_FEW', 'MEMBER_TOO_FEW'],
    );
    await settled(cluster, ({ draining }) => draining.length === 0);
    const { placement, volume, history } = await clusterStatus(root);
    assert.deepEqual([placement!.fewestCopies, volume.copies], [3, 3]);
    if (history!.lsn !== before) assert.match(warnings(), /the history begins/);
  });

  it('replacements remove an unfinished branch, and warn before the history ends, which status then shows', async () => {
    const branch = { root, from: { name: 'main', moment: null }, expiresAt: null, progress };
    await createBranch({ ...branch, name: 'half', leaveUnfinished: () => Promise.resolve() });
    const past = (await cluster.sql('select pg_current_wal_flush_lsn()::text as lsn'))[0]!['lsn'] as string;
    await cluster.sql('truncate t');
    // A copy from a node that has not applied this would still have the earlier state.
    await eventually('all nodes have applied it', async () =>
      (await clusterStatus(root)).storage.every(({ applied }) => parseLsn(applied!) > parseLsn(past)),
    );
    let hasHistory = true;
    for (const { id } of (await clusterStatus(root)).storage) {
      await cluster.sql('insert into t values (1)');
      said = [];
      const before = (await clusterStatus(root)).history!.lsn;
      await replaceMember({ ...options(), id: 'auto', old: id });
      assert.deepEqual(readRegistry(root).all, []);
      const { history } = await clusterStatus(root);
      hasHistory = parseLsn(history!.lsn) <= parseLsn(past);
      if (!hasHistory) break;
      // Depending on which removals won above, this node alone may have had states from before `past`.
      assert.equal(warnings() !== '', history!.lsn !== before, `from ${before} to ${history!.lsn}`);
      assert.equal(
        (await run('psql', '--as-of', past, '-Atc', 'select count(*) from t', 'postgres')).stdout,
        '1000\n',
      );
    }
    assert.equal(hasHistory, false);
    assert.match(warnings(), /^warning: without storage node \d, the history begins /);
    const { history } = await clusterStatus(root);
    for (const moment of [history!.lsn, history!.since!]) {
      succeeded(await run('psql', '--as-of', moment, '-Atc', 'select count(*) from t', 'postgres'));
    }
  });

  it('status --check fails while there are fewer nodes than copies', async () => {
    await settled(cluster);
    succeeded(await run('status', '--check'));
    assert.match((await run('storage', 'configure', '--copies', '4')).stderr, /fewer than 4 copies/);
    const { status, stdout } = await run('status', '--check');
    assert.equal(status, 1);
    assert.match(stdout, /fewer than 4 copies\n.*Add a storage node/);
  });
});
