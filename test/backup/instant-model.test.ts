/**
 * A store whose pages are still in a base backup, compared with the original on random histories. It ingests, collects
 * garbage, gets a branch and crashes while the parts arrive in any order. It returns the right page or refuses, and
 * ends with no more versions than the original.
 */
import assert from 'node:assert/strict';
import { BaseWriter } from '../../src/archive/base/base-writer.js';
import { BaseParts } from '../../src/archive/base/base-parts.js';
import type { BaseManifest } from '../../src/archive/base/page-index.js';
import type { Catalog } from '../../src/archive/catalog.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { openStore } from '../../src/archive/stores/open.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { KeySpace, prefixEnd, spaceKey, versionLsn } from '../../src/engine/pages/rows/keys.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import { fetching, type BackupPart } from '../../src/engine/pages/rows/unfetched.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import {
  basePages,
  baseRowsInSteps,
  baseSlruPages,
  type BaseImage,
} from '../../src/engine/pages/upkeep/base.js';
import { GarbageCollector } from '../../src/engine/pages/upkeep/garbage-collector.js';
import { releasePoint, retainPoint, shareFrom } from '../../src/engine/pages/upkeep/share.js';
import { PageFetcher } from '../../src/storage/fetch/page-fetcher.js';
import { BackupLink } from '../../src/storage/import/link-pages.js';
import { random } from '../chaos/random.js';
import { QUESTIONS, RandomHistory, RELATIONS } from '../engine/pages/random-history.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { difference, pagesOf } from '../engine/pages/volume-state.js';
import { importNothing, rel, WrittenLog } from '../engine/pages/written-log.js';
import { THOROUGH } from '../helpers/thorough.js';
import { partsInSteps } from '../helpers/store-parts.js';

const SEEDS = THOROUGH ? 50 : 4;
const ROUNDS = 25;
const REFUSED = '! PAGE_NOT_FETCHED';

function backUp(store: PageStore, to: VolumeStore, previous: BaseManifest | null): Promise<BaseManifest> {
  const lsn = store.appliedLsn;
  const source = {
    lsn,
    control: store.controlSnapshot(lsn)!.state,
    committedAt: 0,
    fileSecret: null,
    archived: async () => undefined,
    rows: async () => finish(baseRowsInSteps(store, lsn)),
    parts: async () => finish(partsInSteps(store, lsn)),
  };
  return new BaseWriter(
    to,
    {
      ...source,
      images: async (step, known) =>
        step.kind === 'slru'
          ? baseSlruPages(store, step.slru, step.first, step.count, lsn, known)
          : basePages(store, step.rel, step.rel.fork, step.first, step.count, lsn, known),
    },
    previous,
  ).write();
}

function collect(store: PageStore, horizon: Lsn): void {
  const collector = new GarbageCollector(store);
  collector.begin(horizon);
  assert.equal(
    collector.slice(() => false),
    true,
  );
  assert.equal(collector.counters.failures, 0);
}

/** An original with a few incremental base backups, and a store that is restored from the last. */
class Run {
  original!: PageStore;
  store!: PageStore;
  log!: WrittenLog;
  history!: RandomHistory;
  base!: BaseManifest;
  fetcher!: PageFetcher;
  ingester!: Ingester;
  readonly parts: BackupPart[] = [];
  refusals = 0;
  private readonly backups: VolumeStore;

  constructor(
    readonly directory: StoreDirectory,
    readonly chance: () => number,
  ) {
    this.backups = new VolumeStore(openStore({ url: `file://${directory.root}`, access: null }), 'v', null);
  }

  async begin(): Promise<void> {
    this.original = await this.directory.store('original');
    importNothing(this.original);
    this.log = new WrittenLog(new Ingester(this.original, { secret: null }));
    this.history = new RandomHistory(this.log, this.chance, RELATIONS, true);
    // The others may all be dropped, and a base backup needs a database.
    const lasting = { ...rel, relNumber: 30_000 };
    this.log.create(lasting);
    this.log.insert(lasting, 0, 1, 'stays');
    for (const records of [150, 20, 10, 5]) {
      this.write(records);
      this.base = await backUp(this.original, this.backups, this.base ?? null);
    }
    const store = await this.directory.store('restored');
    const catalog = { store: this.backups, volume: { volumeId: 'v' } } as Catalog;
    const link = await BackupLink.to({ catalog, base: this.base }, 'fill', assert.fail);
    await link.withStores([{ dir: '', nodeId: '1', store }], undefined, async () => undefined);
    this.use(store);
    for (const pack of (await this.fetcher.parts.object(0)).packs) this.parts.push({ object: 0, pack });
    this.use(store);
  }

  /** As after a start of the node: nothing of the index is in memory. */
  use(store: PageStore): void {
    this.store = store;
    this.ingester = new Ingester(store, { secret: null });
    store.parts.unfetched.fetcher = this.fetcher = new PageFetcher(
      store,
      new BaseParts(this.backups, this.base),
    );
  }

  write(records: number): void {
    this.history.grow(records);
    this.log.flush();
  }

  pick<T>(all: readonly T[]): T {
    return all[Math.floor(this.chance() * all.length)]!;
  }

  /** The end of a batch that the restored store can be read at. */
  someLsn(): Lsn {
    return this.pick(
      this.log.batchEnds.filter((at) => at >= this.store.horizon && at <= this.store.appliedLsn),
    );
  }

