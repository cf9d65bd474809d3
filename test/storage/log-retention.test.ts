/**
 * The reasons for which a storage node keeps old WAL, one by one. The WAL goes as soon as none applies,
 * without garbage collection.
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { pino } from 'pino';
import { LogStore } from '../../src/engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { pageInit } from '../../src/engine/page/items.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { Pace } from '../../src/base/time/pace.js';
import { STORAGE_DEFAULTS } from '../../src/storage/config.js';
import { LogRetention, StartHorizon, GcService } from '../../src/storage/volume/history/gc-service.js';
import { LogTimes } from '../../src/storage/volume/history/moments.js';
import { CommittedLogReader } from '../../src/storage/volume/log/log-reader.js';
import type { Peer } from '../../src/storage/volume/members/peers.js';
import { pageOf } from '../engine/pages/random-page.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { controlAt, rel, START, WrittenLog } from '../engine/pages/written-log.js';
import { eventually } from '../helpers/cluster.js';

const MIB = 1024 * 1024;
const SEGMENT = MIB;
const RETAINED = 4 * MIB;
const PEER_MS = 1000;

describe('old WAL of a storage node', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let pages: PageStore;
  let log: LogStore;
  let count = 0;
  let peers: Peer[];
  let now: number;

  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  beforeEach(async () => {
    peers = [];
    now = 0;
    const name = `n${count++}`;
    pages = await directory.store(name);
    const control = { ...controlAt(START), segmentSize: SEGMENT };
    pages.beginImport(START).finish(control, control.lastRecordLsn);
    const options = { volumeId: 'v', nodeId: 'n', fileBytes: MIB / 2 };
    const history = [{ epoch: 0, startLsn: START }];
    log = await LogStore.create(path.join(directory.root, `${name}-log`), options, START, history);
    const written = new WrittenLog(new Ingester(pages, { secret: null }));
    for (let i = 0; i < 40; i++) {
      written.message('filler', Buffer.alloc(MIB / 4));
      written.flush();
      log.append(log.endLsn, Buffer.alloc(pages.appliedLsn - log.endLsn));
      await log.sync();
    }
  });
  afterEach(async () => {
    await log.close();
    await directory.close(pages);
  });

  const parts = () => {
    const logReader = new CommittedLogReader(log, pages);
    const times = new LogTimes({ pages, log, logReader, askPeers: () => Promise.resolve(0), clock: () => 0 });
    const starts = new StartHorizon({ log, pages, times });
    return { log, pages, times, starts, peers: () => peers, now: () => now };
  };
  const peer = (id: string, scl: Lsn | null, damagedFrom: Lsn | null = null): Peer => ({
    id,
    client: {} as StorageClient,
    status:
      scl === null
        ? null
        : ({
            scl,
            damaged: damagedFrom ? [{ begin: damagedFrom, end: scl }] : [],
          } as unknown as Peer['status']),
    isSuspected: false,
  });

  /** Removes what may be removed, and returns the WAL's new start, in MiB from its former start. */
  async function keptFrom(retention: LogRetention): Promise<number> {
    await retention.drop();
    return (log.startLsn - START) / MIB;
  }

  /** Whole files go, and whole WAL segments stay. */
  function about(actual: number, expected: number): void {
    assert.ok(actual > expected - 2 && actual <= expected, `log begins at ${actual} MiB, not ${expected}`);
  }

  it('is kept for starts at the horizon, for peers that are behind, and for nothing else', async () => {
    const retention = new LogRetention(
      parts(),
      { timeMs: 1, leaseMs: 1, bytes: RETAINED, peerMs: PEER_MS },
      pino({ level: 'silent' }),
    );
    assert.equal(await keptFrom(retention), 0, 'no history was trimmed');
    pages.raiseHorizon(lsn(START + 3.5 * MIB));
    about(await keptFrom(retention), 3);
    peers = [peer('a', log.endLsn), peer('b', lsn(START + 5 * MIB))];
    pages.raiseHorizon(pages.appliedLsn);
    about(await keptFrom(retention), (log.endLsn - RETAINED - START) / MIB);
    assert.equal(retention.droppedBytes, log.startLsn - START);
  });

  it('waits for a peer that was connected recently, and for damage in its WAL', async () => {
    const retention = new LogRetention(
      parts(),
      { timeMs: 1, leaseMs: 1, bytes: 100 * MIB, peerMs: PEER_MS },
      pino({ level: 'silent' }),
    );
    pages.raiseHorizon(pages.appliedLsn);
    peers = [peer('a', null)];
    assert.equal(await keptFrom(retention), 0, 'its position is not known');
    peers = [peer('a', log.endLsn, lsn(START + 2 * MIB))];
    about(await keptFrom(retention), 2);
    peers = [peer('a', lsn(START + 4 * MIB))];
    about(await keptFrom(retention), 4);
    peers[0]!.client = null;
    now = PEER_MS;
    about(await keptFrom(retention), 4);
    now = PEER_MS + 1;
    assert.ok((await keptFrom(retention)) >= 8, 'it was away for too long');
  });

  it('is kept for the holders of groups beyond the limits that apply to peers', async () => {
    let need = lsn(START + 2 * MIB);
    const lines: string[] = [];
    const retention = new LogRetention(
      { ...parts(), groupsNeed: () => need },
      { timeMs: 1, leaseMs: 1, bytes: MIB, peerMs: PEER_MS },
      pino({}, { write: (line) => lines.push(line) }),
    );
    pages.raiseHorizon(pages.appliedLsn);
    for (let round = 0; round < 3; round++) about(await keptFrom(retention), 2);
    assert.ok(lines[0]!.includes(`"groups":"${formatLsn(need)}"`), lines[0]);
    assert.equal(lines.filter((line) => line.includes('beyond its retention')).length, 1);
    need = log.endLsn;
    assert.ok((await keptFrom(retention)) >= 8);
  });

  it('is removed even while garbage collection can do nothing', async () => {
    let told = (): void => undefined;
    const dropped = new Promise<void>((resolve) => (told = resolve));
    const logger = pino(
      {},
      { write: (line: string) => (line.includes('old WAL removed') ? told() : undefined) },
    );
    const service = new GcService(
      {
        ...parts(),
        now: () => performance.now(),
        dir: directory.root,
        logDir: directory.root,
        isHeld: () => true,
        isShort: () => false,
        pace: new Pace(),
        window: { current: { version: 0, timeMs: 1, bytes: 1 } },
      },
      { timeMs: 3_600_000, bytes: RETAINED, leaseMs: 1, peerMs: PEER_MS },
      { ...STORAGE_DEFAULTS.vacuum, intervalMs: 5 },
      logger,
    );
    service.start();
    await dropped;
    await service.stop();
    about((log.startLsn - START) / MIB, (log.endLsn - RETAINED - START) / MIB);
    assert.equal(service.counters.keysVisited, 0);
  });

  const continuedLog = (): WrittenLog =>
    new WrittenLog(new Ingester(pages, { secret: null }), {
      startLsn: pages.lastRecordLsn,
      endLsn: pages.appliedLsn,
    });

  /** Writes each list of pages over the one before, and returns a collection that keeps no history. */
  async function replacePages(...versions: Buffer[][]): Promise<GcService> {
    const written = continuedLog();
    written.create(rel);
    for (const version of versions) {
      for (const [blkno, page] of version.entries()) written.image(rel, 0, blkno, page);
      written.flush();
    }
    // Too few tables for a compaction of RocksDB's own.
    await pages.flush();
    return new GcService(
      {
        ...parts(),
        now: () => performance.now(),
        dir: directory.root,
        logDir: directory.root,
        isHeld: () => false,
        isShort: () => false,
        pace: new Pace(),
        window: { current: { version: 0, timeMs: 1, bytes: 1 } },
      },
      { timeMs: 1, bytes: 0, leaseMs: 1, peerMs: PEER_MS },
      { ...STORAGE_DEFAULTS.vacuum, intervalMs: 5, passMs: 1, dutyPercent: 100 },
      pino({ level: 'silent' }),
    );
  }

  const randomPages = (count: number, version: number): Buffer[] =>
    Array.from({ length: count }, (_, blkno) => pageOf(version * count + blkno));
  const blobBytes = (): number => Number(pages.parts.db.property('rocksdb.live-blob-file-size'));

  it('is followed by the space of its pages once the volume is quiet, and then by no more work', async () => {
    const blocks = 1200;
    const service = await replacePages(...[0, 1, 2].map((version) => randomPages(blocks, version)));
    assert.ok(blobBytes() > 2.9 * blocks * BLCKSZ);
    service.start();
    await eventually('the space is free', () => blobBytes() < 1.1 * blocks * BLCKSZ).finally(() =>
      service.stop(),
    );
    const { db } = pages.parts;
    await eventually('the rewrite has ended', () => db.reclaimWhenQuiet());
    assert.ok(db.reclaimWhenQuiet(), 'another rewrite has begun');
  });

  it('is followed by the space of small dropped tables once the volume is quiet', async () => {
    const [tables, blocks] = [60, 50];
    const service = await replacePages(randomPages(1, 0));
    const written = continuedLog();
    const dropped = Array.from({ length: tables }, (_, i) => ({ ...rel, relNumber: rel.relNumber + 1 + i }));
    for (const [i, table] of dropped.entries()) {
      written.create(table);
      for (const [blkno, page] of randomPages(blocks, i).entries()) written.image(table, 0, blkno, page);
    }
    written.drop(...dropped);
    written.flush();
    await pages.flush();
    assert.ok(blobBytes() > 0.9 * tables * blocks * BLCKSZ);
    service.start();
    await eventually('the space is free', () => blobBytes() < blocks * BLCKSZ).finally(() => service.stop());
  });

  it('is not followed by a rewrite of a quiet store if the removed versions were small', async () => {
    const blocks = 2400;
    const empty = Buffer.alloc(BLCKSZ);
    pageInit(empty, 0);
    const service = await replacePages(Array<Buffer>(blocks).fill(empty), randomPages(blocks, 0));
    const { db } = pages.parts;
    const reclaim = db.reclaimWhenQuiet.bind(db);
    const begun: boolean[] = [];
    db.reclaimWhenQuiet = () => {
      const isDone = reclaim();
      // A second call finds the rewrite that the first has begun.
      if (isDone && service.counters.versionsRemoved >= blocks) begun.push(!reclaim());
      return isDone;
    };
    service.start();
    await eventually('the volume is quiet', () => begun.length > 0).finally(() => service.stop());
    assert.equal(begun[0], false);
  });

  it('is followed by its page versions, although the next pass is due after every step', async () => {
    const blocks = 500;
    const written = new WrittenLog(new Ingester(pages, { secret: null }), {
      startLsn: pages.lastRecordLsn,
      endLsn: pages.appliedLsn,
    });
    written.create(rel);
    for (let version = 0; version < 2; version++) {
      for (let blkno = 0; blkno < blocks; blkno++) written.insert(rel, blkno, 1, `version ${version}`);
      written.flush();
    }
    const beforeStep = (): boolean => {
      written.message('filler', Buffer.alloc(8));
      written.flush();
      pages.raiseHorizon(pages.appliedLsn);
      return false;
    };
    const service = new GcService(
      {
        ...parts(),
        dir: directory.root,
        logDir: directory.root,
        isHeld: beforeStep,
        isShort: () => false,
        pace: new Pace(),
        window: { current: { version: 0, timeMs: 1, bytes: 1 } },
      },
      { timeMs: 1, bytes: 1, leaseMs: 1, peerMs: PEER_MS },
      { ...STORAGE_DEFAULTS.vacuum, intervalMs: 5, sliceMs: 0, passBytes: 1, dutyPercent: 100 },
      pino({ level: 'silent' }),
    );
    now = 2;
    service.start();
    try {
      await eventually('a whole pass', () => service.counters.passes > 0, 20_000);
    } finally {
      await service.stop();
    }
    assert.ok(service.counters.versionsRemoved >= blocks, `${service.counters.versionsRemoved} removed`);
  });

  it('is trimmed for disk space up to the oldest lease, also for an absent peer, and the window grows back', async () => {
    const retention = { timeMs: 3_600_000, bytes: 100 * MIB, leaseMs: 1000, peerMs: PEER_MS };
    let isHeld = true;
    const limits = { isHeld: () => isHeld, isShort: () => true, pace: new Pace(), leasesLostMs: -Infinity };
    const window = { current: { version: 1, ...retention } };
    const service = new GcService(
      { ...parts(), ...limits, window, dir: directory.root, logDir: directory.root },
      retention,
      STORAGE_DEFAULTS.vacuum,
      pino({ level: 'silent' }),
    );
    peers = [{ ...peer('away', null), client: null }];
    const leased = lsn(START + 6 * MIB);
    service.lease({ name: 'compute', lsn: leased }, false);
    try {
      assert.equal(service.trim(3 * MIB), 3 * MIB);
      await eventually('its pages await the pass', () => service.uncollectedBytes === 3 * MIB);
      isHeld = false;
      await service.passed();
      assert.equal(service.uncollectedBytes, 0);
      about((log.startLsn - START) / MIB, 3);
      service.trim(100 * MIB);
      await service.passed();
      assert.deepEqual([pages.horizon, service.spare.bytes], [leased, 0]);
      assert.notEqual(service.shortenedAtMs, null);
      service.lease({ name: 'compute', lsn: leased }, true);
      assert.equal(service.target(), leased, 'nothing more goes by itself');
      retention.bytes = MIB;
      assert.equal(service.shortenedAtMs, null, 'the window begins later anyway');
    } finally {
      await service.stop();
    }
  });

  it('is kept for longer as soon as a command extends the window', () => {
    const retention = { timeMs: 1000, bytes: RETAINED, leaseMs: 1, peerMs: PEER_MS };
    const limits = { isHeld: () => false, isShort: () => false, pace: new Pace() };
    const window = { current: { version: 1, ...retention } };
    const service = new GcService(
      { ...parts(), ...limits, window, dir: directory.root, logDir: directory.root },
      retention,
      STORAGE_DEFAULTS.vacuum,
      pino({ level: 'silent' }),
    );
    now = 2;
    assert.equal(service.target(), pages.appliedLsn - RETAINED);
    retention.bytes = 2 * RETAINED;
    assert.equal(service.target(), pages.appliedLsn - 2 * RETAINED);
  });
});
