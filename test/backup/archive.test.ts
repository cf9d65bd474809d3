/**
 * The archive of the WAL: after any failure or change of node, the store has the WAL without a gap, or a
 * record of the gap.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import {
  ArchivedLog,
  LogArchive,
  TailPieces,
  type CommittedSource,
} from '../../src/archive/log/log-archive.js';
import { chainOf } from '../../src/archive/log/log-listing.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { openStore } from '../../src/archive/stores/open.js';
import { isDbError } from '../../src/base/errors.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { S3Server } from '../helpers/s3-server.js';

const MIB = 1024 * 1024;
const FORM = { timeline: 1, segmentSize: MIB };
const RETRIES = { attempts: 1, firstMs: 1, longestMs: 1 };

/** WAL that grows at its end and can be trimmed at its start. */
class GrowingLog implements CommittedSource {
  start: Lsn;
  constructor(
    readonly first: Lsn,
    private bytes = Buffer.alloc(0),
  ) {
    this.start = first;
  }
  grow(length: number): void {
    this.bytes = Buffer.concat([this.bytes, randomBytes(length)]);
  }
  begin = (): Lsn => this.start;
  end = (): Lsn => lsn(this.first + this.bytes.length);
  read = async (begin: Lsn, end: Lsn): Promise<Buffer> => {
    assert.ok(begin >= this.start, 'only what is there is read');
    return this.bytes.subarray(begin - this.first, end - this.first);
  };
  part(begin: Lsn, end: Lsn): Buffer {
    return this.bytes.subarray(begin - this.first, end - this.first);
  }
}

