/**
 * The pool's rule on random histories. Two nodes with different policies share a small pool, which is torn, truncated
 * and deleted meanwhile. Whatever happens to their volumes and branches, a hit is the page of a store that has all
 * of the WAL, and so it is with a name that was given long before.
 */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { pino } from 'pino';
import { isDbError } from '../../../src/base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../../src/engine/lsn.js';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import type { NamedRun } from '../../../src/engine/pages/pool/pool-file.js';
import { PooledPages } from '../../../src/engine/pages/pooled-pages.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { baseRowsInSteps } from '../../../src/engine/pages/upkeep/base.js';
import { PageRebuild } from '../../../src/engine/pages/upkeep/rebuild.js';
import { pointAgain, retainPoint, shareFrom } from '../../../src/engine/pages/upkeep/share.js';
import { ForkNumber, type RelFileLocator } from '../../../src/engine/wal/types.js';
import { HostPool } from '../../../src/storage/node/host-pool.js';
import { random } from '../../chaos/random.js';
import { imagesFor, vacuumed } from './branched-volume.js';
import { ASKED, IS_LONG, optionsOf, Oracle, seedsOf } from './oracle.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing } from './written-log.js';

const ROUNDS = IS_LONG ? 80 : 40;
const VOLUMES_MAX = 4;
const BLOCKS = 10;
const NODES = [0, 1] as const;
const RELATIONS: readonly RelFileLocator[] = ASKED.forks.filter(({ fork }) => fork === ForkNumber.main);

/** A volume's store on one node. */
interface Copy {
  directory: string;
  store: PageStore;
  ingester: Ingester;
}

interface Volume {
  readonly id: string;
  readonly parent: Volume | null;
  readonly oracle: Oracle;
  readonly copies: Copy[];
}

interface Request {
  readonly rel: RelFileLocator;
  readonly first: number;
  readonly count: number;
  readonly at: Lsn;
}

/** Names that a compute has been given, and the pages that they must stand for. */
interface Given {
  readonly run: NamedRun;
  readonly pages: Buffer;
  readonly what: string;
}

