/**
 * Stores that hold only some groups of pages, compared with one that holds everything, on random histories. Each
 * node ingests the same WAL at its own pace, and fills and drops groups, collects garbage, crashes and is rebuilt
 * meanwhile. At any LSN it returns the right page or refuses, and it refuses only what it need not have.
 */
import assert from 'node:assert/strict';
import { isDbError } from '../../../src/base/errors.js';
import { INVALID_LSN, type Lsn } from '../../../src/engine/lsn.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { baseRowsInSteps, type BaseImage } from '../../../src/engine/pages/upkeep/base.js';
import { PageRebuild, type RebuildStep } from '../../../src/engine/pages/upkeep/rebuild.js';
import { pointAgain, releasePoint, retainPoint, shareFrom } from '../../../src/engine/pages/upkeep/share.js';
import { allGroups } from '../../../src/engine/placement/group-mask.js';
import { random } from '../../chaos/random.js';
import { imagesFor } from './branched-volume.js';
import { checkCommonPart, checkHoldings, checkPages } from './holder-checks.js';
import { Holder, STRIPING } from './holder.js';
import { IS_LONG, optionsOf, Oracle, seedsOf } from './oracle.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing } from './written-log.js';

const NODES = 2;
const VOLUMES_MAX = 3;
const ROUNDS = 100;
const GROUPS = allGroups(STRIPING);
const REFUSALS = ['PAGE_NOT_HERE', 'PAGE_GONE_BY_GC', 'PAGE_NOT_APPLIED'];
const EVENTS = [
  'a branch from before a fill',
  'a database copied during a fill',
  'a fill that shares pages',
  'a grandchild',
  'a horizon that waits for a fill',
  'a parent that drops before its child',
  'a rebuild',
  'a resumed fill',
  'an abandoned fill',
  'pages from a store with gaps',
];

/** A volume's stores, by node. */
type Volume = readonly Holder[];

/** One history. */
class Run {
  where = '';
  private readonly chance: () => number;
  /** Parents come before their children. */
  private readonly volumes: Volume[] = [];

  constructor(
    private readonly seed: number,
    private readonly directory: StoreDirectory,
    private readonly events: Set<string>,
  ) {
    this.chance = random(seed);
  }

  /** In every other history, the first node begins with a store that has no holdings. */
  async begin(): Promise<void> {
    const whole = await this.directory.store('whole-0', optionsOf(0));
    const oracle = Oracle.first(whole, this.chance, true);
    await this.add(oracle, null, (holder, store, node) => {
      const isWhole = node === 0 && this.seed % 2 === 0;
      const groups = isWhole ? GROUPS : this.someGroups();
      importNothing(store, undefined, isWhole ? undefined : { striping: STRIPING, groups });
      for (const group of groups) holder.held.set(group, INVALID_LSN);
      holder.start(store);
    });
    oracle.write();
  }

  async step(round: number): Promise<void> {
    const volume = this.volumes[this.pick(this.volumes.length)]!;
    const node = this.pick(NODES);
    const holder = volume[node]!;
    const dice = this.pick(100);
    this.where = `round ${round} (${dice}) on ${holder.name}`;
    if (dice < 8 && this.volumes.length < VOLUMES_MAX) await this.branch(volume);
    else if (dice < 45) holder.oracle.write();
    else if (dice < 65) holder.drop(this.someGroups());
    else if (dice < 68) await this.rebuild(holder);
    else if (dice < 72) await this.reopen(node);
    else if (dice < 78) this.refill(holder, GROUPS);
    for (let turns = 12; turns > 0; turns--) this.work(holder);
    if (holder.parent) for (let turns = 4; turns > 0; turns--) this.work(holder.parent);
    this.compare(holder);
  }

  /** Whatever has happened, each store can get all groups, and give them all up. */
  end(): void {
    const holders = this.volumes.flat();
    for (const holder of holders) {
      this.where = `at the end, on ${holder.name}`;
      holder.catchUp();
      // Work that was in progress may cover only some groups.
      for (let i = 0; i < 3; i++) {
        holder.delete(Infinity);
        holder.fill(GROUPS, Infinity);
      }
      assert.equal(holder.held.size, GROUPS.length);
      for (let i = 0; i < 3; i++) this.compare(holder);
    }
    for (const holder of holders) {
      holder.drop(GROUPS);
      holder.delete(Infinity);
      assert.deepEqual(holder.store.holdings.groups('absent'), GROUPS);
      checkHoldings(holder);
    }
  }

  private pick(n: number): number {
    return Math.floor(this.chance() * n);
  }

  private someGroups(): number[] {
    return GROUPS.filter(() => this.pick(2) === 0);
  }

  /** Groups leave, and come back after a few records. */
  private refill(holder: Holder, groups: readonly number[]): void {
    holder.oracle.write();
    holder.drop(groups);
    holder.delete(Infinity);
    holder.ingest(20);
    holder.fill(GROUPS, Infinity);
  }

  private work(holder: Holder): void {
    const dice = this.pick(10);
    if (dice < 4) holder.ingest(1 + this.pick(25));
    else if (dice < 7) holder.fill(this.someGroups(), this.pick(10));
    else if (dice < 9) holder.delete(this.pick(4));
    else holder.clean(this.pick(40));
  }

  private compare(holder: Holder): void {
    const { store, oracle, children } = holder;
    const pick = (n: number): number => this.pick(n);
    const ends = oracle.records.map(({ endLsn }) => endLsn).filter((at) => at <= store.appliedLsn);
    const special = [...holder.held.values(), ...children.map((child) => child.store.sharedFrom!.lsn)];
    const earlier = [special, ends, ends.slice(-100)][pick(3)]!.filter((at) => at > 0);
    checkHoldings(holder);
    for (const at of [store.appliedLsn, earlier[pick(earlier.length)]]) {
      if (at === undefined) continue;
      checkPages(holder, at, pick);
      if (pick(4) === 0) checkCommonPart(holder, at);
    }
  }

