// PostgreSQL on a remote disk: all synced data is on that disk, and all of it is counted.
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { LabBench } from '../../lab/servers/bench.js';
import { sql } from '../../lab/servers/sessions.js';
import type { DiskCounts } from '../../src/experiment/index.js';
import { thorough } from '../helpers/thorough.js';

const PLAN = { quick: true, rounds: 1, seconds: 1 };

/** Written for the next start, and never synced. */
const CACHE = /pg_internal\.init$/;

async function filesIn(dir: string): Promise<string[]> {
  const names = await Promise.all(
    ['base', 'global', 'pg_wal', 'pg_xact', 'pg_multixact'].map(async (directory) =>
      (await fs.readdir(path.join(dir, directory), { recursive: true, withFileTypes: true }))
        .filter((entry) => entry.isFile() && !entry.parentPath.endsWith('archive_status'))
        .map((entry) => path.relative(dir, path.join(entry.parentPath, entry.name))),
    ),
  );
  return names.flat().filter((name) => !CACHE.test(name));
}

describe('a remote disk', function () {
  this.timeout(120_000);
  let bench: LabBench;
  beforeEach(async () => {
    bench = await LabBench.open(PLAN, new AbortController().signal, () => undefined);
  });
  afterEach(() => bench.close());

  it('is read at each miss in the shared buffers', async () => {
    const server = await bench.postgres({
      remoteDisk: {},
      settings: { shared_buffers: '1MB', autovacuum: 'off' },
    });
    const client = await server.client();
    await client.query('create table t as select generate_series(1, 200000) i');
    await client.query('select count(*) from t');
    const before = (await server.counters()).disk!.readBytes;
    const { rows } = await client.query('explain (analyze, buffers, format json) select count(*) from t');
    const misses: number = rows[0]['QUERY PLAN'][0].Plan['Shared Read Blocks'];
    const fetched = ((await server.counters()).disk!.readBytes - before) / 8192;
    assert.ok(
      misses > 700 && fetched >= misses && fetched < misses + 100,
      `${misses} misses, ${fetched} pages`,
    );
  });

  it('gets the commits of a server that syncs by a flag of its files, or has direct I/O', async () => {
    const server = await bench.postgres({ remoteDisk: {}, settings: { debug_io_direct: 'data,wal' } });
    await sql(server, 'alter system set wal_sync_method = open_datasync');
    await server.restart();
    const client = await server.client();
    await client.query('create table t (i int)');
    const before = (await server.counters()).disk!.syncs;
    for (let i = 0; i < 20; i++) await client.query('insert into t values (1)');
    assert.ok((await server.counters()).disk!.syncs >= before + 20);
  });

  thorough(
    'has what PostgreSQL has synced, and returns it when the cache is cold, at its latency and bandwidth',
    async () => {
      await assert.rejects(bench.postgres({ remoteDisk: { latency: 1 } as object }), /no option "latency"/);
      const server = await bench.postgres({
        remoteDisk: { roundTripUs: 2000, bytesPerSecond: 1e7, kernelCache: true },
      });
      const [dataDir, files] = [server.primary.dir, `${server.host}-disk/files`];
      const counts = async (): Promise<DiskCounts> => (await server.counters()).disk!;
      const client = await server.client();
      await client.query('create table t as select i, md5(i::text) from generate_series(1, 20000) i');
      const before = await counts();
      await client.query('insert into t values (0)');
      const after = await counts();
      assert.ok(after.syncs > before.syncs, 'a commit waits for the disk');
      assert.ok(after.logBytes - before.logBytes >= 4096, 'log leaves in whole pages');
      assert.equal(after.pageBytes, before.pageBytes, 'pages wait for a checkpoint');
      await client.query('drop table if exists u; create table u (); drop table u; checkpoint');
      assert.ok((await counts()).pageBytes - after.pageBytes > 1_000_000);

      const commitMs = async (bytes: number): Promise<number> => {
        const begun = performance.now();
        await client.query(`select pg_logical_emit_message(true, '', repeat('x', $1))`, [bytes]);
        return performance.now() - begun;
      };
      for (let i = 0; i < 10; i++) assert.ok((await commitMs(1)) >= 2);
      assert.ok((await commitMs(4e6)) >= 400);

      const { readBytes } = await counts();
      await server.restart();
      await sql(server, 'select count(*) from t');
      assert.ok((await counts()).readBytes - readBytes < 1_000_000, 'a warm start keeps the page cache');
      await server.restart({}, { cache: 'cold' });
      const again = await server.client();
      assert.deepEqual((await again.query('select count(*)::int as n from t')).rows, [{ n: 20_001 }]);
      assert.ok((await counts()).readBytes - readBytes > 1_000_000, 'the table came over the network');
      await again.query('checkpoint');
      await server.close();
      const names = await filesIn(dataDir);
      assert.ok(names.length > 500);
      for (const name of names) {
        const [here, there] = await Promise.all(
          [dataDir, files].map((dir) => fs.readFile(path.join(dir, name)).catch(() => Buffer.alloc(0))),
        );
        // Zeros by which a file was only extended are not sent.
        const whole = Buffer.concat([there!, Buffer.alloc(Math.max(0, here!.length - there!.length))]);
        assert.ok(whole.equals(here!), `${name} is another on the disk`);
      }
    },
  );
});
