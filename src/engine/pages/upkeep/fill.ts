/**
 * Adds groups of pages (rows/holdings.ts) to a store that is in use, from other stores that hold them.
 *
 * The groups are marked as filling at the applied LSN A. From then on ingest stores their changes, and the horizon
 * stays at or before A. Their pages are copied as of A, each under the LSN of its own newest version, as in a rebuild
 * (rebuild.ts). A store that shares pages copies only those that differ from its parent's. A database that ingest
 * copies meanwhile lacks these groups, so its pages are fetched too, as of that record.
 *
 * A store has one fill at a time. It continues after a crash; dropping its groups (drop.ts) abandons it.
 */
import { DbError } from '../../../base/errors.js';
import type { Lsn } from '../../lsn.js';
import { groupOf, isStriped, stripesOf, type Striping } from '../../placement/striping.js';
import {
  copiedDatabases,
  deleteFillRows,
  putFillCursor,
  readFillCursor,
  type FillCursor,
} from '../rows/fill-rows.js';
import type { PageStore } from '../store.js';
import type { RelationFork } from '../types.js';
import type { BaseImage } from './base.js';
import { putCopiedPages } from './rebuild.js';
import { hidePagesInSteps, inheritedVersions } from './share.js';

/** Consecutive pages of one stripe, to be fetched as of `lsn`. */
export interface FillStep {
  readonly kind: 'pages';
  readonly rel: RelationFork;
  readonly group: number;
  readonly first: number;
  readonly count: number;
  readonly lsn: Lsn;
  /** The position after it. */
  readonly next: FillCursor;
}

/** The steps that are known at present. */
export interface FillRound {
  readonly pages: number;
  /** In the order that put() expects. */
  steps(pagesMax: number): Generator<FillStep, void>;
}

/** Stripes that are counted in one step. */
const STRIPES_PER_STEP = 4096;

export class GroupFill {
  private readonly wanted: ReadonlySet<number>;
  private readonly striping: Striping;
  private readonly replacements: number;
  /** Holdings.fills at its beginning: an idle store may begin another fill at the same LSN. */
  private readonly number: number;

  private constructor(
    private readonly store: PageStore,
    readonly groups: readonly number[],
    /** The sources must keep their history from here on until the fill ends. */
    readonly lsn: Lsn,
  ) {
    this.wanted = new Set(groups);
    this.striping = store.holdings.striping!;
    this.replacements = store.replacements;
    this.number = store.holdings.fills;
  }

  /** Begins to fill groups for which Holdings.canFill() is true. Durable on return. Throws NODE_STORE_BUSY. */
  static begin(store: PageStore, groups: readonly number[]): GroupFill {
    const { db, holdings } = store.parts;
    const mayBegin = holdings.fillLsn === null && groups.every((group) => holdings.canFill(group));
    if (!mayBegin || groups.length === 0 || store.appliedLsn === 0)
      throw new RangeError(`groups ${groups.join(', ')} cannot be filled`);
    holdings.prepare();
    const batch = db.batch();
    deleteFillRows(db, batch);
    holdings.change(batch, groups, 'filling', store.appliedLsn);
    return new GroupFill(store, groups, store.appliedLsn);
  }

  /** The fill that was begun and has not ended; null if there is none. */
  static resume(store: PageStore): GroupFill | null {
    const { holdings } = store;
    // The cursor is about to pass the pages of groups that the parent has dropped.
    if (holdings.fillLsn !== null) holdings.markParentDrops();
    const groups = holdings.groups('filling');
    return groups.length === 0 ? null : new GroupFill(store, groups, holdings.fillLsn!);
  }

