/**
 * Branches compared with full copies, on random histories: each volume has a store that shares pages with its
 * parent's, and one that has ingested all of the WAL and forgets nothing. Whatever is written to any of them,
 * dropped, copied, removed by garbage collection or given back, and whenever they are opened again, both
 * answer the same. So they do when a store is lost, and made again from another node.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { formatLsn, lsn, type Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { COLD_PAGE_DELTAS } from '../../../src/engine/pages/rows/changes.js';
import { KeySpace, markerKey } from '../../../src/engine/pages/rows/keys.js';
import { unpackForks } from '../../../src/engine/pages/rows/packed-forks.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { PageStoreOptions } from '../../../src/engine/pages/types.js';
import { basePages, baseRowsInSteps, baseSlruPages } from '../../../src/engine/pages/upkeep/base.js';
import { PageRebuild } from '../../../src/engine/pages/upkeep/rebuild.js';
import { pointAgain, releasePoint, retainPoint, shareFrom } from '../../../src/engine/pages/upkeep/share.js';
import { PageScrub } from '../../../src/engine/pages/upkeep/scrub.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { random } from '../../chaos/random.js';
import { imagesFor } from './branched-volume.js';
import { ASKED, DATABASES, IS_LONG, optionsOf, Oracle, seedsOf } from './oracle.js';
import { StoreDirectory } from './recorded-log.js';
import { difference, pagesOf, stateOf } from './volume-state.js';
import { importNothing } from './written-log.js';
import { partsInSteps } from '../../helpers/store-parts.js';

const VOLUMES_MAX = 5;
const ROUNDS = IS_LONG ? 40 : 20;
/** Length of a marker without a list of changes. */
const OLD_MARKER = 16;
const BASE_KINDS = ['coalesced', 'image', 'zero', 'init'];

interface Volume {
  readonly name: string;
  /** The name of its store's directory, and of the parent's point. */
  point: string;
  readonly parent: Volume | null;
  /** Where it began. */
  readonly at: Lsn;
  store: PageStore;
  ingester: Ingester;
  readonly oracle: Oracle;
  vacuum: GarbageCollector;
}

