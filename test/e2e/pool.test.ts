/** The page pool under real computes, with every hit compared with the page that storage builds. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { statusText } from '../../src/cli/output/status-text.js';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import type { BlockRun } from '../../src/engine/pages/pooled-pages.js';
import { assertPoolChecked } from '../../src/engine/pages/pool/check.js';
import { defaultPoolDirectory, poolsIn } from '../../src/storage/pool-files.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { SmallDisk } from '../helpers/small-disk.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure, succeeded, useDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const ROWS = 20_000;
const DIGEST = `select md5(string_agg(id || ':' || n, ',' order by id)) as digest from t`;
const SETTINGS = {
  allow_in_place_tablespaces: 'on',
  shared_buffers: '2MB',
  autovacuum: 'off',
  max_parallel_workers_per_gather: '0',
};

/** A branch that borrows does not need the pool. */
const switches = { borrowing: false };

describe('e2e: the page pool', function () {
  this.timeout(240_000);
  useColdStarts();
  const environment = { ...process.env };
  let cluster: TestCluster;
  const temp = useDirectory();
  let differences: string;
  let blocks = 0;
  let second: TestCluster;
  let disk: SmallDisk | undefined;

  before(async () => {
    differences = temp.path('differences');
    Object.assign(process.env, {
      AURORA_POOL_CHECK: differences,
      AURORA_COMPUTE_SETTINGS: JSON.stringify({ switches }),
    });
    delete process.env['AURORA_POOL_SIZE'];
    cluster = await TestCluster.create({ storageNodes: 1, settings: SETTINGS });
    assert.match((await configure('--size', '32MB')).stdout, /^page pool: at most 32 MB, in \/dev\/shm$/m);
    await cluster.start();
    await cluster.sql(`create table t (id int primary key, n int not null, filler text not null);
      insert into t select g, 0, repeat('x', 300) from generate_series(1, ${ROWS}) g`);
    blocks = Number((await cluster.sql(`select pg_relation_size('t') / 8192 as n`))[0]!['n']);
  });
  after(async () => {
    await cluster?.destroy();
    disk?.destroy();
    delete process.env['AURORA_POOL_CHECK'];
    delete process.env['AURORA_COMPUTE_SETTINGS'];
    Object.assign(process.env, environment);
  });
  printOnFailure(() => cluster?.logs());
  afterEach(() => {
    assert.equal(fs.existsSync(differences) ? fs.readFileSync(differences, 'utf8') : '', '');
  });

  const configure = (...flags: string[]): Promise<CliResult> =>
    aurora(['storage', 'pool', '-D', cluster.layout.root, ...flags]);
  const digest = async (of: TestCluster): Promise<unknown> => (await of.sql(DIGEST))[0]!['digest'];
  const hits = async (of: TestCluster): Promise<number> => (await of.status()).computes[0]!.pages!.poolHits!;
  const mostAreHits = (of: TestCluster): Promise<unknown> =>
    eventually('most blocks come from the pool', async () => (await hits(of)) > blocks / 2);

  function poolFiles(directory = defaultPoolDirectory()): string[] {
    const owner = fs.realpathSync(path.dirname(cluster.storageNodes[0]!.dir));
    return poolsIn(directory).flatMap((pool) => (pool.owner === owner ? [pool.file] : []));
  }

  async function startCold(): Promise<void> {
    await cluster.eraseCompute();
    await cluster.start();
  }

  it('lists the blocks that a primary is using', async () => {
    const socket = controlSocketPath(cluster.socketDir, 'primary');
    const { runs } = await controlRequest<{ runs: BlockRun[] }>(
      socket,
      'GET',
      '/hot-blocks?ms=60000',
      70_000,
    );
    assert.ok(runs.reduce((sum, run) => sum + run.count, 0) > blocks);
  });

  it('gives a branch the pages that another has read, although the parent has changed between them', async () => {
    const first = await cluster.branch('first');
    const before = await digest(cluster);
    assert.equal(await digest(first), before);
    await cluster.sql('update t set n = 1 where id % 400 = 0');
    const expected = await digest(cluster);
    second = await cluster.branch('second');
    await cluster.sql('update t set n = 2 where id % 700 = 0');
    const onDisk = second.bytesOnDisk();
    assert.equal(await digest(second), expected);
    await mostAreHits(second);
    await second.sql('checkpoint');
    const added = (second.bytesOnDisk() - onDisk) / 8192;
    assert.ok(added < blocks / 2, `${added} of ${blocks} blocks went to the disk of the branch`);
    assert.ok(assertPoolChecked(differences).droppedWrites > 0);
    assert.equal(await digest(first), before);
    await first.stop();
    assert.match(
      statusText(await second.status()),
      /^page pool: \S+ MB of 32 MB; [1-9]\d+ hits, \d+ misses$/m,
    );
  });

  it('loses no change that a branch makes to a page from the pool', async () => {
    await second.sql('update t set n = 7 where id % 50 = 1; checkpoint');
    const count = async (): Promise<unknown> =>
      (await second.sql('select count(*)::int from t where n = 7'))[0]!['count'];
    assert.deepEqual([await count(), await count()], [ROWS / 50, ROWS / 50]);
    await second.sql('vacuum t');
    await second.amcheck();
  });

  it('is closed to an ordinary role, even one that may call pg_read_binary_file', async () => {
    const [file] = poolFiles();
    assert.equal(fs.statSync(file!).mode & 0o027, 0);
    assert.equal(fs.statSync(path.dirname(file!)).mode & 0o066, 0);
    await second.sql(
      'create role preview login; grant execute on function pg_read_binary_file(text) to preview',
    );
    const client = await second.client('postgres', 'preview');
    for (const name of [file, '/proc/self/fd/3', '../maps/pool'])
      await assert.rejects(client.query('select pg_read_binary_file($1)', [name]), { code: '42501' });
    await second.stop();
  });

  it("is not read by a compute with the laboratory's switch", async () => {
    const settings = JSON.stringify({ switches: { ...switches, pagePool: false } });
    const branch = await withEnvironment({ AURORA_COMPUTE_SETTINGS: settings }, () =>
      cluster.branch('unpooled'),
    );
    assert.equal(await digest(branch), await digest(cluster));
    assert.equal(await hits(branch), 0);
    await branch.stop();
  });

  it('does not give back the earlier page of a block that was changed and then evicted', async () => {
    const cacheBytes = 4 * 1024 ** 2;
    const branch = await withEnvironment(
      { AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes, switches }) },
      () => cluster.branch('evicting'),
    );
    await digest(branch);
    await mostAreHits(branch);
    // This changes every page of the table, which is larger than the disk.
    await branch.sql('delete from t where id % 10 = 0; checkpoint');
    await eventually('changed blocks are evicted', () => branch.bytesOnDisk() <= cacheBytes);
    assert.deepEqual(await branch.sql('select count(*)::int from t'), [{ count: ROWS * 0.9 }]);
    await branch.stop();
  });

  thorough(
    'costs only time when it is overwritten, truncated or deleted under a running compute',
    async () => {
      const expected = await digest(cluster);
      // The versions of the branch above may have replaced the parent's.
      const filling = await cluster.branch('refilling');
      await digest(filling);
      await filling.stop();
      const branch = await cluster.branch('third');
      assert.equal(await digest(branch), expected);
      await mostAreHits(branch);
      const [file] = poolFiles();
      const { size } = fs.statSync(file!);
      const fd = fs.openSync(file!, 'r+');
      for (let at = size - 8192 + 8000; at > size / 64; at -= 2 * 8192) fs.writeSync(fd, 'torn', at);
      fs.closeSync(fd);
      assert.equal(await digest(branch), expected);
      await branch.stop();
      for (const damage of [
        (): void => fs.truncateSync(file!, 0),
        (): void => fs.rmSync(file!, { force: true }),
      ]) {
        await branch.eraseCompute();
        await branch.start();
        await branch.sql('select * from t where id in (1, 1000, 2000, 3000, 15000, 16000)');
        damage();
        assert.equal(await digest(branch), expected);
        await branch.stop();
      }
    },
  );

  thorough('leaves no shared memory after a stop, even an immediate one', async () => {
    for (const mode of ['immediate', 'fast'] as const) {
      await cluster.stop();
      await startCold();
      await digest(cluster);
      assert.equal(poolFiles().length, 1);
      await cluster.stop(mode);
      assert.deepEqual(poolFiles(), []);
      await cluster.start();
    }
  });

  it('leaves no shared memory when its node is killed', async () => {
    await cluster.stop();
    await startCold();
    await digest(cluster);
    assert.equal(poolFiles().length, 1);
    process.kill((await cluster.withNode('1', (client) => client.status())).pid, 'SIGKILL');
    await eventually('the file is removed', () => poolFiles().length === 0);
    await cluster.stop('immediate');
    await cluster.start();
  });

  it('says in the status why it cannot be used, and shows what the environment overrides', async () => {
    const directory = temp.path('listable');
    fs.mkdirSync(directory);
    fs.chmodSync(directory, 0o755);
    const expected = await digest(cluster);
    await cluster.stop();
    await withEnvironment({ AURORA_POOL_DIR: directory }, startCold);
    assert.equal(await digest(cluster), expected);
    assert.match(
      statusText(await cluster.status()),
      /^page pool of storage 1 is not in use:\n.*listable must be .* mode 0711/m,
    );
    await cluster.stop();
    await cluster.start();
    const { stdout, stderr } = await aurora(['storage', 'pool', '-D', cluster.layout.root], {
      env: { AURORA_POOL_SIZE: '0' },
    });
    assert.match(stdout, /^page pool: off$/m);
    assert.match(stderr, /AURORA_POOL_SIZE overrides/);
  });

  // Its databases fill the pool, so it follows the tests that count hits in this one.
  thorough(
    'keeps the rows of a database that is copied or moved to the files of an earlier one',
    async () => {
      await cluster.sql('create database fixture template postgres');
      await cluster.sql('create table small as select generate_series(1, 50) id', 'fixture');
      await cluster.sql('vacuum small', 'fixture');
      await cluster.sql('create database copied template fixture oid 50000');
      await cluster.sql('create database moved template fixture');
      await cluster.sql(`create tablespace other location ''`);
      const counts = async (of: TestCluster): Promise<unknown[]> => {
        const found = [];
        for (const database of ['copied', 'moved'])
          found.push(
            (await of.sql('select count(*) from t; select count(*)::int from small', database))[0]!['count'],
          );
        return found;
      };
      // The first brings the pages into the pool.
      const filling = await cluster.branch('filling');
      await counts(filling);
      await filling.stop();
      const branch = await cluster.branch('copying');
      await counts(branch);
      await branch.sql('drop database copied');
      await branch.sql('create database copied template fixture oid 50000');
      for (const space of ['other', 'pg_default'])
        await branch.sql(`alter database moved set tablespace ${space}`);
      assert.deepEqual(await counts(branch), [50, 50]);
      await branch.stop();
      for (const name of ['fixture', 'copied', 'moved']) await cluster.sql(`drop database ${name}`);
    },
  );

  thorough('outlasts a clean stop in a directory of its own, but not storage that was put back', async () => {
    const directory = temp.path('pool');
    succeeded(await configure('--pool-dir', directory));
    await cluster.stop();
    await startCold();
    const expected = await digest(cluster);
    await cluster.stop();
    const { dir } = cluster.storageNodes[0]!;
    const saved = temp.path('saved');
    fs.cpSync(dir, saved, { recursive: true });
    await startCold();
    assert.equal(await digest(cluster), expected);
    await mostAreHits(cluster);

    await cluster.sql('update t set n = 3 where id % 10 = 0');
    await cluster.stop();
    await startCold();
    await digest(cluster);
    await cluster.stop();
    fs.rmSync(dir, { recursive: true });
    fs.renameSync(saved, dir);
    assert.equal(poolFiles(directory).length, 1);
    await startCold();
    assert.equal(await hits(cluster), 0);
    assert.equal(await digest(cluster), expected);
    assert.ok((await hits(cluster)) < blocks / 2);
  });

  it('keeps its settings when others are refused or cannot be written', async () => {
    const open = temp.path('open');
    fs.mkdirSync(open);
    fs.chmodSync(open, 0o755);
    assert.match((await configure('--size', '1GB', '--pool-dir', open)).stderr, /with mode 0711/);
    assert.match((await configure('--size', '1GB', '--fabric-host', '0.0.0.0')).stderr, /one address/);
    assert.match((await configure('--fabric-host', '127.0.0.1:7480')).stderr, /without a port/);
    fs.chmodSync(open, 0o700);
    const warned = /account cannot read the pool until .* has mode 0711/.test(
      (await configure('--pool-dir', open)).stderr,
    );
    assert.equal(warned, process.geteuid!() === 0);
    assert.equal((await configure('--size', '0')).stderr, '');
    assert.match((await configure('--pool-dir', open)).stderr, /no pool until it has a size/);
    await configure('--size', '32MB', '--pool-dir', temp.path('pool'));
    // The settings cannot be written while this is in the way.
    const draft = path.join(cluster.layout.root, 'pool.json.new');
    fs.mkdirSync(draft);
    assert.equal((await configure('--size', '1GB')).status, 1);
    fs.rmdirSync(draft);
    assert.deepEqual(JSON.parse((await configure('--json')).stdout), {
      pool: { bytes: 32 * 1024 ** 2, directory: temp.path('pool') },
      fabric: { provider: null, host: '', port: 0 },
    });
  });

  thorough('leaves room in a small file system, and costs only time when that is full', async function () {
    const directory = temp.path('small');
    fs.mkdirSync(directory, { mode: 0o711 });
    // It holds a third of the table.
    disk = await SmallDisk.create(directory, temp.dir, 3);
    if (!disk.isInMemory) return this.skip();
    fs.chmodSync(directory, 0o711);
    assert.match((await configure('--pool-dir', directory)).stderr, /will take only 1\.5 MB/);
    const expected = await digest(cluster);
    async function readAll(): Promise<void> {
      const backwards = `select sum(id)::int from (select id, n from t order by id desc offset 0) s`;
      const client = await cluster.client();
      await client.query('set enable_sort = off');
      assert.deepEqual((await client.query(backwards)).rows, [{ sum: (ROWS * (ROWS + 1)) / 2 }]);
      assert.equal(await digest(cluster), expected);
    }
    // The first fills the pool, and the second looks for pages in it while others have taken the remaining space.
    for (let run = 0; run < 2; run++) {
      await cluster.stop();
      await startCold();
      await readAll();
      if (run > 0) break;
      const { bavail, blocks: total } = fs.statfsSync(directory);
      assert.ok(bavail >= total / 2 && bavail < total * 0.6, `${bavail} of ${total} blocks are free`);
      disk.fill();
    }
    assert.ok((await hits(cluster)) > 0);

    await cluster.stop();
    fs.rmSync(poolFiles(directory)[0]!);
    disk.fill();
    await startCold();
    await readAll();
    assert.match(await cluster.logs(200), /ENOSPC.*cannot be used fully/);
  });
});