describe('the page pool, on random histories,', function () {
  this.timeout(IS_LONG ? 3_600_000 : 120_000);
  let directory: StoreDirectory;
  /** Hits at a first look, those of them with an ancestor's name, and hits with names from an earlier round. */
  const seen = { hits: 0, inherited: 0, later: 0 };
  /** Pages that a node has served with a large pool, and those of them that were in it afterwards. */
  const served = { pages: 0, pooled: 0 };
  beforeEach(async () => {
    directory = await StoreDirectory.create();
  });
  afterEach(() => directory.destroy());

  class Run {
    private readonly chance: () => number;
    private readonly volumes: Volume[] = [];
    private readonly given: Given[] = [];
    private pools: HostPool[] = [];
    private count = 0;
    private where = '';

    constructor(private readonly seed: number) {
      this.chance = random(seed);
    }

    async begin(): Promise<void> {
      this.startPools();
      const oracle = Oracle.first(await this.plain(), this.chance, this.seed % 3 === 0);
      const volume: Volume = { id: 'v0', parent: null, oracle, copies: [] };
      for (const node of NODES) {
        const copy = await this.open(volume, node, this.newName());
        importNothing(copy.store);
        volume.copies.push({ ...copy, ingester: new Ingester(copy.store, { secret: null }) });
      }
      this.volumes.push(volume);
      this.write(volume);
    }

    async step(round: number): Promise<void> {
      const volume = this.one(this.volumes);
      const node = this.one(NODES);
      const dice = this.pick(100);
      this.where = `SEED=${this.seed}, round ${round} (${dice}) on ${volume.id}`;
      if (dice < 50) this.write(volume);
      else if (dice < 65) await this.branch(volume);
      else if (dice < 77) this.clean(volume.copies[node]!.store);
      else if (dice < 82) await this.rebuild(volume, node);
      else if (dice < 88) await this.crash(volume, node);
      else if (dice < 93) await this.restart();
      else this.damage();
      for (let i = 0; i < 12; i++) this.read(this.one(this.volumes), this.one(NODES));
      for (let i = 0; i < 12 && this.given.length > 0; i++)
        seen.later += this.look(this.one(this.given)).length;
    }

    async end(): Promise<void> {
      await this.stop();
      for (const { oracle } of this.volumes) await directory.close(oracle.whole);
    }

    private get isLarge(): boolean {
      return this.seed % 2 === 0;
    }

    private pick(n: number): number {
      return Math.floor(this.chance() * n);
    }

    private one<T>(list: readonly T[]): T {
      return list[this.pick(list.length)]!;
    }

    private newName(): string {
      return `${this.seed}-${++this.count}`;
    }

    private plain(): Promise<PageStore> {
      return directory.store(this.newName(), optionsOf(0));
    }

    private startPools(): void {
      const root = path.join(directory.root, `host-${this.seed}`);
      const pool = { bytes: this.isLarge ? 4 << 20 : 256 << 10, directory: path.join(root, 'pool') };
      this.pools = NODES.map((node) => {
        const config = { pool, dir: path.join(root, `${node}`), nodeId: `${node}`, volumeId: 'v0' };
        const one = new HostPool(config, Buffer.from('secret'), pino({ level: 'silent' }));
        one.start();
        return one;
      });
    }

    private async open(volume: Volume, node: number, name: string): Promise<Copy> {
      const options = { pool: this.pools[node]!, volumeId: volume.id };
      const parent = volume.parent?.copies[node]!.store;
      const store = await directory.store(name, optionsOf(this.seed + node), parent, options);
      return { directory: name, store, ingester: new Ingester(store, { secret: null }) };
    }

    /** The second node is often behind. */
    private write(volume: Volume): void {
      volume.oracle.write();
      for (const node of NODES) if (node === 0 || this.chance() < 0.6) this.catchUp(volume, node);
    }

    private catchUp({ copies, oracle }: Volume, node: number): void {
      const { store, ingester } = copies[node]!;
      const missing = oracle.records.filter(({ endLsn }) => endLsn > store.appliedLsn);
      if (missing.length > 0) ingester.ingestBatch(missing);
    }

    private async branch(parent: Volume): Promise<void> {
      if (this.volumes.length === VOLUMES_MAX) return;
      const oracle = parent.oracle.branch(await this.plain());
      const { at, whole } = oracle;
      for (const node of NODES) this.catchUp(parent, node);
      if (parent.copies.some(({ store }) => store.isPast(at))) return directory.close(whole);
      const volume: Volume = { id: `v${this.volumes.length}`, parent, oracle, copies: [] };
      for (const node of NODES) {
        const { store: lender } = parent.copies[node]!;
        retainPoint(lender, volume.id, at, whole.controlSnapshot(at)!.state);
        const copy = await this.open(volume, node, this.newName());
        finish(shareFrom(copy.store, lender, volume.id, at));
        volume.copies.push({ ...copy, ingester: new Ingester(copy.store, { secret: null }) });
      }
      this.volumes.push(volume);
      // The parent's readers fill the pool, and the branch's find those pages although both volumes have moved on.
      for (const rel of RELATIONS) this.read(parent, 0, { rel, first: 0, count: BLOCKS, at });
      this.write(parent);
      this.write(volume);
      for (const rel of RELATIONS)
        this.read(volume, 0, { rel, first: 0, count: BLOCKS, at: whole.appliedLsn });
    }

    private clean(store: PageStore): void {
      vacuumed(store, lsn(store.horizon + Math.floor((store.appliedLsn - store.horizon) * this.chance())));
    }

    /** The node copies the pages into a new store. The pool stays, as it does for a node that joins. */
    private async rebuild(volume: Volume, node: number): Promise<void> {
      if (this.volumes.some(({ parent }) => parent === volume)) return;
      const { whole, at: begun } = volume.oracle;
      const at = whole.appliedLsn;
      const name = this.newName();
      if (volume.parent) this.catchUp(volume.parent, node);
      const shared = volume.parent && pointAgain(volume.parent.copies[node]!.store, name, begun);
      const copy = await this.open(volume, node, name);
      const rows = finish(baseRowsInSteps(whole, at));
      const rebuild = PageRebuild.begin(copy.store, at, rows, whole.controlSnapshot(at)!.state, shared);
      while (rebuild.pagesDone < rebuild.pagesTotal)
        for (const step of rebuild.steps(64))
          rebuild.put(step, imagesFor(step, whole, at, rebuild.known(step)));
      rebuild.finish();
      await directory.close(volume.copies[node]!.store);
      volume.copies[node] = { ...copy, ingester: new Ingester(copy.store, { secret: null }) };
    }

    /** The store goes back to its last flush, while the pool has later pages. */
    private async crash(volume: Volume, node: number): Promise<void> {
      if (this.volumes.some(({ parent }) => parent === volume)) return;
      const { store } = volume.copies[node]!;
      const name = this.newName();
      await directory.close(await directory.crashed(store, name));
      await directory.close(store);
      volume.copies[node] = await this.open(volume, node, name);
    }

    private async stop(): Promise<void> {
      for (const { copies } of this.volumes) for (const { store } of copies) await directory.close(store);
      for (const pool of this.pools) await pool.stop();
    }

    private async restart(): Promise<void> {
      await this.stop();
      this.startPools();
      for (const volume of this.volumes)
        for (const node of NODES) {
          const { directory: name, store } = volume.copies[node]!;
          if (this.chance() < 0.5) fs.rmSync(path.join(store.dir, 'last-changes'));
          volume.copies[node] = await this.open(volume, node, name);
        }
    }

    private damage(): void {
      const { fd, bytes } = this.pools[0]!.file()!;
      const dice = this.pick(10);
      if (dice === 0) fs.rmSync(this.pools[0]!.path);
      else if (dice === 1) fs.ftruncateSync(fd, this.pick(bytes));
      else
        for (let i = 0; i < 20; i++) {
          // Half of these put a sound entry or page in the place of another.
          const [length, places] = i % 2 === 0 ? [64, bytes / 8256] : [BLCKSZ, bytes / BLCKSZ - 1];
          const piece = Buffer.alloc(length);
          fs.readSync(fd, piece, 0, length, BLCKSZ + length * this.pick(places));
          const torn = i % 4 < 2 ? length : 1 + this.pick(length);
          fs.writeSync(fd, piece, 0, torn, BLCKSZ + length * this.pick(places));
        }
      for (const pool of this.pools) pool.doubt();
    }

    /** Any blocks, at any LSN of the volume. */
    private request({ oracle, copies }: Volume, node: number): Request {
      const { records, at: begun } = oracle;
      const ends = records.map(({ endLsn }) => endLsn).filter((end) => end >= begun);
      const at = this.one([this.one(ends), this.one(ends.slice(-30)), begun, copies[node]!.store.appliedLsn]);
      return {
        rel: this.one(RELATIONS),
        first: this.pick(2) * this.pick(BLOCKS),
        count: 1 + this.pick(BLOCKS),
        at,
      };
    }

    /** Asks a node for names and pages as a compute does. */
    private read(volume: Volume, node: number, { rel, first, count, at } = this.request(volume, node)): void {
      const { store } = volume.copies[node]!;
      const { whole } = volume.oracle;
      if (whole.relationSize(rel, ForkNumber.main, at) === null) return;
      const pages = whole.getPages(rel, ForkNumber.main, first, count, at);
      const what = `${this.where}: ${volume.id} ${rel.dbOid}/${rel.relNumber} from ${first} at ${formatLsn(at)}`;
      const pooled = new PooledPages(store, store.parts.names!);
      this.pools[node]!.file();
      const names = store.parts.names!.of(rel, first, count, at);
      const given = { run: { rel, first, names }, pages, what };
      this.given.push(given);
      const hits = this.look(given);
      seen.hits += hits.length;
      seen.inherited += hits.filter((i) => names[i]!.depth > 0).length;
      try {
        if (this.chance() < 0.2) pooled.region(rel, first, at);
        const out = Buffer.alloc(pages.length);
        assert.equal(pooled.readPages(rel, ForkNumber.main, first, count, at, out, null), count);
        assert.ok(out.equals(pages), what);
        if (!this.isLarge) return;
        served.pages += count;
        served.pooled += this.look(given).length;
      } catch (err) {
        const isRefused = at > store.appliedLsn || store.isPast(at);
        if (!isDbError(err) || !isRefused) throw err;
      }
    }

    /** Returns the indexes of the hits, all of which must be right. */
    private look({ run, pages, what }: Given): number[] {
      const out = Buffer.alloc(pages.length);
      const hits = this.one(this.pools).file()!.read(run, out);
      hits.forEach((isHit, i) => {
        const [found, right] = [out, pages].map((all) => all.subarray(i * BLCKSZ, (i + 1) * BLCKSZ));
        assert.ok(!isHit || found!.equals(right!), `${what}, page ${i}; seen at ${this.where}`);
      });
      return hits.flatMap((isHit, i) => (isHit ? [i] : []));
    }
  }

  const seeds = seedsOf('0-2', '0-24');
  for (const seed of seeds)
    it(`has only right pages (seed ${seed})`, async () => {
      const run = new Run(seed);
      await run.begin();
      for (let round = 0; round < ROUNDS; round++) await run.step(round);
      await run.end();
    });

  // The counts vary by a tenth around 540, 150 and 3,700, because each pool places its pages differently.
  it('has had many hits of all kinds', function () {
    if (process.env['SEED']) this.skip();
    const counts = JSON.stringify({ ...seen, ...served });
    assert.ok(seen.hits > 350 && seen.inherited > 80 && seen.later > 2500, counts);
    assert.ok(served.pages > 1500 && served.pooled > 0.95 * served.pages, counts);
  });
});
