// The ingest loop does no work that nobody needs yet: small commits gather, and images are for computes' reads.
import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { pino } from 'pino';
import { DbError } from '../../src/base/errors.js';
import type { LogStore } from '../../src/engine/log/index.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { currentStatus } from '../../src/net/current-status.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import { IngestLoop, type IngestOptions } from '../../src/storage/volume/pages/ingest-loop.js';
import { PageService } from '../../src/storage/volume/pages/page-service.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { controlAt, importNothing, rel, START, WrittenLog } from '../engine/pages/written-log.js';
import { buildLog } from '../engine/wal/log-builder.js';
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

  /** Starts a loop on the WAL from START on. Without any, `onDamage` tells of each attempt to read. */
  function startLoop(options: Partial<IngestOptions>, wal?: Buffer): void {
    const readPieces = (begin: Lsn, end: Lsn): Promise<Buffer[]> =>
      wal
        ? Promise.resolve([wal.subarray(begin - START, end - START)])
        : Promise.reject(new DbError('LOG_DAMAGED', 'no log'));
    const all: IngestOptions = {
      sliceMs: 2,
      readBytes: 1 << 20,
      batchBytes: 4 << 20,
      lingerMs: LINGER_MS,
      readable: () => store.appliedLsn,
      onDamage: () => assert.fail('there is no log to read'),
      ...options,
    };
    const log = { cachedFrom: 0, readPieces } as unknown as LogStore;
    loop = new IngestLoop(log, store, ingester, all, pino({ level: 'silent' }));
  }

  it('lingers longer while the WAL keeps growing, but not for ever', async () => {
    let end: number = store.appliedLsn;
    const begun = performance.now();
    await new Promise((resolve) => {
      startLoop({ readable: () => lsn(++end), onDamage: resolve, reads: { areFrequent: false } });
      loop.kick();
    });
    assert.ok(performance.now() - begun > 20 * LINGER_MS);
  });

  it('lingers only twice while computes read, who would have to wait for the write of a large batch', async () => {
    let end: number = store.appliedLsn;
    let lingers = 0;
    const reads = {
      get areFrequent(): boolean {
        return ++lingers > 0;
      },
    };
    await new Promise((resolve) => {
      startLoop({ readable: () => lsn(++end), onDamage: resolve, reads });
      loop.kick();
    });
    assert.equal(lingers, 2);
  });

  it('lets the event loop turn between attempts to read damaged WAL, which its repair needs', async () => {
    let attempts = 0;
    const isEndless = (): boolean => attempts > 100;
    startLoop({
      readable: () => lsn(store.appliedLsn + (isEndless() ? 0 : 4 << 20)),
      onDamage: () => attempts++,
    });
    loop.kick();
    await setImmediate();
    assert.equal(attempts, 1);
    await eventually('it tries again', () => attempts > 1);
  });

  describe('with WAL that keeps arriving', () => {
    const READ_BYTES = 4096;
    const inserts = Array.from({ length: 400 }, (_, i) => ({
      rmid: 10,
      info: 0x80,
      mainData: Buffer.from([1, 0, 0]),
      blocks: [
        {
          ...rel,
          id: 0,
          fork: 0,
          blkno: i,
          willInit: true,
          data: Buffer.from(`\x01\0\0\x08\x18\0row ${i}.`),
        },
      ],
    }));
    const { segmentSize, systemIdentifier, lastRecordLsn } = controlAt(START);
    const { bytes, records } = buildLog(
      START,
      [{ ...inserts[0]!, prevLsn: lastRecordLsn }, ...inserts.slice(1)],
      {
        segmentSize,
        systemId: BigInt(systemIdentifier),
        timeline: 1,
      },
    );
    let readable: Lsn;

    function startWith(options: Partial<IngestOptions>): void {
      readable = START;
      startLoop({ readBytes: READ_BYTES, lingerMs: 60_000, readable: () => readable, ...options }, bytes);
    }

    /** Lets the first `count` records arrive. */
    function arrive(count: number): Lsn {
      readable = records[count - 1]!.endLsn;
      loop.kick();
      return readable;
    }

    it('lets it gather until a read waits for it', async () => {
      startWith({});
      const end = arrive(400);
      await setImmediate();
      assert.deepEqual([loop.records, store.appliedLsn], [0, START]);
      await loop.waitApplied(end, 10_000);
      assert.ok(store.getPage({ ...rel, fork: 0, blkno: 99 }, end).includes('row 99.'));
    });

    it('writes no batch for the sake of images', async () => {
      startWith({});
      const applied = arrive(100);
      await loop.waitApplied(applied, 10_000);
      await setImmediate();
      arrive(200);
      const coalesce = ingester.coalesce.bind(ingester);
      await new Promise<void>((resolve) => {
        ingester.coalesce = (max) => (resolve(), coalesce(max));
        ingester.onImageWanted!();
      });
      assert.equal(store.appliedLsn, applied);
    });

    it('ingests it before it stops', async () => {
      startWith({});
      const end = arrive(400);
      await loop.stop();
      assert.equal(store.appliedLsn, end);
    });

    it('writes a batch that is full', async () => {
      startWith({ batchBytes: 2 * READ_BYTES });
      const end = arrive(400);
      await eventually('the batches are written', () => store.appliedLsn === end);
    });

    it('writes a batch when the WAL pauses', async () => {
      startWith({ lingerMs: LINGER_MS });
      const end = arrive(100);
      await eventually('the batch is written', () => store.appliedLsn === end);
    });

    it('catches up for whoever asks for a current status, also if the WAL ends inside a record', async () => {
      startWith({});
      const node = {
        status: () =>
          Promise.resolve({ commitLsn: readable, scl: readable, appliedLsn: store.appliedLsn } as NodeStatus),
        waitApplied: (wish: { lsn: Lsn; timeoutMs: number }) =>
          loop.waitApplied(wish.lsn, wish.timeoutMs).then(() => store.appliedLsn),
      };
      const first = arrive(100);
      assert.equal((await currentStatus(node, 10_000)).appliedLsn, first);
      const second = arrive(200);
      readable = lsn(second + 8);
      assert.equal((await currentStatus(node, 10_000)).appliedLsn, second);
    });
  });

  it("makes images after a compute's read, but not after a tool's; reads at once get their own pages", async () => {
    const log = new WrittenLog(ingester);
    log.create(rel);
    for (let blkno = 0; blkno < 2 * PAGES; blkno++)
      for (let offset = 1; offset <= 100; offset++) log.insert(rel, blkno, offset, `${blkno}/${offset}.`);
    log.flush();
    startLoop({});
    const service = new PageService(store, loop, 1000);
    const read = (blkno: number, count: number, makesImages: boolean): Promise<void> | void =>
      service.getPages({ ...rel, fork: 0, blkno, count, lsn: store.appliedLsn }, makesImages, (bytes) => {
        for (let i = 0; i < count; i++)
          assert.ok(bytes.subarray(i * BLCKSZ, (i + 1) * BLCKSZ).includes(`${blkno + i}/100.`));
      });
    await Promise.all([read(0, PAGES, false), read(PAGES, PAGES, false)]);
    assert.deepEqual([store.stats.coalesceBacklog, store.stats.imagesCoalesced], [0, 0]);
    await read(0, 2, true);
    await eventually('both images are made', () => store.stats.imagesCoalesced === 2);

    await read(PAGES, PAGES, true);
    await eventually(
      'the images of a scan are made after it',
      () => store.stats.imagesCoalesced === 2 + PAGES,
    );
    const { deltasApplied } = store.stats;
    await read(PAGES, PAGES, true);
    assert.equal(store.stats.deltasApplied, deltasApplied, 'the next scan replays nothing');
  });
});
