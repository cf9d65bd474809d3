/**
 * A cluster whose pages are spread, with a branch and a read in the past. While clients write, and read pages that the
 * server has not cached, a node is added, one is drained and one dies. No query fails, and nothing is lost.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { addMember, removeMember } from '../../src/cluster/change-members.js';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { startSessionPointInTime } from '../../src/cluster/point-in-time/start.js';
import { configurePlacement } from '../../src/cluster/spread/configure.js';
import { namedGroups, type Placement } from '../../src/engine/placement/placement.js';
import { PATIENCE_MS, SMALL_STRIPES, TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { DROP_TEMPLATES } from '../helpers/small-catalog.js';
import { settled } from '../helpers/spread.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const ROWS = 6000;
/** The rows on about two pages. */
const ROWS_PER_READ = 25;
const READ_MS = 200;
const SUM = `select md5(string_agg(filler, '' order by id)) from ballast`;

describe('e2e: a spread cluster', function () {
  this.timeout(900_000);
  useColdStarts();
  let cluster: TestCluster;
  let dev: TestCluster;
  let rig: MembersRig;
  let past: string;
  const sums = { past: '', dev: '', main: '' };
  let nextRow = 0;

  const sumIn = async (server: TestCluster): Promise<string> => (await server.sql(SUM))[0]!['md5'] as string;
  const groupsOf = (placement: Placement, id: string): number => namedGroups(placement, id).length;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 4, copies: 3, settings: { autovacuum: 'off' } });
    for (const statement of DROP_TEMPLATES) await cluster.sql(statement);
    rig = await MembersRig.of(cluster);
    await cluster.sql(`create table ballast (id int primary key, filler text);
      insert into ballast select g, repeat(md5(g::text), 20) from generate_series(0, ${ROWS - 1}) g`);
    sums.past = await sumIn(cluster);
    past = (await cluster.sql('select pg_current_wal_flush_lsn()::text as lsn'))[0]!['lsn'] as string;
    await cluster.sql(`update ballast set filler = filler || 'main' where id % 20 = 0`);
    sums.main = await sumIn(cluster);
    dev = await cluster.branch('dev');
    await dev.sql(`update ballast set filler = 'dev' where id % 500 < 50`);
    sums.dev = await sumIn(dev);
    await dev.stopPrimary();
    await cluster.stopPrimary();
    await cluster.startPrimary({ autovacuum: 'off' });
  });
  after(() => rig?.destroy());
  printOnFailure(() => cluster?.logs(20));

  /** Runs transfers, and reads rows that have not been read since the server's start. */
  async function underLoad(work: () => Promise<void>): Promise<void> {
    const client = await cluster.client();
    const stop = new AbortController();
    const read = async (): Promise<void> => {
      for (; !stop.signal.aborted; nextRow = (nextRow + ROWS_PER_READ) % ROWS) {
        const { rows } = await client.query(
          'select count(*)::int as n from ballast where id >= $1 and id < $2 and starts_with(filler, md5(id::text))',
          [nextRow, nextRow + ROWS_PER_READ],
        );
        assert.deepEqual(rows, [{ n: ROWS_PER_READ }]);
        await sleep(READ_MS);
      }
    };
    await Promise.all([read(), rig.underLoad(work).finally(() => stop.abort())]);
  }

  it('gives a new node its share, and drains another, while clients work', async () => {
    const options = {
      root: cluster.layout.root,
      timeoutMs: 4 * PATIENCE_MS,
      force: false,
      progress: () => undefined,
    };
    await underLoad(async () => {
      await addMember({ ...options, id: '5' });
      await removeMember({ ...options, id: '4', deleteData: true });
    });
    const { placement, statuses } = await settled(cluster, (planned) => groupsOf(planned, '5') > 0);
    assert.deepEqual(await rig.members(), ['1 2 3 (5)']);
    assert.ok(statuses.every(({ id }) => groupsOf(placement, id) < SMALL_STRIPES.groups));
  });

  it('reads the past from the nodes that have it', async () => {
    const { root } = cluster.layout;
    const wishes = { root, asOf: past, timeoutMs: PATIENCE_MS, expiresMs: 3_600_000 };
    const { name, host, port, user } = await startSessionPointInTime(wishes);
    const client = new pg.Client({ host, port, user, database: 'postgres' });
    await client.connect();
    const { rows } = await client.query(SUM).finally(() => client.end());
    assert.deepEqual(rows, [{ md5: sums.past }]);
    await stopComputeNamed({ root, name, mode: 'fast', timeoutMs: PATIENCE_MS });
  });

  it("copies a dead node's pages again, and no query fails", async () => {
    await configurePlacement(cluster.layout.root, { replaceAfterMs: 3000 });
    await underLoad(async () => {
      await cluster.killStorage('5');
      await settled(cluster, (planned) => groupsOf(planned, '5') === 0);
    });
  });

  it('has every row of main and of the branch after a cold restart', async () => {
    // The dead node starts too, but the pages must come from the new copies.
    await configurePlacement(cluster.layout.root, { isPaused: true });
    await cluster.stop();
    await cluster.eraseCompute();
    await cluster.start();
    await cluster.killStorage('5');
    assert.equal(await sumIn(cluster), sums.main);
    await rig.audit();
    await cluster.amcheck();
    await dev.startPrimary({});
    assert.equal(await sumIn(dev), sums.dev);
  });
});