  private open(holder: Holder): Promise<PageStore> {
    const node = Number(holder.name.at(-1));
    return this.directory.store(holder.name, optionsOf(this.seed * NODES + node), holder.parent?.store);
  }

  private async add(
    oracle: Oracle,
    parent: Volume | null,
    create: (holder: Holder, store: PageStore, node: number) => void | Promise<void>,
  ): Promise<void> {
    const volume: Holder[] = [];
    const name = `volume-${this.volumes.push(volume)}`;
    for (let node = 0; node < NODES; node++) {
      const holder: Holder = new Holder(`${name}-node-${node}`, parent?.[node] ?? null, oracle, {
        pick: (n) => this.pick(n),
        fetch: (step, at, known) => this.fetch(holder, step, at, known),
        saw: (event) => this.events.add(event),
      });
      await create(holder, await this.open(holder), node);
      volume.push(holder);
    }
  }

  private peerOf(holder: Holder): PageStore | undefined {
    return this.volumes.flat().find((each) => each.oracle === holder.oracle && each !== holder)?.store;
  }

  /** Prefers the other node, so that its mistakes spread. */
  private fetch(holder: Holder, step: RebuildStep, at: Lsn, known: readonly Lsn[]): BaseImage[] {
    const peer = this.peerOf(holder);
    try {
      const images = peer && imagesFor(step, peer, at, known);
      if (images) this.events.add('pages from a store with gaps');
      if (images) return images;
    } catch (err) {
      if (!isDbError(err) || !REFUSALS.includes(err.code)) throw err;
    }
    return imagesFor(step, holder.oracle.whole, at, known);
  }

  private async branch(from: Volume): Promise<void> {
    const whole = await this.directory.store(`whole-${this.volumes.length}`, optionsOf(0));
    const oracle = from[0]!.oracle.branch(whole);
    const { at } = oracle;
    await this.add(oracle, from, async (holder, store) => {
      const parent = holder.parent!;
      parent.catchUp();
      if (this.pick(2) === 0) this.refill(parent, this.someGroups());
      parent.catchUp();
      holder.store = store;
      if (parent.parent) this.events.add('a grandchild');
      if (parent.store.isPast(at)) return this.rebuild(holder);
      retainPoint(parent.store, holder.name, at, whole.controlSnapshot(at)!.state);
      for (const steps = shareFrom(store, parent.store, holder.name, at); !steps.next().done;)
        this.work(parent);
      for (const [group, since] of parent.held)
        if (since <= at) holder.held.set(group, since);
        else this.events.add('a branch from before a fill');
      holder.start(store);
    });
  }

  /** The store loses its pages, and so do those that share them. */
  private async rebuild(holder: Holder): Promise<void> {
    const { parent, oracle, name } = holder;
    const source = (this.pick(2) === 0 && this.peerOf(holder)) || oracle.whole;
    const at = source.appliedLsn;
    holder.store.reset((err) => assert.fail(err));
    parent?.catchUp();
    if (parent) releasePoint(parent.store, name);
    const groups = !parent && this.pick(2) === 0 ? this.someGroups() : [];
    let rebuild = PageRebuild.begin(
      holder.store,
      at,
      finish(baseRowsInSteps(source, at)),
      source.controlSnapshot(at)!.state,
      parent && pointAgain(parent.store, name, oracle.at),
      { striping: STRIPING, groups },
    );
    while (rebuild.pagesDone < rebuild.pagesTotal) {
      const [step] = rebuild.steps(1 + this.pick(6));
      rebuild.put(step!, this.fetch(holder, step!, at, rebuild.known(step!)));
      if (parent) this.work(parent);
      if (step!.first > 100 || this.pick(20) > 0) continue;
      await holder.store.openAgain();
      rebuild = finish(PageRebuild.resumeInSteps(holder.store))!;
    }
    rebuild.finish();
    holder.held.clear();
    for (const group of groups) holder.held.set(group, at);
    holder.start(holder.store);
    this.events.add('a rebuild');
    for (const child of holder.children) await this.rebuild(child);
  }

  /** As after a crash: unwritten batches and all work in progress are lost. */
  private async reopen(node: number): Promise<void> {
    const holders = this.volumes.map((volume) => volume[node]!);
    for (const { store } of holders) await this.directory.close(store);
    for (const holder of holders) holder.start(await this.open(holder));
  }
}

describe('stores that hold some groups, compared with one that holds everything,', function () {
  const seeds = seedsOf('0-2', '0-9');
  // One test runs all histories, so the limit of a long run grows with their number.
  this.timeout(180_000 * (IS_LONG ? seeds.length : 1));

  it(`return the same pages or refuse (${seeds.length} histories)`, async () => {
    const events = new Set<string>();
    for (const seed of seeds) {
      const directory = await StoreDirectory.create();
      const run = new Run(seed, directory, events);
      try {
        await run.begin();
        for (let round = 0; round < ROUNDS; round++) await run.step(round);
        run.end();
      } catch (err) {
        if (err instanceof Error) err.message = `SEED=${seed}, ${run.where}: ${err.message}`;
        throw err;
      } finally {
        await directory.destroy();
      }
    }
    // A few histories may lack one event, depending on the steps that the binding takes.
    const missing = EVENTS.filter((event) => !events.has(event));
    if (seeds.length >= 3)
      assert.ok(missing.length <= (seeds.length < 20 ? 1 : 0), `never: ${missing.join(', ')}`);
  });
});