  compare(store: PageStore, at: Lsn): void {
    const expected = pagesOf(this.original, at, QUESTIONS);
    const actual = pagesOf(store, at, QUESTIONS);
    for (const [what, answer] of actual)
      if (answer === REFUSED && store.needsBackups) {
        this.refusals++;
        actual.set(what, expected.get(what)!);
      }
    assert.equal(difference(expected, actual), null);
  }

  /** Reads a fork as a base backup does, which also compares the LSNs of the versions. */
  async read(store: PageStore, at: Lsn): Promise<void> {
    const { fork, blocks, ...one } = this.pick(QUESTIONS.forks);
    if (this.original.relationSize(one, fork, at) === null) return;
    // A base backup omits truncated blocks. If the fork grows over them again, they are zeros that have no version.
    const backedUp = this.original.relationSize(one, fork, this.base.lsn) ?? 0;
    const isOmitted = ({ blkno, version, image }: BaseImage): boolean =>
      blkno >= backedUp && version <= this.base.lsn && image.length === 0;
    const all = basePages(this.original, one, fork, 0, blocks, at).filter((page) => !isOmitted(page));
    const known = Array.from(
      { length: blocks },
      (_, i) => all.find(({ blkno }) => blkno === i)?.version ?? at,
    );
    const expected = basePages(this.original, one, fork, 0, blocks, at, known).map((page) =>
      isOmitted(page) ? { ...page, version: 0 } : page,
    );
    assert.deepEqual(await fetching(() => basePages(store, one, fork, 0, blocks, at, known)), expected);
    assert.deepEqual(await fetching(() => basePages(store, one, fork, 0, blocks, at)), all);
  }
}

describe('a store that is restored instantly', function () {
  this.timeout(600_000);
  let directory: StoreDirectory;
  beforeEach(async () => (directory = await StoreDirectory.create()));
  afterEach(() => directory.destroy());
  let refusals = 0;

  for (let seed = 1; seed <= SEEDS; seed++)
    it(`returns the right page or refuses, and keeps no needless image (seed ${seed})`, async () => {
      const run = new Run(directory, random(seed));
      await run.begin();
      let branch: { store: PageStore; at: Lsn } | null = null;
      for (let round = 0; round < ROUNDS; round++) {
        const dice = run.chance() * 100;
        if (dice < 45) run.write(8);
        run.ingester.ingestBatch(run.log.records);
        const { store } = run;
        if (dice < 45) run.ingester.coalesce(100);
        else if (dice < 65) collect(store, run.someLsn());
        else if (dice < 70) await run.fetcher.store(run.pick(run.parts));
        else if (dice < 78) await run.read(branch?.store ?? store, branch?.at ?? run.someLsn());
        else if (dice < 85) await store.flush();
        else if (dice < 93 && !branch) run.use(await directory.crashed(store, `crashed-${round}`));
        else if (!branch) {
          const at = store.appliedLsn;
          retainPoint(store, 'branch', at, store.controlSnapshot(at)!.state);
          branch = { store: await directory.store('branch', {}, store), at };
          finish(shareFrom(branch.store, store, 'branch', at));
        }
        run.compare(run.store, run.someLsn());
        if (branch) run.compare(branch.store, branch.at);
      }
      const { store, original } = run;
      for (const part of run.parts) await run.fetcher.store(part);
      assert.equal(store.parts.unfetched.pagesDone, run.base.pages);
      store.parts.unfetched.end();
      const keysOf = (space: number): Buffer[] =>
        store.parts.db.keys(spaceKey(space), prefixEnd(spaceKey(space)), 1e6);
      assert.deepEqual(keysOf(KeySpace.unfetched), []);
      run.compare(store, run.someLsn());
      if (branch) run.compare(branch.store, branch.at);

      releasePoint(store, 'branch');
      run.log.commit(900);
      run.log.flush();
      run.ingester.ingestBatch(run.log.records);
      collect(store, store.appliedLsn);
      run.compare(store, store.appliedLsn);
      for (const key of keysOf(KeySpace.page).filter((one) => versionLsn(one) <= run.base.lsn)) {
        const page = { ...rel, relNumber: key.readUInt32BE(13), fork: key[17]!, blkno: key.readUInt32BE(18) };
        assert.notEqual(original.relationSize(page, page.fork, store.appliedLsn), null, key.toString('hex'));
        assert.ok(store.versions(page, store.appliedLsn).at(-1)!.lsn <= run.base.lsn, key.toString('hex'));
      }
      refusals += run.refusals;
      if (seed === SEEDS) assert.ok(refusals > 0);
    });

  it('copies a database only when its pages have arrived', async () => {
    const run = new Run(directory, random(1));
    await run.begin();
    run.log.copyDatabase(rel, { ...rel, dbOid: 77 });
    run.log.flush();
    const record = run.log.records.at(-1)!;
    assert.throws(() => run.ingester.ingestBatch([record]), { code: 'PAGE_NOT_FETCHED' });
    for (const copy = run.ingester.copyAhead(record)!; !copy.done; await copy.lacks?.fetch())
      copy.step(() => false);
    run.ingester.ingestBatch([record]);
    const at = run.original.appliedLsn;
    const copies = run.original.manifest(at).relations.filter(({ dbOid }) => dbOid === 77);
    const questions = { slru: [], forks: copies.map((fork) => ({ ...fork, blocks: fork.nblocks })) };
    assert.ok(copies.length > 0);
    assert.equal(difference(pagesOf(run.original, at, questions), pagesOf(run.store, at, questions)), null);
  });
});
