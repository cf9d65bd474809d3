/** Blocks that computes put into the WAL because PostgreSQL does not: free space maps and init forks. */
import assert from 'node:assert/strict';
import type { Lsn } from '../../../src/engine/lsn.js';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { pageInit } from '../../../src/engine/page/items.js';
import {
  BLOCKS_MESSAGE_PREFIX,
  BLOCKS_PER_MESSAGE,
  encodeBlocksMessage,
  openBlocksMessage,
  type UnloggedBlock,
} from '../../../src/engine/pages/effects/blocks.js';
import { encodeFileMessage } from '../../../src/engine/pages/effects/files.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { ForkNumber } from '../../../src/engine/wal/types.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing, rel, START, WrittenLog } from './written-log.js';

const SECRET = Buffer.from('a secret of this volume');
const { fsm, init, main } = ForkNumber;

/** A page of a free space map: a header, and a category for each slot. */
function mapPage(category: number): Buffer {
  const page = Buffer.alloc(BLCKSZ, category);
  pageInit(page, 0);
  page.fill(category, 28);
  return page;
}

function block(blkno: number, category: number, fork: number = fsm): UnloggedBlock {
  return { rel, fork, blkno, page: mapPage(category) };
}

describe('blocks that PostgreSQL does not log', () => {
  let directory: StoreDirectory;
  let count = 0;
  let store: PageStore;
  let log: WrittenLog;

  before(async () => {
    directory = await StoreDirectory.create();
  });
  beforeEach(async () => {
    store = await directory.store(`unlogged-${count++}`, {});
    importNothing(store);
    log = new WrittenLog(new Ingester(store, { secret: SECRET }));
  });
  after(() => directory.destroy());

  async function put(...blocks: UnloggedBlock[]): Promise<Lsn> {
    return log.message(BLOCKS_MESSAGE_PREFIX, await encodeBlocksMessage(SECRET, blocks));
  }

  function map(blkno: number, at: Lsn): Buffer {
    return store.getPage({ ...rel, fork: fsm, blkno }, at);
  }

  it('are versions of their pages like any others', async () => {
    log.create(rel);
    const first = await put(block(0, 7), block(2, 7));
    const second = await put(block(2, 9));
    const cut = log.truncate(rel, 0);
    log.flush();
    assert.equal(store.relationSize(rel, fsm, first), 3);
    assert.deepEqual([map(0, second), map(2, first), map(2, second)], [mapPage(7), mapPage(7), mapPage(9)]);
    assert.deepEqual(map(1, second), Buffer.alloc(BLCKSZ));
    assert.equal(store.relationSize(rel, fsm, cut), 2);
  });

  it('bring back nothing that is gone, and give unlogged relations no map', async () => {
    const other = { ...rel, relNumber: rel.relNumber + 1 };
    await put(block(0, 7));
    log.create(rel);
    await put(block(0, 7));
    log.drop(rel);
    await put(block(0, 7), block(0, 7, init));
    log.create(other, init);
    const last = await put({ ...block(0, 1, init), rel: other }, { ...block(0, 7), rel: other });
    log.flush();
    const forks = store
      .manifest(last)
      .relations.map(({ relNumber, fork, nblocks }) => [relNumber, fork, nblocks]);
    assert.deepEqual(forks, [[other.relNumber, init, 1]]);
    assert.deepEqual(store.getPage({ ...other, fork: init, blkno: 0 }, last), mapPage(1));
  });

  it('change the main fork and its length only for an unlogged relation', async () => {
    const other = { ...rel, relNumber: rel.relNumber + 1 };
    const length = (nblocks: number): UnloggedBlock => ({ rel, fork: main, blkno: nblocks, page: null });
    const ofBoth = (...blocks: UnloggedBlock[]): Promise<Lsn> =>
      put(...blocks, ...blocks.map((one) => ({ ...one, rel: other })));
    log.create(rel);
    log.insert(rel, 0, 1, 'a row');
    log.create(other, init);
    const grown = await ofBoth(length(3), ...[0, 1, 2].map((blkno) => block(blkno, 7, main)));
    const cut = await ofBoth(length(0));
    log.flush();
    const sizes = (at: Lsn): unknown[] => [rel, other].map((one) => store.relationSize(one, main, at));
    assert.deepEqual(
      [sizes(grown), sizes(cut)],
      [
        [1, 3],
        [1, 0],
      ],
    );
    assert.deepEqual(store.getPage({ ...other, fork: main, blkno: 2 }, grown), mapPage(7));
    assert.ok(store.getPage({ ...rel, fork: main, blkno: 0 }, cut).includes('a row'));
  });

  it('are read in their later state before the horizon, when a map has changed', async () => {
    log.create(rel);
    log.insert(rel, 0, 1, 'a row');
    const early = await put(block(0, 7));
    const later = await put(block(0, 9));
    const last = log.insert(rel, 0, 2, 'another row');
    log.flush();
    const vacuum = new GarbageCollector(store);
    vacuum.begin(last);
    while (!vacuum.slice(() => false));
    assert.deepEqual(
      [map(0, early), map(0, later), map(1, early)],
      [mapPage(9), mapPage(9), Buffer.alloc(BLCKSZ)],
    );
    assert.throws(() => store.getPage({ ...rel, fork: main, blkno: 0 }, early), { code: 'PAGE_GONE_BY_GC' });
  });

  it('count only when they are signed and within their limits', async () => {
    const refused = async (why: RegExp, change: (payload: Buffer) => Buffer): Promise<void> => {
      const payload = change(await encodeBlocksMessage(SECRET, [block(0, 7)]));
      assert.match(String(openBlocksMessage(payload, SECRET)), why);
      const before = store.stats.filesRefused;
      log.message(BLOCKS_MESSAGE_PREFIX, payload);
      log.flush();
      assert.equal(store.stats.filesRefused, before + 1);
    };
    log.create(rel);
    await refused(/no header/, (payload) => payload.subarray(0, 20));
    await refused(/authentication/, (payload) => Buffer.concat([payload, Buffer.alloc(1)]));
    for (const at of [0, 34, 50, 60])
      await refused(/authentication/, (payload) => {
        payload[at]! ^= 1;
        return payload;
      });
    // The authentication code of a file is not valid for blocks, whatever its name.
    await refused(/authentication/, (payload) => encodeFileMessage(SECRET, 'blocks', payload.subarray(32)));
    for (const [bad, why] of [
      [[block(0, 7, init + 1)], /fork 4/],
      [[{ ...block(0, 7, init), page: null }], /fork 131/],
      [[block(0xffff_fff0, 7)], /block 4294967280/],
      [Array.from({ length: BLOCKS_PER_MESSAGE + 1 }, (_, i) => block(i, 7)), /a list of 65 blocks/],
      [[{ ...block(0, 7), page: Buffer.alloc(100) }], /100 bytes/],
      [[{ ...block(0, 7), page: Buffer.alloc(BLCKSZ * 2) }], /cannot be unpacked/],
    ] as const)
      assert.match(String(openBlocksMessage(await encodeBlocksMessage(SECRET, bad), SECRET)), why);
    assert.equal(store.relationSize(rel, fsm, store.appliedLsn), null);
    assert.ok(store.appliedLsn > START);
  });
});
