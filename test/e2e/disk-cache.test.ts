/**
 * A database that is four times as large as what its compute may keep on disk: filled, scanned and
 * updated with right results, also after a kill in the middle, while the disk stays within its limit.
 */
import { strict as assert } from 'node:assert';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const MIB = 1024 * 1024;
const LIMIT = (THOROUGH ? 12 : 8) * MIB;
/** Space for the blocks that readers fetch between two sweeps, and the dirty buffers that they write. */
const SLACK = 16 * MIB;
const ROWS = THOROUGH ? 27_000 : 18_000;
const TEXT = 'repeat(md5(g::text), 60)';
const SETTINGS = { AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes: LIMIT }) };

describe('e2e: a compute whose disk is smaller than the database', function () {
  this.timeout(240_000);
  useColdStarts();
  let cluster: TestCluster;
  let expected: unknown;

  before(async () => {
    cluster = await TestCluster.create({
      storageNodes: 1,
      settings: { shared_buffers: '16MB', autovacuum: 'off' },
    });
    await withEnvironment(SETTINGS, () => cluster.start());
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  const withinLimit = (): Promise<unknown> =>
    eventually('the disk is within its limit', async () => cluster.bytesOnDisk() <= LIMIT);

  /** Scans the whole table, and checks the disk's use meanwhile. */
  async function scan(): Promise<unknown> {
    let worst = 0;
    const watch = setInterval(() => (worst = Math.max(worst, cluster.bytesOnDisk())), 200);
    try {
      const sql = `select count(*)::int n, sum(v)::int v, sum(hashtext(b))::text h from big`;
      const [row] = await cluster.sql(sql);
      return row;
    } finally {
      clearInterval(watch);
      assert.ok(worst <= LIMIT + SLACK, `${worst / MIB} MiB`);
    }
  }

  it('accepts more data than its limit, and keeps to the limit while the transaction still runs', async () => {
    const loader = await cluster.client();
    await loader.query(`begin; create table big (id int primary key, v int not null, b text);
      alter table big alter b set storage plain;
      insert into big select g, 0, ${TEXT} from generate_series(1, ${ROWS}) g`);
    await withinLimit();
    await loader.query('commit');
    await loader.end();
    const [{ size }] = (await cluster.sql(`select pg_total_relation_size('big')::float8 size`)) as [
      { size: number },
    ];
    assert.ok(size > 4 * LIMIT, `${size} bytes`);
    const [row] = await cluster.sql(
      `select count(*)::int n, 0 v, sum(hashtext(${TEXT}))::text h from generate_series(1, ${ROWS}) g`,
    );
    expected = row;
    await withinLimit();
    assert.deepEqual(await scan(), expected);
  });

  thorough('is read by a replica while it changes', async () => {
    const computes = new Computes(cluster);
    const settings = { shared_buffers: '8MB' };
    await withEnvironment(SETTINGS, () => computes.add('reader', { settings }));
    const dir = path.join(path.dirname(cluster.computeDir), 'reader');
    const reader = await computes.client('reader');
    try {
      for (let round = 1; round <= 2; round++) {
        await cluster.sql(`update big set v = ${round} where id % 5 = 0`);
        const sql = `select count(*)::int n, sum(v)::int v, sum(hashtext(b))::text h from big`;
        const found = { ...(expected as object), v: (round * ROWS) / 5 };
        await eventually('the replica has it', async () => {
          const [row] = (await reader.query<{ v: number }>(sql)).rows;
          if (row!.v !== found.v) return false;
          assert.deepEqual(row, found);
          return true;
        });
      }
      await eventually('its disk is within its limit', async () => cluster.bytesOnDisk(dir) <= LIMIT);
    } finally {
      await computes.close();
    }
    await cluster.sql(`update big set v = 0 where v <> 0`);
  });

  it('shows what was updated, after a kill in the middle too', async () => {
    await cluster.sql(`update big set v = 1 where id % 4 = 0`);
    expected = { ...(expected as object), v: ROWS / 4 };
    await withinLimit();
    assert.deepEqual(await scan(), expected);
    const session = await cluster.client();
    const [{ size }] = (await cluster.sql(`select pg_relation_size('big')::float8 size`)) as [
      { size: number },
    ];
    // It never commits, however late the kill comes.
    const cut = assert.rejects(session.query(`update big set v = 7; select pg_sleep(600)`));
    await eventually('the update is under way', async () => {
      const [row] = await cluster.sql(`select pg_relation_size('big') > ${size + MIB} grown`);
      return row!['grown'];
    });
    await cluster.killCompute();
    await withEnvironment(SETTINGS, () => cluster.start());
    assert.deepEqual(await scan(), expected);
    await cluster.sql('vacuum big');
    await withinLimit();
    assert.deepEqual(await scan(), expected);
    await cluster.amcheck();
    await cut;
  });

  it('has a sweeper whose name says what it does', () => {
    const pid = cluster.computePid()!;
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ');
    const titles = children.map((child) => readFileSync(`/proc/${child}/cmdline`, 'utf8'));
    assert.match(titles.join('\n'), /^aurora: disk cache sweeper of /m);
  });

  it('copies a database without fetching it, changed blocks among absent ones', async () => {
    await cluster.sql(`delete from big where id > ${ROWS / 3}; create unlogged table loose as select 7 n`);
    await cluster.sql('vacuum big');
    const socket = controlSocketPath(cluster.socketDir, 'primary');
    const served = async (): Promise<number> =>
      (await controlRequest<ComputeStatus>(socket, 'GET', '/status', 10_000)).pages.blocksServed;
    const sql = 'select count(*), sum(v) v, sum(hashtext(b)) h, (table loose) from big';
    // The second copy has the number of the first, whose pages storage has too.
    for (const step of [499, 307]) {
      await cluster.sql(`update big set v = v + 1 where id % ${step} = 0`);
      const rows = await cluster.sql(sql);
      const before = await served();
      await cluster.sql('create database copy template postgres oid 90000');
      const fetched = (await served()) - before;
      assert.ok(fetched < 500, `${fetched} blocks were fetched`);
      await cluster.sql('update big set v = v + 1 where id < 100');
      assert.deepEqual(await cluster.sql(sql, 'copy'), rows);
      await cluster.sql(`select bt_index_check('big_pkey', true)`, 'copy');
      await cluster.sql('drop database copy');
    }
  });
});
