import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import type { RestoredInPlace } from '../../src/cluster/restore/in-place.js';
import { mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const run = promisify(execFile);

for (const layout of THOROUGH ? [{ storageNodes: 3 }, { storageNodes: 4, copies: 3 }] : [{ storageNodes: 1 }])
  describe(`a plain standby, after restores of a cluster with ${layout.storageNodes} nodes`, function () {
    this.timeout(PATIENCE_MS * 3);
    let cluster: TestCluster;
    const standbys: PlainPostgres[] = [];
    let far: PlainPostgres, farther: PlainPostgres, connected: PlainPostgres;
    let first: RestoredInPlace;

    const ok = (...args: string[]): Promise<string> =>
      mustRun(args, { env: { AURORA_HOME: cluster.layout.root } });
    const restore = async (to: string): Promise<RestoredInPlace> =>
      JSON.parse(await ok('restore', '--to', to, '--json')) as RestoredInPlace;
    /** Inserts each row in a WAL segment of its own, and returns the LSN after the last. */
    const insert = async (...rows: string[]): Promise<string> => {
      for (const row of rows) await cluster.sql(`select pg_switch_wal(); insert into t values ('${row}')`);
      return String((await cluster.sql('select pg_current_wal_flush_lsn() as at'))[0]!['at']);
    };
    const has = (server: PlainPostgres, rows: string): Promise<unknown> =>
      eventually(
        `the standby has ${rows}`,
        async () => (await server.sql("select string_agg(v, '') as v from t"))[0]!['v'] === rows,
      );

    before(async () => {
      cluster = await TestCluster.start({
        ...layout,
        initdbArgs: ['--wal-segsize=1', '-c', 'wal_keep_size=200MB'],
      });
      await cluster.sql('create table t (v text)');
      const { bindir } = await testPostgres();
      const copyOf = path.join(path.dirname(cluster.layout.root), 'base-backup');
      const to = ['-h', '127.0.0.1', '-p', String(cluster.port), '-U', cluster.superuser];
      await run(path.join(bindir, 'pg_basebackup'), [...to, '-D', copyOf, '-R', '-N', '-c', 'fast']);
      const settings = { wal_retrieve_retry_interval: '100ms' };
      while (standbys.length < 3)
        standbys.push(await startPlainPostgres({ copyOf, signalFile: 'standby.signal', settings }));
      [far, farther, connected] = standbys as [PlainPostgres, PlainPostgres, PlainPostgres];
      await far.stop();
      await farther.stop();
    });
    after(async () => {
      for (const server of standbys) await server.destroy();
      await cluster?.destroy();
    });
    printOnFailure(() => cluster.logs(30));

    it('follows from several segments and timelines back', async () => {
      const good = await insert('a', 'b', 'c');
      await insert('X');
      await has(connected, 'abcX');
      first = await restore(good);
      const better = await insert('d', 'e', 'f');
      await insert('Y');
      const second = await restore(better);
      assert.deepEqual([first.timeline, second.timeline], [2, 3]);
      await insert('g');
      await far.start();
      await has(far, 'abcdefg');
    });

    it('gets none of that WAL from a branch, whose reset takes a timeline of its own', async () => {
      const [{ name }] = (await cluster.sql(
        "select '00000001' || substr(pg_walfile_name(split_part(pg_read_file('pg_wal/00000003.history'), E'\\t', 2)::pg_lsn - 1048576), 9) as name",
      )) as [{ name: string }];
      await ok('branch', 'create', 'dev', '--no-compute');
      await ok('branch', 'reset', 'dev');
      const query = `select timeline_id, pg_read_binary_file('pg_wal/${name}', 0, 1, true) is null from pg_control_checkpoint()`;
      assert.equal(await ok('psql', 'postgres', '--branch', 'dev', '-Atc', query), '4|t\n');
      await ok('stop', '--branch', 'dev');
    });

    it('follows the undoing of a restore, also from beyond that restore, and over the timelines of others', async () => {
      assert.equal((await restore(first.keptAs)).timeline, 5);
      await insert('h');
      await has(connected, 'abcXh');
      await farther.start();
      await has(farther, 'abcXh');
    });

    it('is not led from a state that was undone into the other', async () => {
      await eventually('the standby is refused', async () =>
        (await cluster.logs(100)).includes("requested timeline 3 is not in this server's history"),
      );
      await has(far, 'abcdefg');
    });

    it('follows over two timelines that began in the segment which the primary still writes', async () => {
      await insert('i');
      await has(connected, 'abcXhi');
      // A standby that keeps running could have the file fetched before the primary's first write.
      for (const server of standbys) await server.stop();
      for (const row of ['j', 'k']) {
        await restore(await insert());
        await cluster.sql(`insert into t values ('${row}')`);
      }
      const started = 'select pg_postmaster_start_time()';
      const before = await cluster.sql(started);
      await connected.start();
      await has(connected, 'abcXhijk');
      assert.deepEqual(await cluster.sql(started), before);
    });
  });