describe('stores that share pages, compared with full copies,', function () {
  const seeds = seedsOf('0-4', '0-24');
  // One test runs all histories, so the limit of a long run grows with their number.
  this.timeout(120_000 * (IS_LONG ? seeds.length : 1));
  let directory: StoreDirectory;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  /** One history. */
  class Run {
    readonly chance: () => number;
    readonly volumes: Volume[] = [];
    private readonly options: PageStoreOptions;
    /** Pages of rebuilt stores: those shared with their parents, and all. */
    readonly again = { shared: 0, all: 0 };
    /** Every third history has no restart before its last check. */
    private readonly mayRestart: boolean;
    private hasRestarted = false;
    /** Of the first volume. */
    private readonly batchEnds: Lsn[] = [];
    private count = 0;
    private where = '';

    constructor(readonly seed: number) {
      this.chance = random(seed);
      this.options = optionsOf(seed);
      this.mayRestart = seed % 3 !== 0;
    }

    pick(n: number): number {
      return Math.floor(this.chance() * n);
    }

    async begin(): Promise<void> {
      const store = await this.open('v0', null);
      importNothing(store);
      this.add('v0', null, store, Oracle.first(await this.open('w0', null), this.chance));
    }

    async step(round: number): Promise<void> {
      const volume = this.volumes[this.pick(this.volumes.length)]!;
      const dice = this.pick(100);
      this.where = `SEED=${this.seed}, round ${round} (${dice}) on ${volume.name}`;
      if (dice < 45) this.write(volume);
      else if (dice < 60 && this.volumes.length < VOLUMES_MAX) await this.branch(volume);
      else if (dice < 80) this.clean(volume);
      else if (dice < 86) await this.drop(volume);
      else if (dice < 92) await this.renew(volume, this.chance() < 0.5 ? volume.store : volume.oracle.whole);
      else if (dice < 96) await this.restart();
      else volume.ingester.coalesce(this.pick(20));
      this.compare(this.volumes[this.pick(this.volumes.length)]!);
    }

    /** Drops all branches, and finds that nothing is left of them. */
    async end(): Promise<number> {
      const held = this.keysIn(KeySpace.held);
      while (this.volumes.length > 1) await this.drop(this.volumes.at(-1)!);
      const [first] = this.volumes as [Volume];
      this.clean(first, first.store.appliedLsn);
      // That pass may have written the images of a deferred copy, which frees its source.
      if (first.vacuum.isDue) this.clean(first, first.store.appliedLsn);
      first.ingester.coalesce(1000);
      this.where = `SEED=${this.seed}, at the end`;
      this.compare(first);
      assert.equal(this.keysIn(KeySpace.held) + this.keysIn(KeySpace.points), 0, this.where);
      const { db } = first.store.parts;
      const batch = db.batch();
      batch.put(markerKey(), db.get(markerKey())!.subarray(0, OLD_MARKER));
      batch.write(true);
      await this.reopen();
      const unlisted = this.slowlyGrownChains(first.store);
      const left = this.clean(first, first.store.appliedLsn);
      // A full sweep finds nothing else, except that a chain whose length was guessed after a restart may get an image.
      if (!this.hasRestarted) assert.equal(left.imagesWritten, unlisted, this.where);
      assert.ok(left.versionsRemoved <= left.imagesWritten * COLD_PAGE_DELTAS, this.where);
      assert.equal(left.forksRemoved, 0, this.where);
      await directory.close(first.store);
      await directory.close(first.oracle.whole);
      return held;
    }

    /** Counts the chains that are long enough for an image, but that ingest does not list: no batch has added that much. */
    private slowlyGrownChains(store: PageStore): number {
      const at = store.appliedLsn;
      let count = 0;
      for (const fork of store.manifest(at).relations)
        for (let blkno = 0; blkno < fork.nblocks; blkno++) {
          const batches = store
            .versions({ ...fork, blkno }, at)
            .filter(({ kind }) => !BASE_KINDS.includes(kind))
            .map((version) => this.batchEnds.findIndex((end) => end >= version.lsn));
          const isListed = batches.some((batch, i) => batch === batches[i + COLD_PAGE_DELTAS - 1]);
          if (batches.length >= COLD_PAGE_DELTAS && !isListed) count++;
        }
      return count;
    }

    private keysIn(space: number): number {
      const { db } = this.volumes[0]!.store.parts;
      return db.keys(Buffer.from([space]), Buffer.from([space + 1]), 1e9).length;
    }

    private open(name: string, parent: Volume | null): Promise<PageStore> {
      return directory.store(`${this.seed}-${name}`, this.options, parent?.store);
    }

    private add(name: string, parent: Volume | null, store: PageStore, oracle: Oracle): void {
      this.volumes.push({ name, point: name, parent, at: oracle.at, oracle, ...this.working(store) });
    }

    private working(store: PageStore): Pick<Volume, 'store' | 'ingester' | 'vacuum'> {
      const vacuum = new GarbageCollector(store, 1 + this.pick(30));
      return { store, ingester: new Ingester(store, { secret: null }), vacuum };
    }

    private write(volume: Volume): void {
      volume.ingester.ingestBatch(volume.oracle.write());
      if (!volume.parent) this.batchEnds.push(volume.store.appliedLsn);
    }

    private async branch(parent: Volume): Promise<void> {
      if (parent.oracle.records.length === 0) return;
      const name = `v${++this.count}`;
      const oracle = parent.oracle.branch(await this.open(`w${this.count}`, null));
      const { at, whole } = oracle;
      const retain = (): void => retainPoint(parent.store, name, at, whole.controlSnapshot(at)!.state);
      if (parent.store.isPast(at)) {
        assert.throws(retain, { code: 'PAGE_GONE_BY_GC' }, this.where);
        await directory.close(whole);
        return;
      }
      retain();
      // Garbage collection runs in between, and so may a crash.
      if (this.chance() < 0.5) this.clean(parent, parent.store.appliedLsn);
      let store = await this.open(name, parent);
      const steps = shareFrom(store, parent.store, name, at);
      for (let i = this.pick(6); i > 0 && !steps.next().done; i--)
        if (this.chance() < 0.3) this.write(parent);
      if (store.appliedLsn === 0) {
        await directory.close(store);
        await this.restart();
        store = await this.open(name, parent);
        finish(shareFrom(store, parent.store, name, at));
      }
      assert.equal(store.appliedLsn, at);
      this.add(name, parent, store, oracle);
      this.compare(this.volumes.at(-1)!);
    }

    /** A pass of garbage collection, which may be abandoned midway if no horizon is given. */
    private clean(volume: Volume, horizon?: Lsn): GarbageCollector['counters'] {
      const { vacuum, store } = volume;
      const from = Math.max(store.horizon, volume.at);
      vacuum.begin(horizon ?? lsn(from + Math.floor((store.appliedLsn - from) * this.chance())));
      const end = horizon === undefined && this.chance() < 0.4 ? this.pick(12) : Infinity;
      for (let i = 0; i < end && !vacuum.slice(() => true); i++);
      assert.equal(vacuum.counters.failures, 0, this.where);
      return vacuum.counters;
    }

    private async drop(volume: Volume): Promise<void> {
      if (!volume.parent || this.volumes.some(({ parent }) => parent === volume)) return;
      this.volumes.splice(this.volumes.indexOf(volume), 1);
      for (const store of [volume.store, volume.oracle.whole]) {
        await directory.close(store);
        await fs.rm(store.dir, { recursive: true });
      }
      releasePoint(volume.parent.store, volume.point);
    }

    /** A node that has lost its store of the volume copies `source`, and shares what it can. */
    private async renew(volume: Volume, source: PageStore): Promise<void> {
      const { parent, store: lost, point } = volume;
      const { records } = volume.oracle;
      const isWhole = (at: Lsn): boolean =>
        at >= volume.at && !source.isPast(at) && source.controlSnapshot(at)?.state.lastRecordEnd === at;
      const ends = records.map(({ endLsn }) => endLsn).filter(isWhole);
      const at = ends[this.pick(ends.length)] ?? source.appliedLsn;
      volume.point = `${volume.name}-${++this.count}`;
      const shared = parent && pointAgain(parent.store, volume.point, volume.at);
      let store = await this.open(volume.point, parent);
      let rebuild = PageRebuild.begin(
        store,
        at,
        finish(baseRowsInSteps(source, at)),
        source.controlSnapshot(at)!.state,
        shared,
      );
      while (rebuild.pagesDone < rebuild.pagesTotal) {
        const [step] = rebuild.steps(1 + this.pick(6));
        const { first, count } = step!;
        const known = rebuild.known(step!);
        const images = imagesFor(step!, source, at, known);
        rebuild.put(step!, images);
        this.again.all += count;
        this.again.shared += known.filter(
          (version, i) => version > 0 && !images.some(({ blkno }) => blkno === first + i),
        ).length;
        if (parent && this.chance() < 0.1) this.write(parent);
        if (parent && this.chance() < 0.1) this.clean(parent);
        if (this.chance() > 0.1) continue;
        await directory.close(store);
        store = await this.open(volume.point, parent);
        rebuild = finish(PageRebuild.resumeInSteps(store))!;
      }
      rebuild.finish();
      Object.assign(volume, this.working(store));
      const missing = records.filter(({ endLsn }) => endLsn > at);
      if (missing.length > 0) volume.ingester.ingestBatch(missing);
      for (const child of this.volumes)
        if (child.parent === volume) await this.renew(child, child.oracle.whole);
      await directory.close(lost);
      await fs.rm(lost.dir, { recursive: true });
      if (parent) releasePoint(parent.store, point);
      this.compare(volume);
    }

    private async restart(): Promise<void> {
      if (!this.mayRestart) return;
      this.hasRestarted = true;
      await this.reopen();
    }

    /** As after a crash: parents come before their children. */
    private async reopen(): Promise<void> {
      for (const { store } of this.volumes) await directory.close(store);
      for (const volume of this.volumes)
        Object.assign(volume, this.working(await this.open(volume.point, volume.parent)));
    }

    private compare(volume: Volume): void {
      const { store, name } = volume;
      const { whole, records } = volume.oracle;
      const kept = records.map(({ endLsn }) => endLsn).filter((at) => !store.isPast(at) && at >= volume.at);
      const children = this.volumes.filter(({ parent }) => parent === volume);
      const points = children.map((child) => child.store.sharedFrom!.lsn);
      const some = [kept[this.pick(kept.length)], points[this.pick(points.length)]];
      // Reading is most of the work: one LSN at a time, and the last one half of the times.
      const at = some[this.pick(4)] ?? store.appliedLsn;
      const message = `${this.where}: ${name} at ${formatLsn(at)}, horizon ${formatLsn(store.horizon)}`;
      const parts = finish(partsInSteps(whole, at));
      for (const { spcOid, dbOid } of DATABASES) {
        const [listed, known] = [store, whole].map((of) => finish(of.relationsInSteps(at, spcOid, dbOid)));
        assert.deepEqual(unpackForks(listed!), unpackForks(known!), message);
      }
      // A request for the whole list makes it, and later reads use it: most volumes do without for a while.
      const answers = this.chance() < 0.3 ? stateOf : pagesOf;
      const [expected, actual] = [answers(whole, at, ASKED), answers(store, at, ASKED)];
      // A control state is kept for each batch, and batches differ.
      for (const state of [expected, actual]) state.delete('control');
      assert.equal(difference(expected, actual), null, message);
      assert.deepEqual(finish(partsInSteps(store, at)), parts, message);
      const rows = [store, whole].map((of) => finish(new PageScrub(of).rowsInSteps(at, true)));
      assert.deepEqual(rows[0], rows[1], message);
      for (const part of parts) {
        const versions = (of: PageStore): string[] =>
          (part.kind === 'slru'
            ? baseSlruPages(of, part.slru, part.first, part.count, at)
            : basePages(of, part.rel, part.rel.fork, part.first, part.count, at)
          ).map(({ blkno, version }) => `${blkno} ${version}`);
        assert.deepEqual(versions(store), versions(whole), message);
      }
    }
  }

  it(`return the same results (${seeds.length} histories)`, async () => {
    let [held, shared] = [0, 0];
    for (const seed of seeds) {
      const run = new Run(seed);
      await run.begin();
      for (let round = 0; round < ROUNDS; round++) await run.step(round);
      held += await run.end();
      shared += run.again.shared;
      for (const name of await fs.readdir(directory.root))
        await fs.rm(path.join(directory.root, name), { recursive: true });
    }
    assert.ok(held > 0 || seeds.length === 1, 'nothing was ever held for a branch');
    assert.ok(shared > 0 || seeds.length === 1, 'nothing was shared again');
  });
});
