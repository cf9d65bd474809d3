/** The checked mode of warm starts judges the crash tests, so it is shown a wrong page of each kind, beside a right one. */
import assert from 'node:assert/strict';
import { faultOfPage, type Facts } from '../../src/compute/warm/proofs.js';
import { lsn } from '../../src/engine/lsn.js';
import * as btree from '../../src/engine/page/btree.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { ginPageInit } from '../../src/engine/page/gin.js';
import * as gist from '../../src/engine/page/gist.js';
import {
  PD_ALL_VISIBLE,
  PD_PAGE_FULL,
  pageInit,
  setPdFlags,
  setPdLower,
  setPdLsn,
} from '../../src/engine/page/header.js';
import * as heap from '../../src/engine/page/heap.js';
import {
  addItem,
  itemLength,
  itemOffset,
  LP_DEAD,
  LP_REDIRECT,
  LP_UNUSED,
  setItemId,
} from '../../src/engine/page/items.js';
import * as spgist from '../../src/engine/page/spgist.js';

const [COMMITTED, PREPARED, ABORTED] = [100, 101, 102];
const END = 5000;
const {
  HEAP_XMIN_COMMITTED,
  HEAP_XMIN_INVALID,
  HEAP_XMAX_COMMITTED,
  HEAP_XMAX_INVALID,
  HEAP_XMAX_IS_MULTI,
  HEAP_XMAX_LOCK_ONLY,
} = heap;

const FACTS: Facts = {
  nblocks: 10,
  isPrimary: true,
  table: async () => null,
  transactions: {
    lsn: lsn(END),
    outcomeOf: async (xid) => (xid === COMMITTED ? 'committed' : xid === PREPARED ? 'prepared' : 'aborted'),
    // Each multixact has a committed locker, and the updater with its own number.
    membersOf: async (xid) => [
      { xid: COMMITTED, isUpdate: false },
      { xid, isUpdate: true },
    ],
  },
};

type Change = (page: Buffer) => unknown;

function withSpecial(bytes: number, flags: number, id: number): Change {
  return (page) => {
    pageInit(page, bytes);
    page.writeUInt16LE(flags, BLCKSZ - 4);
    page.writeUInt16LE(id, BLCKSZ - 2);
  };
}

const KINDS = {
  heap: (page) => pageInit(page, 0),
  btree: withSpecial(16, btree.BTP_LEAF, 0),
  hash: withSpecial(16, 2, 0xff80),
  gist: (page) => gist.gistPageInit(page, gist.GIST_LEAF),
  spgist: (page) => spgist.spgPageInit(page, spgist.SPGIST_LEAF),
  gin: (page) => ginPageInit(page, 0),
  brin: withSpecial(8, 0, 0xf093),
  // As GIN's flags, this id would mean a deleted page.
  extension: withSpecial(8, 0, 0xff84),
} satisfies Record<string, Change>;

function pageOf(init: Change, ...items: Buffer[]): Buffer {
  const page = Buffer.alloc(BLCKSZ);
  init(page);
  setPdLsn(page, END - 1000);
  items.forEach((item, i) => addItem(page, item, i + 1, { overwrite: false, heap: false }));
  return page;
}

function changed(page: Buffer, change: Change): Buffer {
  const copy = Buffer.from(page);
  change(copy);
  return copy;
}

function row({ xmin = COMMITTED, xmax = 0, infomask = 0, next = 0 } = {}): Buffer {
  const bytes = Buffer.alloc(32);
  bytes.writeUInt32LE(xmin, heap.T_XMIN);
  bytes.writeUInt32LE(xmax, heap.T_XMAX);
  bytes.writeUInt16LE(infomask, heap.T_INFOMASK);
  bytes.writeUInt16LE(next && heap.HEAP_HOT_UPDATED, heap.T_INFOMASK2);
  heap.writeCtid(bytes, 0, 0, next);
  bytes[heap.T_HOFF] = 24;
  return bytes;
}

const words = (...values: number[]): Buffer => Buffer.from(Uint16Array.from(values).buffer);
/** Index entries for row (0,1), and for rows (0,1) and (0,2). */
const ENTRY = words(0, 0, 1, 8);
const POSTING = words(0, 8, btree.BT_IS_POSTING | 2, btree.INDEX_ALT_TID | 24, 0, 0, 1, 0, 0, 2, 0, 0);
const flagged =
  (flags: number): Change =>
  (page) =>
    setItemId(page, 1, itemOffset(page, 1), flags, itemLength(page, 1));

async function verdict(
  stored: Buffer,
  change: Change,
  facts: Partial<Facts> = {},
  blkno = 1,
): Promise<string> {
  return (await faultOfPage(changed(stored, change), stored, blkno, { ...FACTS, ...facts })) ?? 'right';
}

