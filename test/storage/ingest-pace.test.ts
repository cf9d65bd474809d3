// The ingest loop does no work that nobody needs yet: small commits gather, and images are for computes' reads.
import assert from 'node:assert/strict';
import { pino } from 'pino';
import { DbError } from '../../src/engine/errors.js';
import type { LogStore } from '../../src/engine/log/index.js';
import { lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { IngestLoop, type IngestOptions } from '../../src/storage/volume/pages/ingest-loop.js';
import { PageService } from '../../src/storage/volume/pages/page-service.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { importNothing, rel, WrittenLog } from '../engine/pages/written-log.js';
import { eventually } from '../helpers/cluster.js';

const LINGER_MS = 5;
const PAGES = 32;

describe('the pace of ingest', () => {
  let directory: StoreDirectory;
  let store: PageStore;
  let ingester: Ingester;
  let loop: IngestLoop;

  beforeEach(async () => {
    directory = await StoreDirectory.create();
    store = await directory.store('pages', { pageCachePages: 0 });
    importNothing(store);
    ingester = new Ingester(store, { secret: null });
  });
  afterEach(async () => {
    await loop.stop();
    await directory.destroy();
  });

  /** Starts a loop on WAL that cannot be read: `onDamage` tells of each attempt. */
  function startLoop(options: Partial<IngestOptions>): void {
    const read = (): never => {
      throw new DbError('LOG_DAMAGED', 'no log');
    };
    const all: IngestOptions = {
      sliceMs: 2,
      readBytes: 1 << 20,
      lingerMs: LINGER_MS,
      readable: () => store.appliedLsn,
      onDamage: () => assert.fail('there is no log to read'),
      ...options,
    };
    const log = { cachedFrom: 0, read } as unknown as LogStore;
    loop = new IngestLoop(log, store, ingester, all, pino({ level: 'silent' }));
  }

  it('lingers longer while the WAL keeps growing, but not for ever', async () => {
    let end: number = store.appliedLsn;
    const begun = performance.now();
    await new Promise((resolve) => {
      startLoop({ readable: () => lsn(++end), onDamage: resolve });
      loop.kick();
    });
    assert.ok(performance.now() - begun > 4 * LINGER_MS);
  });

  it("makes images after a compute's read, but not after a tool's; reads at once get their own pages", async () => {
    const log = new WrittenLog(ingester);
    log.create(rel);
    for (let blkno = 0; blkno < 2 * PAGES; blkno++)
      for (let offset = 1; offset <= 100; offset++) log.insert(rel, blkno, offset, `${blkno}/${offset}.`);
    log.flush();
    startLoop({});
    const service = new PageService(store, loop, 1000);
    const read = (blkno: number, count: number, makesImages: boolean): Promise<void> =>
      service.getPages({ ...rel, fork: 0, blkno, count, lsn: store.appliedLsn }, makesImages, (bytes) => {
        for (let i = 0; i < count; i++)
          assert.ok(bytes.subarray(i * BLCKSZ, (i + 1) * BLCKSZ).includes(`${blkno + i}/100.`));
      });
    await Promise.all([read(0, PAGES, false), read(PAGES, PAGES, false)]);
    assert.deepEqual([store.stats.coalesceBacklog, store.stats.imagesCoalesced], [0, 0]);
    await read(0, 2, true);
    await eventually('both images are made', () => store.stats.imagesCoalesced === 2);
  });
});
