/**
 * Base backups: each one with a manifest holds the pages as of its LSN, wherever a later one fails. Unchanged
 * pages are neither read nor written again.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { BaseReader } from '../../src/archive/base/base-reader.js';
import { BaseWriter, type BaseSource } from '../../src/archive/base/base-writer.js';
import {
  idsAmong,
  manifestName,
  readManifest,
  readPacks,
  type BaseManifest,
} from '../../src/archive/base/page-index.js';
import { BASES, walName } from '../../src/archive/format/names.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { applyRetention } from '../../src/archive/retention.js';
import { openStore } from '../../src/archive/stores/open.js';
import { shortfall, surveyBackups } from '../../src/archive/survey.js';
import { isDbError } from '../../src/base/errors.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import type { BaseImage } from '../../src/engine/pages/upkeep/base.js';
import type { RebuildStep } from '../../src/engine/pages/upkeep/rebuild.js';
import { S3Server } from '../helpers/s3-server.js';

const FORM = { timeline: 1, segmentSize: 1024 * 1024 };

interface Page {
  readonly version: Lsn;
  readonly image: Buffer;
}

/** Pages that change, in a few forks and SLRUs, two ranges of one of which lie in one chunk. */
class Pages {
  at = lsn(FORM.segmentSize + 100);
  pagesRead = 0;
  readonly parts: RebuildStep[] = [
    { kind: 'slru', slru: 'xact', first: 0, count: 3 },
    { kind: 'slru', slru: 'multixact_offsets', first: 10, count: 2 },
    { kind: 'slru', slru: 'multixact_offsets', first: 20, count: 2 },
    { kind: 'slru', slru: 'multixact_members', first: 65_530, count: 10 },
    ...[100, 101, 5000].map((relNumber): RebuildStep => {
      const nblocks = relNumber === 5000 ? 1500 : 3;
      return {
        kind: 'pages',
        rel: { spcOid: 1663, dbOid: 5, relNumber, fork: 0, nblocks },
        first: 0,
        count: nblocks,
      };
    }),
  ];
  private readonly pages = new Map<string, Page>();

  change(count: number): void {
    this.at = lsn(this.at + 1000);
    for (let i = 0; i < count; i++) {
      const part = this.parts[i % this.parts.length]!;
      const blkno = part.first + Math.floor(Math.random() * part.count);
      this.pages.set(nameOf(part, blkno), {
        version: this.at,
        image: randomBytes(Math.random() < 0.1 ? 0 : 8192),
      });
    }
  }

  state(): Map<string, Page> {
    return new Map(this.pages);
  }

  source(archived = async (): Promise<void> => undefined): BaseSource {
    const state = this.state();
    const blocks = (step: RebuildStep): number[] =>
      Array.from({ length: step.count }, (_, i) => step.first + i);
    return {
      lsn: this.at,
      control: { lastRecordLsn: lsn(this.at - 50) } as BaseSource['control'],
      committedAt: 0,
      fileSecret: null,
      archived,
      rows: async () => [{ key: Buffer.from('key'), value: Buffer.from(String(this.at)) }],
      parts: async () => this.parts,
      images: async (step, known) =>
        blocks(step).flatMap((blkno, i): BaseImage[] => {
          const page = state.get(nameOf(step, blkno));
          if (!page || page.version === known[i]) return [];
          this.pagesRead++;
          return [{ blkno, ...page }];
        }),
    };
  }
}

function nameOf(part: RebuildStep, blkno: number): string {
  return `${part.kind === 'slru' ? part.slru : part.rel.relNumber}/${blkno}`;
}

async function baseIds(store: VolumeStore): Promise<string[]> {
  return idsAmong(await store.names(BASES));
}