describe('the check of an adopted page', () => {
  for (const [kind, init] of Object.entries(KINDS))
    it(`finds other contents, a late LSN and a broken header: ${kind}`, async () => {
      const stored = pageOf(init, row());
      assert.equal(await verdict(stored, (page) => page.fill(1, 1000, 1010)), 'right');
      assert.match(await verdict(stored, (page) => page.writeUInt8(1, itemOffset(page, 1) + 30)), /^differs/);
      assert.match(await verdict(stored, (page) => setPdLsn(page, END + 8)), /beyond the WAL/);
      assert.match(await verdict(stored, (page) => setPdLower(page, BLCKSZ)), /^differs/);
      assert.match(await verdict(stored, (page) => page.fill(0)), /^differs/);
    });

  it('finds PD_ALL_VISIBLE in either page alone, and rows in a page that was never logged', async () => {
    const stored = pageOf(KINDS.heap, row());
    const visible: Change = (page) => setPdFlags(page, PD_ALL_VISIBLE);
    assert.equal(await verdict(stored, (page) => setPdFlags(page, PD_PAGE_FULL)), 'right');
    assert.match(await verdict(stored, visible), /PD_ALL_VISIBLE/);
    assert.match(await verdict(changed(stored, visible), (page) => setPdFlags(page, 0)), /PD_ALL_VISIBLE/);
    assert.equal(await verdict(Buffer.alloc(BLCKSZ), KINDS.heap), 'right');
    assert.match(await verdict(Buffer.alloc(BLCKSZ), (page) => stored.copy(page, 8, 8)), /^differs/);
  });

  it('accepts each hint only for the outcomes that allow it', async () => {
    for (const [field, infomask, added, allowed] of [
      ['xmin', 0, HEAP_XMIN_COMMITTED, [COMMITTED]],
      ['xmin', 0, HEAP_XMIN_INVALID, [ABORTED]],
      ['xmin', 0, heap.HEAP_XMIN_FROZEN, []],
      ['xmax', 0, HEAP_XMAX_COMMITTED, [COMMITTED]],
      ['xmax', 0, HEAP_XMAX_INVALID, [ABORTED]],
      ['xmax', HEAP_XMAX_LOCK_ONLY, HEAP_XMAX_INVALID, [COMMITTED, ABORTED]],
      ['xmax', HEAP_XMAX_IS_MULTI, HEAP_XMAX_INVALID, [ABORTED]],
      ['xmax', 0, HEAP_XMAX_LOCK_ONLY, []],
    ] as const) {
      const accepted: number[] = [];
      const hint: Change = (page) =>
        page.writeUInt16LE(infomask | added, itemOffset(page, 1) + heap.T_INFOMASK);
      for (const xid of [COMMITTED, PREPARED, ABORTED])
        if ((await verdict(pageOf(KINDS.heap, row({ [field]: xid, infomask })), hint)) === 'right')
          accepted.push(xid);
      assert.deepEqual(accepted, allowed, `${field} ${infomask} ${added}`);
    }
  });

  const deleted = row({ xmax: COMMITTED });
  const rows = (...items: Buffer[]): Buffer => pageOf(KINDS.heap, ...items);
  const marked = (index: Buffer, table: Buffer, horizons: number[] = []): Promise<string> =>
    verdict(index, flagged(LP_DEAD), { table: async () => ({ page: async () => table, horizons }) });

  for (const kind of ['btree', 'hash', 'gist'] as const)
    it(`accepts a dead mark only over dead rows: ${kind}`, async () => {
      const index = pageOf(KINDS[kind], ENTRY);
      const updated = row({ xmax: COMMITTED, next: 2 });
      const redirected = changed(rows(deleted, row()), (page) => setItemId(page, 1, 2, LP_REDIRECT, 0));
      for (const table of [rows(), rows(deleted), rows(row({ xmin: ABORTED })), rows(updated, deleted)])
        assert.equal(await marked(index, table, [COMMITTED + 1]), 'right');
      for (const table of [
        rows(row()),
        rows(row({ xmin: PREPARED })),
        rows(row({ xmax: PREPARED })),
        rows(row({ xmax: COMMITTED, infomask: HEAP_XMAX_LOCK_ONLY })),
        rows(row({ xmax: ABORTED, infomask: HEAP_XMAX_IS_MULTI })),
        rows(updated, row()),
        redirected,
      ])
        assert.match(await marked(index, table), /row \(0,1\) is needed/);
      assert.match(await marked(index, rows(deleted), [COMMITTED]), /is needed/, 'by a slot');
      assert.match(await verdict(index, flagged(LP_DEAD)), /its table is unknown/);
      assert.match(await verdict(index, flagged(LP_UNUSED)), /line pointer 1/);
    });

  it('looks at each row of a posting list', async () => {
    const index = pageOf(KINDS.btree, POSTING);
    assert.equal(await marked(index, rows(deleted, deleted)), 'right');
    assert.match(await marked(index, rows(deleted, row())), /row \(0,2\) is needed/);
  });

  it('finds another state of a GiST split, and a last page of SP-GiST that does not exist', async () => {
    const leaf = pageOf(KINDS.gist, ENTRY);
    assert.match(await verdict(leaf, (page) => gist.setGistNsn(page, 8)), /NSN/);
    assert.match(
      await verdict(leaf, (page) => gist.setGistFlags(page, gist.GIST_LEAF | gist.GIST_FOLLOW_RIGHT)),
      /F_FOLLOW_RIGHT/,
    );
    const meta = changed(pageOf(KINDS.spgist), (page) => setPdLower(page, spgist.SPGIST_META_END));
    const naming = (block: number): Promise<string> =>
      verdict(meta, (page) => page.writeUInt32LE(block, spgist.SPGIST_META_END - 8), {}, 0);
    assert.equal(await naming(9), 'right');
    assert.match(await naming(10), /block 10, which does not exist/);
  });
});
