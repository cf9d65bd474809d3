/** The readers of one page builder share the memory for their rows. */
import assert from 'node:assert/strict';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { OLDEST, PageVersionKey } from '../../../src/engine/pages/rows/keys.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing, rel, WrittenLog } from './written-log.js';

const PAGES = 6;
/** More than a reader fetches at first, so that the memory grows in the middle of a chain. */
const ROWS = 70;

describe('readers of version chains', () => {
  let directory: StoreDirectory;
  before(async () => (directory = await StoreDirectory.create()));
  after(() => directory.destroy());

  it('build the right pages when they take turns', async () => {
    const store = await directory.store('turns', { coalesce: { kind: 'lazy' }, pageCachePages: 0 });
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    const rels = [rel, { ...rel, relNumber: rel.relNumber + 1 }];
    const textOf = (relNumber: number, blkno: number, row: number): string =>
      `${relNumber}/${blkno}/${row}`.padEnd(80, '.');
    for (const one of rels) log.create(one);
    for (let row = 1; row <= ROWS; row++) {
      for (const one of rels)
        for (let blkno = 0; blkno < PAGES; blkno++)
          log.insert(one, blkno, row, textOf(one.relNumber, blkno, row));
      log.flush();
    }
    const { builder } = store.parts;
    const scans = rels.map((one) => {
      const key = new PageVersionKey().setPage(one, 0, PAGES - 1);
      return { one, key, rows: builder.chainReader(Buffer.from(key.endOf(OLDEST)), PAGES) };
    });
    for (let blkno = 0; blkno < PAGES; blkno++)
      for (const { one, key, rows } of scans) {
        const target = { ...one, fork: 0, blkno };
        const page = Buffer.alloc(BLCKSZ);
        builder.build(key.setBlock(blkno), target, store.appliedLsn, OLDEST, { rows, page });
        for (let row = 1; row <= ROWS; row++)
          assert.ok(page.includes(textOf(one.relNumber, blkno, row)), `row ${row} of block ${blkno}`);
      }
  });
});