describe('base backups', function () {
  this.timeout(120_000);
  let server: S3Server;
  before(async () => (server = await S3Server.start()));
  afterEach(() => Object.assign(server, { faults: [], clockMs: 0 }));
  after(() => server?.close());

  const storeOf = (volume: string): VolumeStore => {
    const place = { url: `s3://${server.bucket}`, access: server.access };
    return new VolumeStore(
      openStore(place, { retries: { attempts: 1, firstMs: 1, longestMs: 1 } }),
      volume,
      null,
    );
  };

  async function assertIs(
    store: VolumeStore,
    manifest: BaseManifest,
    state: Map<string, Page>,
    parts: readonly RebuildStep[],
  ): Promise<void> {
    const reader = await BaseReader.open(store, manifest);
    assert.equal(String((await reader.rows())[0]!.value), String(manifest.lsn));
    const found = new Map<string, Page>();
    for (const part of parts)
      for (let first = part.first; first < part.first + part.count; first += 100) {
        const step = { ...part, first, count: Math.min(100, part.first + part.count - first) };
        for (const { blkno, version, image } of await reader.pages(step))
          found.set(nameOf(part, blkno), { version, image: Buffer.from(image) });
      }
    assert.equal(found.size, state.size);
    for (const [name, page] of state) assert.deepEqual(found.get(name), page, name);
  }

  it('read and write only the pages that changed since the previous one', async () => {
    const store = storeOf('incremental');
    const pages = new Pages();
    let last: BaseManifest | null = null;
    const all: [BaseManifest, Map<string, Page>][] = [];
    for (const changes of [8000, 20, 0, 500]) {
      pages.change(changes);
      pages.pagesRead = 0;
      const before: BaseManifest | null = last;
      last = await new BaseWriter(store, pages.source(), before).write();
      all.push([last, pages.state()]);
      assert.equal(last.pages, pages.state().size);
      if (before)
        assert.ok(last.newPages <= changes && pages.pagesRead === last.newPages, `${last.newPages}`);
      server.clockMs += 1000;
      await new Promise((resolve) => setTimeout(resolve, 1000)); // ids are of seconds
    }
    for (const [manifest, state] of all) await assertIs(store, manifest, state, pages.parts);
  });

  it('are complete once they have a manifest, whichever request of the next one fails', async () => {
    const store = storeOf('faults');
    const pages = new Pages();
    pages.change(300);
    let last = await new BaseWriter(store, pages.source(), null).write();
    const states = new Map([[last.id, pages.state()]]);
    let requests = 0;
    for (let failing = 0, done = false; !done; failing++) {
      pages.change(300);
      let left = failing;
      server.faults = [{ kind: 'away', on: (method) => method === 'PUT' && left-- <= 0 }];
      const writer = new BaseWriter(store, pages.source(), last);
      try {
        const next = await writer.write();
        states.set(next.id, pages.state());
        last = next;
        done = true;
      } catch (err) {
        assert.ok(isDbError(err, 'BACKUP_STORE_AWAY'), String(err));
        requests += 1;
      }
      server.faults = [];
      const ids = await baseIds(store);
      assert.deepEqual(ids, [...states.keys()].sort());
      const newest = await readManifest(store, ids.at(-1)!);
      await assertIs(store, newest, states.get(newest.id)!, pages.parts);
    }
    assert.ok(requests >= 5, `${requests} places to fail at`);
  });

  it('count as broken when any one object is missing or truncated, and the next one is complete again', async () => {
    const pages = new Pages();
    pages.change(50);
    for (const harm of ['gone', 'cut'])
      for (const kind of ['rows', 'index', 'list', 'pack'] as const) {
        const store = storeOf(`${harm}-${kind}`);
        await store.write(walName(pages.at, FORM), Buffer.from('log'));
        const first = await new BaseWriter(store, pages.source(), null).write();
        const [pack] = await readPacks(store, first);
        const { name } = { rows: first.rows, index: first.index[0]!, list: first.packs, pack: pack! }[kind];
        await (harm === 'gone' ? store.delete(name) : store.writeCompressed(name, Buffer.from('x')));
        assert.ok(shortfall(await surveyBackups(store, FORM), pages.at)?.includes(name), name);
        pages.change(1);
        const next = await new BaseWriter(store, pages.source(), first).write();
        assert.deepEqual(
          (await surveyBackups(store, FORM)).whole.map(({ base }) => base.id),
          [next.id],
        );
        await assertIs(store, next, pages.state(), pages.parts);
      }
  });

  it('do not replace each other when several nodes begin at once', async () => {
    const [store, pages] = [storeOf('at-once'), new Pages()];
    pages.change(50);
    const writers = [1, 2, 3].map(() => new BaseWriter(store, pages.source(), null));
    const made = await Promise.all(writers.map((writer) => writer.write()));
    assert.equal(new Set(made.map(({ id }) => id)).size, 3);
    for (const base of made) await assertIs(store, base, pages.state(), pages.parts);
  });

  it('outlive the retention until a later one is complete, and are incomplete without their WAL', async () => {
    const store = storeOf('last-whole');
    const pages = new Pages();
    await store.write(walName(pages.at, FORM), Buffer.from('log'));
    const made: BaseManifest[] = [];
    for (let i = 0; i < 3; i++) {
      pages.change(20);
      made.push(await new BaseWriter(store, pages.source(), null).write());
    }
    await store.delete(made[1]!.rows.name);
    await store.objects.put(`${manifestName(made[2]!.id)}.gz`, Buffer.alloc(0));
    const now = new Date(Date.now() + 2 * 86_400_000);
    assert.deepEqual(await applyRetention(store, FORM, { retentionMs: 1, now }), { bases: 0, objects: 0 });
    assert.equal(shortfall(await surveyBackups(store, FORM), pages.at), null);
    await store.delete(walName(pages.at, FORM));
    assert.deepEqual((await surveyBackups(store, FORM)).whole, []);
  });

  it('are removed when the retention no longer needs them, with the objects that only they used', async () => {
    const store = storeOf('retention');
    const pages = new Pages();
    const day = 86_400_000;
    let last: BaseManifest | null = null;
    for (let i = 0; i < 4; i++) {
      pages.change(i === 0 ? 8000 : 3000);
      server.clockMs = 0;
      last = await new BaseWriter(store, pages.source(), last).write();
      await store.write(`wals/0000000100000000/00000001000000000000000${i}`, Buffer.from('log'));
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
    const ids = await baseIds(store);
    const manifests = await Promise.all(ids.map((id) => readManifest(store, id)));
    const before = (await store.names('')).length;
    // As of two days later: a window that begins right after the third base backup.
    const now = new Date(Date.now() + 2 * day);
    const retentionMs = now.getTime() - Date.parse(manifests[2]!.finishedAt) - 1;
    const removed = await applyRetention(store, FORM, { retentionMs, now });
    assert.equal(removed.bases, 2);
    assert.deepEqual(await baseIds(store), ids.slice(2));
    assert.ok((await store.names('')).length < before - 4);
    assert.deepEqual(
      (await store.names('wals/')).length,
      3,
      'the log from the segment of the oldest base on',
    );
    await assertIs(store, last!, pages.state(), pages.parts);
    assert.deepEqual(await applyRetention(store, FORM, { retentionMs, now }), { bases: 0, objects: 0 });
  });
});