  /** Lists the pages that are to be fetched next; null if none are left. Throws PAGE_PARENT_GONE. */
  *roundInSteps(): Generator<void, FillRound | null> {
    const { db } = this.store.parts;
    for (let cursor = readFillCursor(db); ; cursor = { round: cursor.round + 1, fork: 0, blkno: 0 }) {
      const copied = cursor.round === 0 ? null : copiedDatabases(db)[cursor.round - 1];
      if (copied === undefined) return null;
      const at = copied?.lsn ?? this.lsn;
      const all = yield* this.store.readInSteps(at, null, ({ forks }) =>
        copied ? forks.listInSteps(at, copied.spcOid, copied.dbOid) : forks.listInSteps(at),
      );
      const listed = all.filter(({ fork }) => isStriped(fork));
      const from = cursor;
      let pages = 0;
      let looked = 0;
      for (const stripe of this.stripes(listed, from, at)) {
        if (this.wanted.has(stripe.group)) pages += stripe.count;
        if (++looked % STRIPES_PER_STEP === 0) yield;
      }
      this.assertCurrent();
      if (pages > 0)
        return { pages, steps: (pagesMax) => this.steps(this.stripes(listed, from, at), pagesMax) };
      const batch = db.batch();
      putFillCursor(batch, { round: cursor.round + 1, fork: 0, blkno: 0 });
      batch.write(false);
    }
  }

  /** The versions of a step's pages that need not be copied, as basePages() takes them. Throws PAGE_PARENT_GONE. */
  known(step: FillStep): Lsn[] {
    this.assertCurrent();
    return inheritedVersions(this.store, step, step.first, step.count, step.lsn);
  }

  /** Stores the pages of the next step, as basePages() returns them. Throws PAGE_BAD_IMPORT, NODE_STORE_BUSY. */
  put(step: FillStep, images: readonly BaseImage[]): void {
    this.assertCurrent();
    const batch = this.store.parts.db.batch();
    putCopiedPages(this.store, batch, step, images, step.lsn);
    putFillCursor(batch, step.next);
    batch.write(false);
  }

  /**
   * Marks the groups as held, durably. Call it when roundInSteps() has returned null. Returns false if a database
   * has been copied since, so that there is another round. Throws NODE_STORE_BUSY, PAGE_PARENT_GONE.
   */
  *finishInSteps(): Generator<void, boolean> {
    const { store, striping, wanted } = this;
    const { db, holdings } = store.parts;
    const isFilled = ({ relNumber, fork }: RelationFork, blkno: number): boolean =>
      isStriped(fork) && wanted.has(groupOf(striping, relNumber, blkno));
    if (store.sharedFrom !== null)
      for (const steps = hidePagesInSteps(store, this.lsn, isFilled); !steps.next().done;) {
        yield;
        this.assertCurrent();
      }
    this.assertCurrent();
    holdings.prepare();
    if (readFillCursor(db).round <= copiedDatabases(db).length) return false;
    const batch = db.batch();
    deleteFillRows(db, batch);
    holdings.change(batch, this.groups, 'held');
    return true;
  }

  /** All stripes of the forks from the cursor on, whatever their group. */
  private *stripes(forks: readonly RelationFork[], from: FillCursor, at: Lsn): Generator<FillStep, void> {
    for (let { fork, blkno } = from; fork < forks.length; fork++, blkno = 0) {
      const rel = forks[fork]!;
      for (const part of stripesOf(this.striping, rel.relNumber, blkno, rel.nblocks - blkno)) {
        const next = { round: from.round, fork, blkno: part.first + part.count };
        yield { kind: 'pages', rel, ...part, lsn: at, next };
      }
    }
  }

  private *steps(stripes: Iterable<FillStep>, pagesMax: number): Generator<FillStep, void> {
    for (const stripe of stripes) {
      if (!this.wanted.has(stripe.group)) continue;
      const end = stripe.first + stripe.count;
      for (let first = stripe.first; first < end; first += pagesMax) {
        const count = Math.min(pagesMax, end - first);
        yield { ...stripe, first, count, next: { ...stripe.next, blkno: first + count } };
      }
    }
  }

  private assertCurrent(): void {
    const { store } = this;
    const isFilling = this.groups.every((group) => store.holdings.state(group) === 'filling');
    if (store.replacements !== this.replacements || !isFilling || store.holdings.fills !== this.number)
      throw new DbError('NODE_STORE_BUSY', `the page store in ${store.dir} has changed during a fill`);
  }
}
