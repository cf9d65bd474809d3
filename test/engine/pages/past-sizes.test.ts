/** A fork remembers the older size that was last asked for, and no read gets another LSN's because of that. */
import assert from 'node:assert/strict';
import type { Lsn } from '../../../src/engine/lsn.js';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing, rel, WrittenLog } from './written-log.js';

describe('the earlier sizes of a relation', () => {
  let directory: StoreDirectory;
  before(async () => (directory = await StoreDirectory.create()));
  after(() => directory.destroy());

  it('are right in any order, and are read once for one LSN', async () => {
    const store = await directory.store('sizes', {});
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    const write = (blkno: number): Lsn => log.image(rel, 0, blkno, Buffer.alloc(BLCKSZ));
    const history: [Lsn, number | null][] = [
      [log.commit(1000), null],
      [log.create(rel), 0],
      [write(2), 3],
      [write(1), 3],
      [write(3), 4],
      [log.truncate(rel, 1), 1],
      [log.drop(rel), null],
      [log.create(rel), 0],
      [write(7), 8],
    ];
    log.flush();
    // The byte before a record's end has the size from before that record.
    const justBefore = history.slice(1).map(([at], i) => [(at - 1) as Lsn, history[i]![1]] as const);
    const all = [...history, ...justBefore];
    for (const first of all)
      for (const second of all)
        for (const [at, size] of [first, second]) assert.equal(store.relationSize(rel, 0, at), size);

    const { rows } = store.parts.forks;
    const newest = rows.newest.bind(rows);
    let reads = 0;
    rows.newest = (...given) => {
      reads++;
      return newest(...given);
    };
    for (const i of [3, 3, 2, 3]) store.getPages(rel, 0, 0, 1, history[i]![0]);
    assert.equal(reads, 1);
  });
});
