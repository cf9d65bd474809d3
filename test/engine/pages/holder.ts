/**
 * One node's store of one volume in holdings-model.test.ts. Its ingest, fill, deletion and garbage collection each
 * advance by a few steps at a time, so that a test can interleave them.
 */
import assert from 'node:assert/strict';
import { isDbError } from '../../../src/base/errors.js';
import { lsn, type Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { BaseImage } from '../../../src/engine/pages/upkeep/base.js';
import { deleteDroppedInSteps, dropGroups } from '../../../src/engine/pages/upkeep/drop.js';
import { GroupFill } from '../../../src/engine/pages/upkeep/fill.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import type { RebuildStep } from '../../../src/engine/pages/upkeep/rebuild.js';
import type { LongRecord } from '../../../src/engine/pages/writing/long-record.js';
import type { Striping } from '../../../src/engine/placement/striping.js';
import type { Oracle } from './oracle.js';

export const STRIPING: Striping = { stripeBlocks: 2, groups: 4 };

export interface Surroundings {
  pick(n: number): number;
  /** The images of another node that has them. */
  fetch(step: RebuildStep, at: Lsn, known: readonly Lsn[]): BaseImage[];
  /** Counts an event that the histories must contain. */
  saw(event: string): void;
}

export class Holder {
  readonly children: Holder[] = [];
  /** The groups that it must hold, each with the LSN from which it must answer. Kept apart from the store's own. */
  readonly held = new Map<number, Lsn>();
  store!: PageStore;
  ingester!: Ingester;
  private vacuum!: GarbageCollector;
  /** Index of the next record. */
  private next = 0;
  private copy: LongRecord | null = null;
  private filling: Generator<void, void> | null = null;
  private deleting: Generator<void, void> | null = null;
  /** The groups of `filling` have changed, so it may give up. */
  private isDisturbed = false;

  constructor(
    /** Of its directory, and of the parent's point. */
    readonly name: string,
    readonly parent: Holder | null,
    readonly oracle: Oracle,
    private readonly world: Surroundings,
  ) {
    parent?.children.push(this);
  }

  /** Starts work on a store that was just opened or filled. All work in progress is lost. */
  start(store: PageStore): void {
    this.store = store;
    this.ingester = new Ingester(store, { secret: null });
    this.vacuum = new GarbageCollector(store, 1 + this.world.pick(30));
    this.next = this.oracle.records.findLastIndex(({ endLsn }) => endLsn <= store.appliedLsn) + 1;
    this.copy = this.filling = this.deleting = null;
  }

  /** Takes up to `steps` records, or steps of a database copy. The batch may stay unwritten. */
  ingest(steps: number): void {
    const { ingester, oracle, world } = this;
    for (; steps > 0 && this.next < oracle.records.length; steps--) {
      const rec = oracle.records[this.next]!;
      this.copy ??= ingester.copyAhead(rec);
      if (this.copy && !this.copy.done) {
        this.copy.step(() => true);
        continue;
      }
      ingester.put([rec]);
      this.next++;
      if (this.copy || world.pick(12) === 0) ingester.writeOverdue(100);
      this.copy = null;
    }
    if (world.pick(2) === 0) ingester.coalesce(world.pick(20));
  }

  catchUp(): void {
    this.ingest(Infinity);
    this.ingester.write();
  }

  /** Takes steps of the fill. Without one, it begins one of those `groups` that can be filled. */
  fill(groups: readonly number[], steps: number): void {
    const { store, world } = this;
    if (this.filling === null) {
      let fill = GroupFill.resume(store);
      if (fill) world.saw('a resumed fill');
      const wanted = groups.filter((group) => store.holdings.canFill(group));
      if (!fill && wanted.length > 0) this.unlessBusy(() => (fill = GroupFill.begin(store, wanted)));
      this.filling = fill && this.fillInSteps(fill);
      this.isDisturbed = false;
    }
    this.filling = this.advance(this.filling, steps, this.isDisturbed);
  }

  /** Drops those of `groups` that it has or fills, whatever its children share. */
  drop(groups: readonly number[]): void {
    const { store, world } = this;
    store.holdings.divide(STRIPING);
    const dropped = groups.filter((group) => store.holdings.state(group) !== 'absent');
    this.unlessBusy(() => {
      const abandons = dropped.some((group) => store.holdings.state(group) === 'filling');
      dropGroups(store, dropped);
      if (abandons) world.saw('an abandoned fill');
      if (this.children.some(({ held }) => dropped.some((group) => held.has(group))))
        world.saw('a parent that drops before its child');
      this.lose(dropped);
    });
  }

  delete(steps: number): void {
    this.deleting = this.advance(this.deleting ?? deleteDroppedInSteps(this.store), steps, false);
  }

  /** Takes steps of garbage collection, which waits for a database copy. */
  clean(steps: number): void {
    const { store, vacuum, world } = this;
    if (this.copy) return;
    const { horizon, appliedLsn, holdings } = store;
    if (!vacuum.running) {
      const from = Math.max(horizon, this.oracle.at);
      vacuum.begin(world.pick(5) === 0 ? appliedLsn : lsn(from + world.pick(appliedLsn - from)));
      if (store.horizon === holdings.fillLsn) world.saw('a horizon that waits for a fill');
    }
    for (; steps > 0 && !vacuum.slice(() => true); steps--);
    assert.equal(vacuum.counters.failures + store.stats.coalesceFailures, 0);
  }

  private lose(groups: readonly number[]): void {
    for (const group of groups) this.held.delete(group);
    this.isDisturbed = true;
    for (const child of this.children) child.lose(groups);
  }

  private *fillInSteps(fill: GroupFill): Generator<void, void> {
    const { world } = this;
    for (let isDone = false; !isDone;) {
      const round = yield* fill.roundInSteps();
      yield;
      if (round === null) isDone = yield* fill.finishInSteps();
      for (const step of round?.steps(1 + world.pick(2)) ?? []) {
        const known = fill.known(step);
        const images = world.fetch(step, step.lsn, known);
        if (step.lsn > fill.lsn) world.saw('a database copied during a fill');
        if (known.some((version) => version > 0) && images.length === 0)
          world.saw('a fill that shares pages');
        // Most stripes of a long relation have no pages.
        if (step.first < 16) yield;
        fill.put(step, images);
      }
    }
    for (const group of fill.groups) this.held.set(group, fill.lsn);
  }

  /** Returns the work, or null if it has ended. */
  private advance(
    work: Generator<void, void> | null,
    steps: number,
    mayGiveUp: boolean,
  ): Generator<void, void> | null {
    const isRunning = this.unlessBusy(() => {
      for (; work && steps > 0; steps--) if (work.next().done) work = null;
    }, mayGiveUp);
    return isRunning ? work : null;
  }

  /** False if the store refuses for a good reason. */
  private unlessBusy(change: () => unknown, mayGiveUp = false): boolean {
    try {
      change();
      return true;
    } catch (err) {
      if (!isDbError(err, 'NODE_STORE_BUSY') || !(mayGiveUp || this.copy)) throw err;
      return false;
    }
  }
}
