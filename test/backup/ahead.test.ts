/** Readers of backups keep several requests under way, fetch each object once, and fail only at what they need. */
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { BaseReader } from '../../src/archive/base/base-reader.js';
import { BaseWriter, type BaseSource } from '../../src/archive/base/base-writer.js';
import { readPacks, type BaseManifest } from '../../src/archive/base/page-index.js';
import { stretchName, segmentName, TAIL, walName } from '../../src/archive/format/names.js';
import { prepareVolume, VolumeStore } from '../../src/archive/format/volume.js';
import { ArchivedLog } from '../../src/archive/log/log-archive.js';
import { fetchAhead } from '../../src/archive/stores/ahead.js';
import { noObject, type ObjectStore, type StoredObject } from '../../src/archive/stores/object-store.js';
import { surveyBackups } from '../../src/archive/survey.js';
import { claimTimeline } from '../../src/archive/timelines.js';
import { readVolumes } from '../../src/archive/volumes.js';
import { lsn } from '../../src/engine/lsn.js';
import type { RebuildStep } from '../../src/engine/pages/upkeep/rebuild.js';

const FORM = { timeline: 1, segmentSize: 1024 * 1024 };

/** A store in memory that counts round trips: requests that begin before an answer was seen share one. */
class CountingStore implements ObjectStore {
  readonly url = 'memory://';
  readonly objects = new Map<string, Buffer>();
  gets: string[] = [];
  roundTrips = 0;

  async put(name: string, bytes: Buffer): Promise<boolean> {
    await this.travel();
    this.objects.set(name, bytes);
    return true;
  }

  async get(name: string): Promise<Buffer> {
    this.gets.push(name);
    await this.travel();
    const found = this.objects.get(name);
    if (!found) throw noObject(this.url, name);
    return found;
  }

  async head(name: string): Promise<StoredObject | null> {
    await this.travel();
    return this.objects.has(name) ? this.stored(name) : null;
  }

  async *list(prefix: string, after = ''): AsyncGenerator<StoredObject[], void> {
    await this.travel();
    const names = [...this.objects.keys()].filter((name) => name.startsWith(prefix) && name > after);
    yield names.sort().map((name) => this.stored(name));
  }

  async delete(name: string): Promise<void> {
    await this.travel();
    this.objects.delete(name);
  }

  async count(work: () => Promise<unknown>): Promise<number> {
    this.gets = [];
    this.roundTrips = 0;
    await work();
    return this.roundTrips;
  }

  private stored(name: string): StoredObject {
    return { name, bytes: this.objects.get(name)!.length, modified: new Date() };
  }

  private async travel(): Promise<void> {
    const trip = this.roundTrips + 1;
    await new Promise(setImmediate);
    this.roundTrips = Math.max(this.roundTrips, trip);
  }
}

async function collect<T>(all: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const one of all) found.push(one);
  return found;
}

