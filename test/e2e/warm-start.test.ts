/**
 * Warm starts of real computes. After each, the blocks on the compute's disk are compared with storage's
 * pages, and the answers with those from before.
 */
import { strict as assert } from 'node:assert';
import { readdirSync, readFileSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { startComputeNamed, stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { suspendCompute } from '../../src/cluster/computes/sleep.js';
import type { CacheStatus } from '../../src/compute/control/status.js';
import { parseDataPath } from '../../src/compute/pagein/page-path.js';
import { childrenOf } from '../../src/postgres/children.js';
import { bufferListOf } from '../../src/compute/warm/sudden-end.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { pdLsn } from '../../src/engine/page/header.js';
import { HEAP_XMAX_COMMITTED, heapItems } from '../../src/engine/page/heap.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const ROWS = 3000;
const TABLE_BYTES = (ROWS / 8) * BLCKSZ;
const ANSWERS = `select (select md5(string_agg(id || ':' || n, ',' order by id)) from big) as scan,
  (select count(id)::int from big where id between 10 and 90) as by_index,
  (select string_agg(id::text, ',' order by id) from small) as small`;

describe('a warm start', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  let computes: Computes;
  let root: string;
  let expected: unknown;

  before(async () => {
    // The tests count the blocks that the cache lacks by the agent's requests, and a hit in the pool is none.
    process.env['AURORA_POOL_SIZE'] = '0';
    cluster = await TestCluster.start({ storageNodes: 1, settings: { autovacuum: 'off' } });
    computes = new Computes(cluster);
    root = cluster.layout.root;
    const client = await cluster.client();
    await client.query('set allow_in_place_tablespaces = on');
    await client.query("create tablespace other location ''");
    await write(
      'primary',
      `create table big (id int primary key, n int, filler char(900));
      insert into big select g, 0, '' from generate_series(1, ${ROWS}) g;
      create table small (id serial) tablespace other; insert into small default values;
      create unlogged table loose (id serial)`,
    );
    await client.query('vacuum big');
  });
  printOnFailure(() => cluster.logs(25));
  after(async () => {
    delete process.env['AURORA_POOL_SIZE'];
    await computes?.close();
    await cluster?.destroy();
  });

  async function ask(name: string, ...statements: string[]): Promise<Record<string, unknown>> {
    const client = await computes.client(name);
    for (const sql of statements.slice(0, -1)) await client.query(sql);
    const result = await client.query(statements.at(-1)!).finally(() => client.end());
    return ([result].flat().at(-1)!.rows[0] ?? {}) as Record<string, unknown>;
  }
  async function write(name: string, sql: string): Promise<void> {
    expected = await ask(name, `${sql}; ${ANSWERS}`);
  }
  const stop = (name: string, mode: 'fast' | 'immediate' = 'fast'): Promise<unknown> =>
    stopComputeNamed({ root, name, mode, timeoutMs: PATIENCE_MS });
  const start = (name: string): Promise<unknown> =>
    startComputeNamed({ root, name, timeoutMs: PATIENCE_MS, settings: { autovacuum: 'off' } });
  const switchTo = (name: string, force = false): Promise<unknown> =>
    promote({ root, name, force, timeoutMs: PATIENCE_MS });
  const cacheOf = async (name: string): Promise<CacheStatus> => (await computes.report(name)).cache!;
  const prewarmed = (name = 'primary'): Promise<CacheStatus> =>
    eventually('the cache is adopted or prewarmed', async () => {
      const { cache } = await computes.report(name);
      return cache?.prewarmProgress === null && !cache.isAdopting && cache;
    });
  const dirOf = (name: string): string => path.join(path.dirname(cluster.computeDir), name);

  async function stopAndRemoveCache(): Promise<void> {
    await stop('primary');
    for (const name of readdirSync(cluster.computeDir))
      if (name.startsWith('term-')) rmSync(path.join(cluster.computeDir, name), { recursive: true });
  }

  /** Checks the answers, and returns the number of blocks that they needed from storage. */
  async function check(name: string): Promise<number> {
    const served = async (): Promise<number> => (await computes.report(name)).pages!.blocksServed;
    const before = await served();
    assert.deepEqual(await ask(name, ANSWERS), expected);
    return (await served()) - before;
  }

  async function checkWarm(name: string): Promise<void> {
    const fetched = await check(name);
    const { start: how, coldReason, adoptedBytes } = await cacheOf(name);
    assert.deepEqual([how, coldReason], ['warm', null]);
    assert.ok(adoptedBytes >= TABLE_BYTES, `${adoptedBytes} bytes were adopted`);
    assert.ok(fetched < TABLE_BYTES / BLCKSZ / 3, `${fetched} blocks were fetched`);
    await compareWithStorage(name);
    // After an earlier end, the next run would fetch blocks in the background while a test counts them.
    await prewarmed(name);
  }

  /** Nothing has been written since the start. Hints apart, the LSN and the bounds identify a page's version. */
  async function compareWithStorage(name: string): Promise<void> {
    const lsn = parseLsn((await computes.report(name)).startLsn!);
    const { files } = await ask(
      name,
      "select array[pg_relation_filepath('big'), pg_relation_filepath('big_pkey')] as files",
    );
    const version = (pages: Buffer, block: number): string =>
      pages.toString('hex', block * BLCKSZ, block * BLCKSZ + 8) +
      pages.toString('hex', block * BLCKSZ + 12, block * BLCKSZ + 18);
    for (const file of files as string[]) {
      const contents = parseDataPath(file);
      assert.equal(contents.kind, 'relation');
      const marks = readFileSync(`${dirOf(name)}/pgdata/../maps/${file}`);
      const local = readFileSync(path.join(dirOf(name), 'pgdata', file));
      const fork = { ...contents.rel, fork: 0, lsn };
      await cluster.withNode('1', async (node) => {
        const count = (await node.relationSize(fork))!;
        assert.equal(local.length, count * BLCKSZ);
        const stored = await node.getPages({ ...fork, blkno: 0, count });
        for (let block = 0; block < count; block++)
          if (marks[block] !== 0)
            assert.equal(version(local, block), version(stored, block), `${file} ${block}`);
      });
    }
  }

  it('follows a clean stop, and keeps nothing that a cold start would not have', async () => {
    assert.equal((await cacheOf('primary')).coldReason, 'no-cache');
    await write('primary', 'update big set n = 1 where id % 500 = 0; insert into loose default values');
    const open = await cluster.client();
    await open.query(`create temp table scratch as select 1; begin; create table unborn as select 1;
      update big set n = -1 where id < 20`);
    const { rows } = await open.query("select pg_relation_filepath('unborn') as file");
    await stop('primary');
    await start('primary');
    await checkWarm('primary');
    const state = `select (select count(*)::int from loose) as loose, nextval('loose_id_seq')::int as again,
      (select log_cnt::int from small_id_seq) as reserved, pg_stat_file('${rows[0].file}', true) as unborn`;
    assert.deepEqual(await ask('primary', state), { loose: 1, again: 2, reserved: 0, unborn: null });
  });

  it('follows a sleep, also for a table that the run in between has not opened', async () => {
    await write(
      'primary',
      'truncate loose restart identity; truncate small; insert into small default values',
    );
    for (let i = 0; i < 2; i++) {
      await suspendCompute(root, 'primary', PATIENCE_MS);
      await ask('primary', 'select');
    }
    await checkWarm('primary');
    assert.equal((expected as { small: string }).small, '2');
  });

  it('is made up for by a fetch of the blocks around those that clients keep missing', async () => {
    const blocks = TABLE_BYTES / BLCKSZ;
    const read = (from: number, count: number): Promise<unknown> =>
      ask(
        'primary',
        ...Array.from(
          { length: count },
          (_, i) => `select n from big where ctid = '(${((from + i) * 151) % blocks},1)'`,
        ),
      );
    await stopAndRemoveCache();
    rmSync(path.join(cluster.computeDir, 'hot-blocks'), { force: true });
    await start('primary');
    await read(0, 40);
    assert.equal((await cacheOf('primary')).prewarmedBytes, 0);
    await read(40, 40);
    await eventually(
      'the table is fetched',
      async () => (await cacheOf('primary')).prewarmedBytes >= (blocks - 80) * BLCKSZ,
    );
    const fetched = await check('primary');
    assert.ok(fetched < blocks / 3, `${fetched} blocks were fetched`);
    await compareWithStorage('primary');
  });

  it('follows a switchover, on both computes', async () => {
    await computes.add('r1', { settings: { autovacuum: 'off' }, borrows: false });
    assert.ok((await check('r1')) >= TABLE_BYTES / BLCKSZ);
    await write('primary', 'update big set n = n + 1 where id % 100 = 0');
    await switchTo('r1');
    await checkWarm('r1');
    await computes.is('primary', 'replica');
    await checkWarm('primary');
  });

  it('leaves out what a promoted replica had not replayed, or had only in its buffers', async () => {
    await write('r1', 'update big set n = n + 1 where id % 300 = 1');
    await caughtUp(await computes.client('r1'), await computes.client('primary'));
    await ask('primary', 'select pg_wal_replay_pause()');
    await write(
      'r1',
      'update big set n = n + 1 where id % 300 = 50; delete from small; insert into small default values',
    );
    await stop('r1', 'immediate');
    await switchTo('primary', true);
    await checkWarm('primary');
    await cluster.amcheck();
  });

  it('follows an immediate stop, with the pages that were only in buffers', async () => {
    // They are written only if all WAL is durable, and a background process may just have inserted a record.
    await eventually('the last process writes the buffers', async () => {
      await write('primary', 'update big set n = n + 1');
      const list = bufferListOf(realpathSync(path.join(cluster.computeDir, 'pgdata')));
      await stop('primary', 'immediate');
      const hasWritten = readFileSync(list).readUInt32LE(32) === 1;
      await start('primary');
      return hasWritten;
    });
    await checkWarm('primary');
  });

  it('does not follow an immediate stop that finds no space for the list of buffers', async () => {
    await write('primary', 'update big set n = n + 1');
    symlinkSync('/dev/full', `${bufferListOf(realpathSync(path.join(cluster.computeDir, 'pgdata')))}.new`);
    await stop('primary', 'immediate');
    assert.match(await cluster.logs(25), /could not keep the cache: No space left on device/);
    await start('primary');
    await check('primary');
    assert.equal((await prewarmed()).coldReason, 'unclean-stop');
  });

  it('leaves out the pages and hints of WAL that reached no quorum', async () => {
    await write('primary', 'create extension pg_buffercache');
    await ask('primary', 'checkpoint');
    const [client, open] = [await cluster.client(), await cluster.client()];
    const sql =
      'select (ctid::text::point)[0]::int as block from big where id in (100, 1100, 2100) order by id';
    const [evicted, , changed] = (await client.query(sql)).rows.map(({ block }) => block as number);
    const file = path.join(
      cluster.computeDir,
      'pgdata',
      (await ask('primary', "select pg_relation_filepath('big') as file"))['file'] as string,
    );
    const onDisk = (block: number): Buffer =>
      readFileSync(file).subarray(block * BLCKSZ, (block + 1) * BLCKSZ);
    const evict = (block: number): Promise<unknown> =>
      client.query(`select pg_buffercache_evict(bufferid) from pg_buffercache
        where relfilenode = pg_relation_filenode('big') and relforknumber = 0 and relblocknumber = ${block}`);
    const read = (): Promise<unknown> => client.query('select n from big where id in (100, 1100)');
    await client.query('set synchronous_commit = off; begin; delete from big where id in (100, 1100)');
    const xid = Number((await client.query('select pg_current_xact_id()::text as xid')).rows[0].xid);
    // All that follows must need no page from storage, and the deletion itself must be durable.
    await read();
    await evict(evicted!);
    await open.query('begin; select from big where id = 2101 for update; commit');
    await cluster.killStorage('1');

    const before = onDisk(changed!);
    // Its snapshot also keeps the deleted rows from being pruned.
    await open.query('begin isolation level repeatable read; select from big where id = 2100 for update');
    await eventually('the change is in the file', () =>
      evict(changed!).then(() => pdLsn(onDisk(changed!)) > pdLsn(before)),
    );
    await client.query('commit');
    await eventually('the hint is in the file', async () => {
      await read();
      await evict(evicted!);
      return heapItems(onDisk(evicted!)).some(
        ({ tuple }) => tuple?.xmax === xid && tuple.infomask & HEAP_XMAX_COMMITTED,
      );
    });
    await stop('primary', 'immediate');
    await cluster.startStorage('1');
    await start('primary');
    await checkWarm('primary');
  });

  it('follows a fault without those pages, but not a second fault', async () => {
    for (const reason of [null, 'unclean-stop']) {
      await write('primary', 'update big set n = n + 1 where id <= 800');
      const { postgresPid } = await computes.report('primary');
      const writer = "select pid from pg_stat_activity where backend_type = 'background writer'";
      process.kill((await ask('primary', writer))['pid'] as number, 'SIGSEGV');
      await eventually('it runs again', async () => {
        const now = await computes.report('primary');
        return now.state === 'running' && now.postgresPid !== postgresPid;
      });
      const fetched = await check('primary');
      assert.equal((await prewarmed()).coldReason, reason);
      if (reason === null) assert.ok(fetched >= 100, `${fetched} blocks were fetched`);
    }
  });

  it('does not follow the death of all processes at once: the hot blocks are fetched in the background instead', async () => {
    await write('primary', 'update big set n = n + 1 where id = 5');
    const { pid, postgresPid } = await computes.report('primary');
    for (const parent of [pid!, postgresPid!]) process.kill(parent, 'SIGSTOP');
    const all = [...(await childrenOf(postgresPid!)), postgresPid!, pid!];
    for (const one of all) process.kill(one, 'SIGKILL');
    for (const one of all) assert.ok(await gone(one, PATIENCE_MS));
    await start('primary');
    const cache = await prewarmed();
    assert.deepEqual([cache.start, cache.coldReason, cache.adoptedBytes], ['cold', 'unclean-stop', 0]);
    assert.ok(cache.prewarmedBytes >= TABLE_BYTES * 0.9, `${cache.prewarmedBytes} bytes were fetched`);
    const fetched = await check('primary');
    assert.ok(fetched < TABLE_BYTES / BLCKSZ / 3, `${fetched} blocks were fetched`);
    const runs = (): string[] => readdirSync(cluster.computeDir).filter((name) => name.startsWith('term-'));
    await eventually('the old directory is removed', () => runs().length === 1);
  });

  it('continues a fetch of the hot blocks that stops have cut short', async () => {
    await stopAndRemoveCache();
    // The fetch begins a second after a start.
    for (let i = 0; i < 2; i++) {
      await start('primary');
      await stop('primary');
    }
    await start('primary');
    assert.equal((await prewarmed()).start, 'warm');
    const fetched = await check('primary');
    assert.ok(fetched < TABLE_BYTES / BLCKSZ / 3, `${fetched} blocks were fetched`);
    await stop('primary');
    await start('primary');
    assert.equal((await cacheOf('primary')).prewarmProgress, null, 'a finished fetch is not repeated');
  });

  it('fetches the blocks of the files that a sudden end has kept it from adopting', async () => {
    await stop('primary');
    await start('primary');
    await stop('primary', 'immediate');
    await start('primary');
    await prewarmed();
    const fetched = await check('primary');
    assert.ok(fetched < TABLE_BYTES / BLCKSZ / 3, `${fetched} blocks were fetched`);
  });

  thorough(
    'needs the last directory, but the list of hot blocks does not; a limit bounds their fetch',
    async () => {
      await stopAndRemoveCache();
      const cacheBytes = 5 * 1024 * 1024;
      await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes }) }, () =>
        start('primary'),
      );
      const { coldReason, prewarmedBytes } = await prewarmed();
      assert.equal(coldReason, 'no-cache');
      assert.ok(prewarmedBytes > 0 && prewarmedBytes <= cacheBytes, `${prewarmedBytes} bytes were fetched`);
      await check('primary');
    },
  );

  thorough('is right after evictions, and obeys a lower limit', async () => {
    const cacheBytes = 1024 * 1024;
    for (let round = 0; round < 3; round++) {
      await write('primary', `update big set n = n + 1 where id % 7 = ${round}`);
      await stop('primary');
      await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes }) }, () =>
        start('primary'),
      );
      assert.equal((await cacheOf('primary')).start, 'warm');
      await check('primary');
      await eventually('the cache is within its limit', () => cluster.bytesOnDisk() < 1.5 * cacheBytes);
    }
    await cluster.amcheck();
    await stop('primary');
    await start('primary');
    await check('primary');
  });

  thorough(
    'leaves out what another primary wrote meanwhile, and is cold if that cannot be listed',
    async () => {
      for (const [sql, reason] of [
        [
          'update big set n = n + 1 where id % 400 = 3; delete from big where id > 2900; truncate small',
          null,
        ],
        ["update big set n = n + 1, filler = md5(n::text); update big set filler = 'x'", null],
        ['update big set n = n + 1 where id = 1', 'changed'],
      ] as const) {
        await start('r1');
        await stop('primary');
        await switchTo('r1', true);
        await write('r1', sql);
        if (reason === 'changed')
          await ask('r1', 'set allow_in_place_tablespaces = on', "create tablespace more location ''");
        await ask('r1', 'vacuum big');
        await ask('r1', 'checkpoint');
        await start('primary');
        await check('primary');
        assert.equal((await cacheOf('primary')).coldReason, reason);
        await compareWithStorage('primary');
        await switchTo('primary');
        await check('primary');
        await cluster.amcheck();
        await computes.is('r1', 'replica');
        await stop('r1');
      }
    },
  );

  thorough('leaves out the changes of a shutdown whose WAL reached no quorum', async () => {
    // A run that has, or began with, an unlogged table would wait for a quorum to store it.
    await ask('primary', 'drop table loose');
    await stop('primary');
    await start('primary');
    await check('primary');
    const client = await cluster.client();
    await client.query('set synchronous_commit = off');
    await write('primary', 'insert into small default values');
    const remove = 'delete from small where id > $1';
    await client.query(remove, [1000]); // so that the next one needs no page from storage
    await cluster.killStorage('1');
    await client.query(remove, [0]);
    await stop('primary');
    await cluster.startStorage('1');
    await start('primary');
    assert.equal((await cacheOf('primary')).start, 'warm');
    await check('primary');
    await compareWithStorage('primary');
  });
});