describe('the WAL archive', () => {
  let server: S3Server;
  before(async () => (server = await S3Server.start()));
  afterEach(() => (server.faults = []));
  after(() => server?.close());

  const storeOf = (volume: string, key: Buffer | null = null): VolumeStore =>
    new VolumeStore(
      openStore({ url: `s3://${server.bucket}`, access: server.access }, { retries: RETRIES }),
      volume,
      key,
    );

  async function sameLog(store: VolumeStore, log: GrowingLog, from: Lsn, to: Lsn): Promise<void> {
    const archived = await ArchivedLog.open(store, FORM, from);
    assert.equal(archived.end, to);
    const pieces: Buffer[] = [];
    for (let at = from; at < to;) {
      const bytes = await archived.read(at);
      pieces.push(bytes);
      at = lsn(at + bytes.length);
    }
    assert.ok(
      Buffer.concat(pieces)
        .subarray(0, to - from)
        .equals(log.part(from, to)),
    );
  }

  for (const key of [null, randomBytes(32)])
    it(`has all committed WAL, ${key ? 'encrypted' : 'as segments that any tool can unpack'}`, async () => {
      const store = storeOf(key ? 'sealed' : 'plain', key);
      const log = new GrowingLog(lsn(3 * MIB));
      const archive = await LogArchive.open(store, FORM, log);
      for (let round = 0; round < 40; round++) {
        log.grow(70_000);
        while (await archive.step(round * 1000, 1000));
        assert.equal(archive.archivedLsn, log.end());
      }
      await sameLog(store, log, lsn(3 * MIB), log.end());
      const names = server.keys.filter((name) => name.startsWith(key ? 'sealed/' : 'plain/'));
      assert.equal(names.filter((name) => name.includes('/wals/')).length, 2);
      assert.ok(names.filter((name) => name.includes('/tail/')).length <= 5, names.join('\n'));
      if (!key) assert.ok(names.includes('plain/wals/0000000100000000/000000010000000000000003.zst'));
      else
        await assert.rejects(
          storeOf('sealed', randomBytes(32)).read('wals/0000000100000000/000000010000000000000003'),
          (err) => isDbError(err, 'BACKUP_DAMAGED'),
        );
    });

  it('can be read while it grows and its pieces are replaced', async () => {
    const store = storeOf('read-along');
    const log = new GrowingLog(lsn(MIB));
    const archive = await LogArchive.open(store, FORM, log);
    const readers: ArchivedLog[] = [];
    for (let round = 0; round < 20; round++) {
      log.grow(70_000);
      while (await archive.step(round * 1000, 1000));
      readers.push(await ArchivedLog.open(store, FORM, log.first));
    }
    for (const reader of readers) {
      let at = log.first;
      while (at < reader.end) {
        const bytes = await reader.read(at);
        const end = lsn(at + bytes.length);
        assert.ok(bytes.length > 0 && end <= reader.end && bytes.equals(log.part(at, end)));
        at = end;
      }
      await assert.rejects(reader.read(reader.end), { code: 'BACKUP_LOG_GONE' });
    }
  });

  it('continues after a failure at any request, by the same node or another', async () => {
    const store = storeOf('faults');
    const log = new GrowingLog(lsn(MIB));
    let archive = await LogArchive.open(store, FORM, log);
    let failures = 0;
    for (let round = 0; round < 120; round++) {
      log.grow(45_000);
      const kinds = ['busy', 'away', 'cut', 'full'] as const;
      let skip = round % 3;
      server.faults = [{ kind: kinds[round % 4]!, times: 1, on: () => skip-- <= 0 }];
      try {
        if (round % 5 === 0) archive = await LogArchive.open(store, FORM, log);
        while (await archive.step(round * 1000, 1000));
      } catch (err) {
        assert.ok(isDbError(err) && err.code.startsWith('BACKUP_'), String(err));
        failures += 1;
      }
      server.faults = [];
      if (round % 10 === 9) {
        while (await archive.step(Infinity, 0));
        await sameLog(store, log, lsn(MIB), log.end());
      }
    }
    assert.ok(failures > 30);
  });

  it('begins where the first base backup needs it, and another node continues from there, whatever WAL it has', async () => {
    const store = storeOf('late');
    const log = new GrowingLog(lsn(MIB));
    log.grow(6 * MIB + 500);
    const wanted = lsn(5 * MIB + 100);
    const archive = await LogArchive.open(store, FORM, Object.assign(log, { wanted: () => wanted }));
    while (await archive.step(0, 0));
    assert.equal((await store.names('wals/')).length, 2);
    log.grow(3 * MIB);
    const other = await LogArchive.open(store, FORM, Object.assign(log, { wanted: () => log.end() }));
    while (await other.step(0, 0));
    assert.equal(other.lastGap, null);
    await sameLog(store, log, lsn(5 * MIB), log.end());

    const small = storeOf('late-tail');
    for (const grown of [100, 2 * MIB]) {
      const next = await LogArchive.open(small, FORM, Object.assign(log, { wanted: () => log.end() }));
      while (await next.step(0, 0));
      log.grow(grown);
    }
    const last = await LogArchive.open(small, FORM, Object.assign(log, { wanted: () => log.end() }));
    while (await last.step(0, 0));
    await sameLog(small, log, lsn(10 * MIB), log.end());
  });

  it('records a gap for WAL that was dropped before it was archived, and continues after it', async () => {
    const store = storeOf('gap');
    const log = new GrowingLog(lsn(MIB));
    log.grow(MIB + 1000);
    const archive = await LogArchive.open(store, FORM, log);
    while (await archive.step(0, 0));
    log.grow(5 * MIB);
    log.start = lsn(4 * MIB + 17);
    for (const goesOn of [archive, await LogArchive.open(store, FORM, log)]) {
      while (await goesOn.step(0, 0));
      assert.deepEqual(goesOn.lastGap, { begin: 2 * MIB + 1000, end: 5 * MIB });
      assert.equal(goesOn.archivedLsn, log.end());
    }
    await sameLog(store, log, lsn(5 * MIB), log.end());
    assert.equal((await ArchivedLog.open(store, FORM, lsn(MIB))).end, 2 * MIB + 1000);
  });

  it('records a gap even if no complete segment precedes it', async () => {
    const store = storeOf('early-gap');
    const log = new GrowingLog(lsn(MIB));
    log.grow(5000);
    const archive = await LogArchive.open(store, FORM, log);
    while (await archive.step(0, 0));
    log.grow(4 * MIB);
    log.start = lsn(3 * MIB);
    const other = await LogArchive.open(store, FORM, log);
    while (await other.step(0, 0));
    assert.deepEqual(other.lastGap, { begin: MIB + 5000, end: 3 * MIB });
  });

  it('finds its end after a gap, although no segment has been completed since', async () => {
    const store = storeOf('tail-after-gap');
    const log = new GrowingLog(lsn(MIB));
    log.grow(5000);
    const archive = await LogArchive.open(store, FORM, log);
    while (await archive.step(0, 0));
    log.grow(MIB);
    log.start = lsn(MIB + 9000);
    while (await archive.step(0, 0));
    const archived = log.end();
    log.grow(100);
    const other = await LogArchive.open(store, FORM, log);
    assert.equal(other.archivedLsn, archived);
    while (await other.step(0, 0));
    await sameLog(store, log, lsn(2 * MIB), log.end());
  });

  for (const [what, bytes] of Object.entries({ pieces: 5000, segments: 2 * MIB }))
    it(`finds its end in the ${what} after a gap, from a node whose WAL begins inside the gap`, async () => {
      const store = storeOf(`inside-gap-${what}`);
      const log = new GrowingLog(lsn(MIB));
      log.grow(5000);
      const archive = await LogArchive.open(store, FORM, log);
      while (await archive.step(0, 0));
      log.grow(4 * MIB + bytes);
      log.start = lsn(5 * MIB);
      while (await archive.step(0, 0));
      for (const start of [MIB + 9000, 3 * MIB, 4 * MIB, 4 * MIB + 1]) {
        log.start = lsn(start);
        assert.equal((await LogArchive.open(store, FORM, log)).archivedLsn, log.end(), `from ${start}`);
      }
    });

  it('records no gap before there is WAL to archive after it', async () => {
    const store = storeOf('postponed-gap');
    const log = new GrowingLog(lsn(MIB));
    log.grow(5000);
    const archive = await LogArchive.open(store, FORM, log);
    while (await archive.step(0, 0));
    log.grow(MIB - 5000);
    log.start = lsn(MIB + 9000);
    assert.equal(await archive.step(0, 0), false);
    assert.deepEqual([archive.archivedLsn, archive.lastGap], [MIB + 5000, null]);
    log.grow(100);
    while (await archive.step(0, 0));
    assert.deepEqual(archive.lastGap, { begin: MIB + 5000, end: 2 * MIB });
    await sameLog(store, log, lsn(2 * MIB), log.end());
  });

  it('is refilled with WAL that vanished from the store, as far as the node has it', async () => {
    const store = storeOf('refill');
    const log = new GrowingLog(lsn(MIB));
    const archive = await LogArchive.open(store, FORM, log);
    log.grow(3 * MIB + 500);
    while (await archive.step(0, 0));
    const [first, , third] = await store.names('wals/');
    for (const name of [first!, third!, ...(await store.names('tail/'))]) await store.delete(name);
    log.start = lsn(2 * MIB);
    assert.deepEqual(
      (await archive.refill(log.first)).map(({ begin }) => begin),
      [3 * MIB, 4 * MIB],
    );
    log.grow(500);
    while (await archive.step(0, 0));
    await sameLog(store, log, log.start, log.end());
  });

  it('accepts no WAL from a cluster that was rewound', async () => {
    const store = storeOf('set-back');
    const log = new GrowingLog(lsn(MIB));
    log.grow(MIB + 5000);
    const old = new GrowingLog(lsn(MIB), Buffer.from(log.part(lsn(MIB), lsn(2 * MIB))));
    const archive = await LogArchive.open(store, FORM, log);
    while (await archive.step(0, 0));
    const other = await LogArchive.open(store, FORM, old);
    assert.equal(await other.step(0, 0), false, 'it may be behind the others');
    const refuses = (err: unknown): boolean => isDbError(err, 'BACKUP_OTHER_HISTORY');
    await assert.rejects(other.step(40_000, 0), refuses);
    old.grow(10_000);
    await assert.rejects(other.step(41_000, 0), refuses);
    await sameLog(store, log, lsn(MIB), log.end());
  });

  it('keeps few pieces of a segment that fills slowly, and writes each byte a few times', () => {
    const pieces = new TailPieces(lsn(0));
    let written = 0;
    for (let at = 0; at < 10_000; at++) {
      const next = pieces.next(lsn(at), lsn(at + 1));
      written += next.piece.end - next.piece.begin;
      next.written();
      assert.equal(chainOf(lsn(0), pieces.all).at(-1)?.end, at + 1);
      assert.ok(pieces.all.length <= 14);
    }
    assert.ok(written <= 10_000 * 15);
  });
});
