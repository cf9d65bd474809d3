/** Replicas and point-in-time computes that read the files of their own volume's primary. */
import assert from 'node:assert/strict';
import { eventually } from '../helpers/cluster.js';
import { Family, NOW, QUIET, sum, table, type Place } from './family.js';
import { THOROUGH } from '../helpers/thorough.js';

const ROWS = 20_000;
const REPLICA = { compute: 'r1' };
const BY_INDEX = `set enable_seqscan = off; ${sum('t')} where id > 0`;

describe('a compute beside its primary', function () {
  this.timeout(300_000);
  let family: Family;

  beforeEach(async () => {
    family = await Family.create({ storageNodes: 1, hasTemplates: true });
    await family.start({ ...QUIET, shared_buffers: '4MB' });
    // The scan leaves hints that storage lacks.
    await main(table('t', ROWS));
    await main(`${sum('t')}; checkpoint`);
  });
  afterEach(async () => {
    try {
      assert.doesNotThrow(() => family.comparedBlocks);
    } finally {
      await family.cluster.destroy();
    }
  });

  const main = (text: string, place?: Place): Promise<unknown> => family.value('main', text, place);
  const borrowed = async (): Promise<number> => (await family.borrowing('main', 'r1')).borrowedBytes;
  const compared = (): Promise<unknown> => eventually('pages are compared', () => family.comparedBlocks > 0);
  const replayed = async (): Promise<void> => {
    const lsn = String(await main(NOW));
    await eventually('replay', () => main(`select pg_last_wal_replay_lsn() >= '${lsn}'`, REPLICA));
  };

  it('keeps what it has borrowed as a replica, also when it is promoted', async () => {
    await family.run('replica add r1');
    assert.equal(await family.borrowed('main', sum('t'), REPLICA), 0);
    const [first, size] = [await borrowed(), Number(await main("select pg_relation_size('t')"))];
    assert.ok(first > 0.9 * size, `${first} of ${size} bytes`);
    assert.equal(await main(sum('t'), REPLICA), 0);
    assert.equal(await borrowed(), first);
    assert.match(await family.run('status'), /primary of "main" lends what it had cached at this start/);
    await compared();

    await main('update t set n = 1 where id % 1000 = 0');
    await family.run('promote r1');
    for (const query of [sum('t'), BY_INDEX]) assert.equal(await main(query, REPLICA), ROWS / 1000);
  });

  it('borrows nothing for the replay of records that the primary has in its files', async () => {
    await main('update t set n = 1 where id % 1000 = 0');
    await main(`notify "aurora write buffers", '10000'`);
    await main(NOW);
    await family.run('replica add r1');
    assert.equal(await family.borrowed('main', sum('t'), REPLICA), ROWS / 1000);
    await compared();
  });

  it('borrows, as of a point in time, no block that is later or whose change is only in a buffer', async () => {
    await main('update t set n = 1 where id = 1000');
    const lsn = String(await main(NOW));
    await main('update t set n = 2 where id = 9000; checkpoint; update t set n = 4 where id = 15000');
    const later = String(await main(NOW));
    await main('update t set n = 8 where id = 19000');
    const query = async (asOf: string): Promise<string> =>
      family.run(`psql --as-of ${asOf} -XAt`, {}, { input: sum('t') });
    assert.equal(await query(lsn), '1\n');
    assert.equal(await query(later), '7\n');
    await compared();
  });

  it('has the rows of a primary that writes while the replica starts and reads', async () => {
    const writer = await family.connect('main');
    const done = new AbortController();
    let [firstId, writes] = [1, 0];
    const writing = (async (): Promise<void> => {
      // Each transaction leaves the sum as it was, and some are rolled back.
      for (let i = 1; !done.signal.aborted; i++) {
        const [from, to] = [7919, 104_729].map((step) => firstId + ((i * step) % (ROWS / 5)));
        await writer.query(
          `begin; update t set n = n - ${i} where id = ${from}; update t set n = n + ${i} where id = ${to};
           ${i % 5 === 0 ? 'rollback' : 'commit'}`,
        );
        if (i % 50 > 0) continue;
        await writer.query(`${sum('t')}; notify "aurora write buffers", '1000'`);
        writes++;
      }
    })();
    try {
      for (const command of [
        'replica add r1',
        ...(THOROUGH ? ['compute start r1', 'compute start r1'] : []),
      ]) {
        // If the loan came late, prewarming would leave nothing to borrow.
        await family.run(command, { keepCache: false, prewarmBytes: 0 });
        // The primary's files get ahead of the replica in blocks that its replay has not read.
        await main('select pg_wal_replay_pause()', REPLICA);
        const before = writes;
        firstId += ROWS / 5;
        await eventually('the primary writes its buffers', () => writes > before + 1);
        assert.equal(await family.borrowed('main', sum('t'), REPLICA), 0);
        assert.equal(await main(BY_INDEX, REPLICA), 0);
        await family.run('compute stop r1');
      }
      await family.run('compute start r1');
    } finally {
      done.abort();
      await writing.finally(() => writer.end());
    }
    await replayed();
    const digest = "select md5(string_agg(id || ':' || n, ',' order by id)) from t";
    assert.equal(await main(digest, REPLICA), await main(digest));
    await compared();
  });

  it("gives a branch's replica the parent's blocks, but none that the branch has changed", async () => {
    await family.run('branch create b');
    await family.value('b', 'update t set n = 1 where id % 1000 = 0; checkpoint');
    await main('update t set n = 100 where id = 1500; checkpoint');
    await family.run('replica add r1 --branch b');
    assert.equal(await family.borrowed('b', sum('t'), REPLICA), ROWS / 1000);
  });
});
