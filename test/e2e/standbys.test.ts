/** Ordinary standbys get the full-page images with which they repair torn pages, and other clusters log none. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { promote } from '../../src/cluster/computes/promote.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { testPostgres } from '../helpers/major.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { thorough } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const run = promisify(execFile);

describe('an ordinary standby', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let standby: PlainPostgres | undefined;

  before(async () => {
    const initdbArgs = ['--wal-segsize=1', '-c', 'autovacuum=off'];
    cluster = await TestCluster.start({ storageNodes: 1, initdbArgs });
    await cluster.sql('create table t with (fillfactor = 20) as select 0 as n from generate_series(1, 10)');
  });
  after(async () => {
    await standby?.destroy();
    await cluster?.destroy();
  });
  printOnFailure(() => cluster.logs(30));

  const directory = (name: string): string => path.join(path.dirname(cluster.layout.root), name);
  const program = async (name: string, port: number, ...args: string[]): Promise<unknown> =>
    run(path.join((await testPostgres()).bindir, name), [
      '-h',
      '127.0.0.1',
      '-p',
      String(port),
      '-U',
      cluster.superuser,
      ...args,
    ]);
  const baseBackup = (name: string, ...args: string[]): Promise<unknown> =>
    program('pg_basebackup', cluster.port, '-D', directory(name), '-N', '-c', 'fast', ...args);

  /** Changes the table's only page, and tells whether the WAL has got an image of it. */
  async function logsImage(of: Pick<TestCluster, 'sql'> = cluster): Promise<boolean> {
    await of.sql('select from t; checkpoint');
    const [row] = await of.sql('explain (analyze, wal, format json) update t set n = n + 1');
    return (row!['QUERY PLAN'] as [{ Plan: Record<string, number> }])[0].Plan['WAL FPI']! > 0;
  }

  async function caughtUp(): Promise<void> {
    const sum = 'select sum(n)::int from t';
    const [wanted] = await cluster.sql(sum);
    await eventually(
      'the standby has the rows',
      async () => (await standby!.sql(sum))[0]!['sum'] === wanted!['sum'],
    );
  }

  it('is not assumed after the base backup of a cluster that follows', async () => {
    await baseBackup('follower', '-d', 'application_name=aurora_follower_1');
    assert.equal(await logsImage(), false);
  });

  it('gets images from its base backup on, before it has ever connected', async () => {
    await baseBackup('base', '-R', '-X', 'fetch');
    assert.equal(await logsImage(), true);
    assert.deepEqual(await cluster.sql('show full_page_writes'), [{ full_page_writes: 'on' }]);
    await cluster.sql('select pg_reload_conf()');
    assert.equal(await logsImage(), true);
  });

  it('repairs a torn page that a new primary has changed while the standby was away', async () => {
    const settings = { wal_retrieve_retry_interval: '100ms', checkpoint_timeout: '1h' };
    standby = await startPlainPostgres({ copyOf: directory('base'), signalFile: 'standby.signal', settings });
    await cluster.sql('checkpoint; create table after_checkpoint ()');
    await eventually('the checkpoint is replayed', () =>
      standby!.sql('table after_checkpoint').catch(() => null),
    );
    await standby.stop();
    await cluster.killCompute();
    await cluster.eraseCompute();
    await cluster.start();
    // Replay without an image would bring back only this row.
    await cluster.sql('update t set n = n + 1 where ctid = (select min(ctid) from t)');
    await standby.start();
    await caughtUp();
    const [{ file }] = (await standby.sql("select pg_relation_filepath('t') as file")) as [{ file: string }];
    await standby.stop('immediate');
    const table = await fs.open(path.join(standby.dataDir, file), 'r+');
    await table.write(Buffer.alloc(4096), 0, 4096, 4096).finally(() => table.close());
    await standby.start();
    await cluster.sql('create table after_crash ()');
    await eventually('the standby has recovered', () => standby!.sql('table after_crash').catch(() => null));
    assert.deepEqual(
      await standby.sql('select n from t order by n'),
      await cluster.sql('select n from t order by n'),
    );
    await standby.stop();
  });

  it('leaves the WAL of a branch small, until that is streamed too', async () => {
    const branch = await cluster.branch('dev');
    assert.equal(await logsImage(branch), false);
    const wal = directory('archive');
    await fs.mkdir(wal);
    const [{ end }] = (await branch.sql('select pg_current_wal_flush_lsn() - 1 as end')) as [{ end: string }];
    await program('pg_receivewal', branch.port, '-D', wal, '-n', '--endpos', end);
    await eventually('pg_receivewal has turned images on', () => logsImage(branch));
    await branch.stopPrimary();
  });

  thorough('is refused once it has been away for so long that the images have ended', async () => {
    await cluster.sql("alter system set checkpoint_timeout = '30s'");
    await cluster.sql('select pg_reload_conf()');
    await eventually('the images end', async () => {
      await cluster.sql('select pg_switch_wal()');
      return !(await logsImage());
    });
    await cluster.stop();
    await cluster.start();
    assert.equal(await logsImage(), false);
    await standby!.start();
    await eventually('the standby is refused', async () =>
      /too old for a standby/.test(await cluster.logs(100)),
    );
    assert.equal(await logsImage(), false);
    await baseBackup('again');
    assert.equal(await logsImage(), true);
  });

  it('is refused by a replica, and gets images from it after a switchover', async () => {
    await using computes = new Computes(cluster);
    const port = await computes.add('r1');
    const refused = /a replica cannot serve physical replication.*\nHINT: +Connect to the primary/;
    await fs.mkdir(directory('wal'));
    await assert.rejects(program('pg_receivewal', port, '-D', directory('wal'), '-n'), refused);
    await cluster.sql('checkpoint');
    await assert.rejects(
      program('pg_basebackup', port, '-D', directory('no'), '-X', 'none', '-c', 'fast'),
      /replica cannot serve|full_page_writes=off/,
    );
    const { root } = cluster.layout;
    await promote({ root, name: 'r1', force: false, timeoutMs: PATIENCE_MS, progress: () => undefined });
    const promoted = await computes.client('r1');
    assert.equal(await logsImage({ sql: async (text) => (await promoted.query(text)).rows }), true);
  });
});