describe('fetching ahead', function () {
  this.timeout(60_000);
  let place: CountingStore;
  let store: VolumeStore;
  beforeEach(() => {
    place = new CountingStore();
    store = new VolumeStore(place, 'volume', null);
  });

  it('keeps to its window, and throws an error only in its turn', async () => {
    const begun: number[] = [];
    const fetch = async (item: number): Promise<number> => {
      begun.push(item);
      if (item === 4) throw new Error('the fourth');
      return item;
    };
    const results = fetchAhead([1, 2, 3, 4, 5, 6, 7, 8], fetch, 6, () => 2);
    for (const item of [1, 2, 3]) {
      assert.equal((await results.next()).value, item);
      assert.equal(begun.length, item + 2);
    }
    await assert.rejects(results.next(), /the fourth/);
    assert.equal(begun.length, 6);
  });

  describe('of WAL', () => {
    const { segmentSize } = FORM;
    const wal = Buffer.alloc(12 * segmentSize + 300, randomBytes(1001));
    const from = lsn(100);
    const segment = (n: number): string => walName(n * segmentSize, FORM);
    beforeEach(async () => {
      for (let n = 0; n < 12; n++)
        await store.write(segment(n), wal.subarray(n * segmentSize, (n + 1) * segmentSize));
      for (let begin = lsn(12 * segmentSize); begin < wal.length; begin = lsn(begin + 100)) {
        const piece = { begin, end: lsn(begin + 100) };
        await store.write(
          `${TAIL}${segmentName(begin, FORM)}/${stretchName(piece)}`,
          wal.subarray(begin, piece.end),
        );
      }
    });

    it('reads each object once, and none beyond the end that is wanted', async () => {
      const log = await ArchivedLog.open(store, FORM, from);
      const first = log.stream(from, log.end);
      const head = (await first.next()).value!;
      assert.equal(place.gets.length, 8);
      assert.ok(Buffer.concat([head, ...(await collect(first))]).equals(wal.subarray(from)));
      assert.equal(place.gets.length, 15);
      await place.count(() => collect(log.stream(from, 2 * segmentSize + 1)));
      assert.equal(place.gets.length, 3);
      await assert.rejects(collect(log.stream(from, log.end + 1)), { code: 'BACKUP_LOG_GONE' });
    });

    it('gives all WAL before a damaged segment, and then names it', async () => {
      for (const damage of [
        () => place.put(`volume/${segment(3)}.zst`, Buffer.from('x')),
        () => store.write(segment(3), Buffer.from('short')),
      ]) {
        await damage();
        const log = await ArchivedLog.open(store, FORM, from);
        const parts = log.stream(from, log.end);
        for (let n = 0; n < 3; n++) assert.ok((await parts.next()).value);
        await assert.rejects(parts.next(), { code: 'BACKUP_DAMAGED', details: { object: segment(3) } });
      }
    });

    it('gives one replay what a search has read', async () => {
      const log = await ArchivedLog.open(store, FORM, from);
      await collect(log.search(from));
      for (const gets of [0, 15]) {
        place.gets = [];
        assert.ok(Buffer.concat(await collect(log.replay(from, log.end))).equals(wal.subarray(from)));
        assert.equal(place.gets.length, gets);
      }
    });
  });

  describe('of pages', () => {
    const rel = { spcOid: 1663, dbOid: 5, relNumber: 100, fork: 0, nblocks: 46 * 128 };
    const steps = Array.from({ length: rel.nblocks / 128 }, (_, i): RebuildStep => ({
      kind: 'pages',
      rel,
      first: 128 * i,
      count: 128,
    }));
    const imageOf = (blkno: number): Buffer => Buffer.alloc(8192, `${blkno} `);
    let base: BaseManifest;
    const source: BaseSource = {
      lsn: lsn(200),
      control: { lastRecordLsn: lsn(100) } as BaseSource['control'],
      committedAt: 0,
      fileSecret: null,
      archived: async () => undefined,
      rows: async () => [],
      parts: async () => [{ kind: 'pages', rel, first: 0, count: rel.nblocks }],
      images: async ({ first, count }) =>
        Array.from({ length: count }, (_, i) => ({
          blkno: first + i,
          version: lsn(1),
          image: imageOf(first + i),
        })),
    };
    beforeEach(async () => {
      base = await new BaseWriter(store, source, null).write();
    });

    it('reads each pack once, those of 4,096 pages at a time', async () => {
      const reader = await BaseReader.open(store, base);
      place.gets = [];
      let next = 0;
      for await (const { images } of reader.allPages(steps)) {
        // The index and eight packs. The last pages ahead are in a ninth, which follows the eighth.
        if (next === 0) assert.ok([9, 10].includes(place.gets.length), String(place.gets));
        for (const { image } of images) assert.ok(image.equals(imageOf(next++)));
      }
      assert.equal(next, rel.nblocks);
      assert.equal(place.gets.length, 1 + 12);
    });

    it('is matched by a writer that keeps several uploads under way', async () => {
      const { put } = place;
      const held: (() => void)[] = [];
      place.put = async (name, bytes) => {
        // A writer that waits for one of these before it begins the eighth never ends.
        if (name.includes('/packs/') && held.length < 8)
          await new Promise<void>((resolve) => {
            if (held.push(resolve) === 8) for (const release of held) release();
          });
        return put.call(place, name, bytes);
      };
      const next = await new BaseWriter(new VolumeStore(place, 'other', null), source, null).write();
      assert.deepEqual([next.pages, held.length], [rel.nblocks, 8]);
    });

    it('names a missing object, and reads it when it is back', async () => {
      for (const { name } of [(await readPacks(store, base))[5]!, base.index[0]!]) {
        const reader = await BaseReader.open(store, base);
        const bytes = await place.get(`volume/${name}.zst`);
        await store.delete(name);
        const missing = { code: 'BACKUP_NO_OBJECT', details: { object: name } };
        await assert.rejects(collect(reader.allPages(steps)), missing);
        await assert.rejects(reader.pages(steps[20]!), missing);
        await place.put(`volume/${name}.zst`, bytes);
        assert.equal((await reader.pages(steps[20]!)).length, 128);
      }
    });
  });

  it('finds the volumes, surveys one and claims a timeline in a few round trips', async () => {
    const ids = [randomUUID(), randomUUID(), randomUUID()].sort();
    for (const volumeId of ids)
      await prepareVolume(
        place,
        { ...FORM, volumeId, systemIdentifier: '1', superuser: 'u' },
        { encrypt: false, passphrase: null },
      );
    await place.put('other/file', Buffer.alloc(1));
    assert.equal(
      await place.count(async () => assert.deepEqual([...(await readVolumes(place)).keys()], ids)),
      2,
    );
    assert.equal(await place.count(() => surveyBackups(store, FORM)), 4);
    assert.equal(await place.count(() => claimTimeline(place, ids[0]!, 2)), 5);
  });
});
