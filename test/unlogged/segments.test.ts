/** An unlogged table of more than one segment, which grows and shrinks across the border between stops. */
import assert from 'node:assert/strict';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { insert, Twins } from './twins.js';

/** With a fill factor of 10, a page has about six. */
const ROWS = 1_000_000;
const SEGMENT_BYTES = 1024 ** 3;

describe('an unlogged table of more than one segment', function () {
  this.timeout(20 * PATIENCE_MS);
  let twins: Twins;
  after(() => twins?.destroy());

  it("equals PostgreSQL's after each restart, and the stop shows its progress", async () => {
    twins = await Twins.start();
    const bytes = async (): Promise<number> =>
      Number((await twins.cluster.sql(`select pg_relation_size('item') as bytes`))[0]!['bytes']);
    await twins.both(
      `alter table item set (fillfactor = 10); set maintenance_work_mem = '256MB'; ${insert(ROWS, 0)}`,
    );
    assert.ok((await bytes()) > SEGMENT_BYTES);
    await twins.beside('fast', async () => {
      assert.match((await twins.run('restart')).stdout, /storing unlogged tables: .* of 1\.\d GB/);
    });
    await twins.assertEqual('the first restart');
    await twins.both(`delete from item where id > ${ROWS / 2}`);
    await twins.both('vacuum item');
    await twins.ends['a restart on a new disk']!();
    assert.ok((await bytes()) < SEGMENT_BYTES);
    await twins.assertEqual('it has shrunk');
    await twins.both(insert(ROWS / 2, 1));
    await twins.ends['a sleep']!();
    await twins.assertEqual('it has grown again');
    await twins.ends['a crash']!();
    await twins.assertEqual('a crash');
  });
});
