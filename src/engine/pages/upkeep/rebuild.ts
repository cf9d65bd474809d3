/**
 * Fills an empty store with another node's state at one LSN (base.ts), in steps that survive a crash: forks
 * and facts first, then SLRU pages, then page images in the order of the forks' keys. The progress is stored
 * beside the copied data (key space `rebuild`), so a node that is killed continues where it was. Until
 * finish() the store reports that it is empty, and its content cannot be read.
 *
 * A store that shares the pages of another one on this node gets only those that differ (share.ts). With a
 * placement, a store gets the common part and the groups of its share; others can be added later (fill.ts).
 *
 * Each version keeps its original LSN, and the horizon is the LSN of the copy: reads before it are answered
 * as after garbage collection (before-horizon.ts).
 *
 *   rebuild 04 zero:4 00     the plan: JSON of the copy's LSN and control state
 *   rebuild 04 zero:4 01     the cursor: JSON of the next position
 */
import type { ControlState } from '../../control/state.js';
import { DbError } from '../../../base/errors.js';
import { formatLsn, type Lsn } from '../../lsn.js';
import type { Share } from '../../placement/placement.js';
import { assertVersion, checkBaseRow, type BaseImage, type BaseRow } from './base.js';
import { EMPTY_ID, FactClass } from '../rows/facts.js';
import { putHorizon } from '../rows/header.js';
import { spaceKey, KeySpace, Kind, PageVersionKey, SlruVersionKey } from '../rows/keys.js';
import type { RocksBatch } from '../rows/rocks.js';
import { finish } from '../rows/scan.js';
import type { StoreParts } from '../parts.js';
import type { PageStore } from '../store.js';
import type { RelationFork, SlruPages, VersionInfo } from '../types.js';
import { oldestVisible } from '../versions/forks.js';
import {
  hidePagesInSteps,
  hideSlruPagesInSteps,
  inheritedVersions,
  putHidden,
  type SharedParent,
} from './share.js';

interface Plan {
  readonly lsn: Lsn;
  readonly control: ControlState;
}

interface Cursor {
  /** Index into the parts. */
  readonly part: number;
  /** Pages of that part that are copied. */
  readonly done: number;
  /** Pages copied in all. */
  readonly pages: number;
}

/** A range of consecutive pages to fetch next. */
export type RebuildStep =
  | {
      readonly kind: 'slru';
      readonly slru: SlruPages['slru'];
      readonly first: number;
      readonly count: number;
    }
  | { readonly kind: 'pages'; readonly rel: RelationFork; readonly first: number; readonly count: number };

const PLAN_KEY = subKey(0);
const CURSOR_KEY = subKey(1);
/** Rows written at a time. */
const ROWS_PER_WRITE = 1000;

/** Lists the parts to copy: each range of SLRU pages and each fork that has pages, whole. */
export function* listPartsInSteps({ forks, facts }: StoreParts, at: Lsn): Generator<void, RebuildStep[]> {
  const parts = facts
    .allSlruPages(at)
    .flatMap(({ slru, ranges }) =>
      ranges.map(([first, last]): RebuildStep => ({ kind: 'slru', slru, first, count: last - first + 1 })),
    );
  for (const rel of yield* forks.listInSteps(at))
    if (
      rel.nblocks > 0 &&
      parts.push({ kind: 'pages', rel, first: 0, count: rel.nblocks }) % ROWS_PER_WRITE === 0
    )
      yield;
  return parts;
}

/**
 * Like listPartsInSteps(), for a store that is being filled, and without the stripes that it leaves out. A cursor indexes
 * this list.
 */
function* heldPartsInSteps(store: PageStore, at: Lsn): Generator<void, RebuildStep[]> {
  const parts: RebuildStep[] = [];
  for (const [i, part] of (yield* listPartsInSteps(store.parts, at)).entries()) {
    if (part.kind === 'slru') parts.push(part);
    else
      for (const [first, count] of store.holdings.storedRanges(part.rel.relNumber, part.rel.fork, part.count))
        parts.push({ ...part, first, count });
    if (i % ROWS_PER_WRITE === 0) yield;
  }
  return parts;
}

/** Puts the pages that basePages() has returned for a step as of `at`. Throws PAGE_BAD_IMPORT. */
export function putCopiedPages(
  store: PageStore,
  batch: RocksBatch,
  step: RebuildStep,
  images: readonly BaseImage[],
  at: Lsn,
): void {
  const [pageKey, slruKey] = [new PageVersionKey(), new SlruVersionKey()];
  for (const { blkno, version, image } of images) {
    const isHidden = version === 0 && store.sharedFrom !== null;
    if (!isHidden) assertVersion(version, at);
    if (blkno < step.first || blkno >= step.first + step.count)
      throw new DbError('PAGE_BAD_IMPORT', `block ${blkno} was not asked for`, { reaction: 'retry' });
    const key =
      step.kind === 'slru'
        ? slruKey.setPage(step.slru, blkno)
        : pageKey.setPage(step.rel, step.rel.fork, blkno);
    if (!isHidden) batch.put(key.set(version, Kind.coalesced), image);
    // A needless version at `at` would make the page look changed to a compute that started earlier.
    else if (step.kind === 'slru' || !readsAsZeros(store, step.rel, blkno, at)) putHidden(batch, key, at);
    store.parts.counters.versionsWritten++;
  }
}

/** Whether the page is zeros as it is, in a store that has none of its versions up to `at`. */
function readsAsZeros({ parts }: PageStore, rel: RelationFork, blkno: number, at: Lsn): boolean {
  const key = new PageVersionKey().setPage(rel, rel.fork, blkno);
  const oldest = oldestVisible(parts.forks.asOf(rel, rel.fork, at)!, blkno);
  return parts.uncached.forChildren.versions(key, at, oldest).every(isZeros);
}

const isZeros = ({ kind, bytes }: VersionInfo): boolean =>
  kind === 'zero' || (kind === 'coalesced' && bytes === 0);

export class PageRebuild {
  readonly pagesTotal: number;

  private constructor(
    readonly store: PageStore,
    private readonly plan: Plan,
    private cursor: Cursor,
    /** PageStore.replacements when the cursor was read or first written. */
    private readonly replacements: number,
    /** Each fork and each range of SLRU pages, whole. */
    private readonly parts: readonly RebuildStep[],
  ) {
    this.pagesTotal = this.parts.reduce((pages, part) => pages + part.count, 0);
  }

  /**
   * Clears the store, which must already look empty to readers, and writes everything except pages. `rows`
   * and `control` must be as of `at`; `parent`: the store whose pages are shared. `share`: null for all pages; with a
   * parent, only its striping counts, and the store begins without groups. Throws
   * PAGE_STORE_NOT_EMPTY, PAGE_BAD_IMPORT.
   */
  static begin(...given: Parameters<typeof PageRebuild.beginInSteps>): PageRebuild {
    return finish(PageRebuild.beginInSteps(...given));
  }

  /** Like begin(), in steps of a few milliseconds. */
  static *beginInSteps(
    store: PageStore,
    at: Lsn,
    rows: readonly BaseRow[],
    control: ControlState,
    parent: SharedParent | null = null,
    share: Share | null = null,
  ): Generator<void, PageRebuild> {
    if (control.lastRecordEnd !== at)
      throw new DbError(
        'PAGE_BAD_IMPORT',
        `the control state is as of ${formatLsn(control.lastRecordEnd)}, the rest as of ${formatLsn(at)}`,
      );
    for (const [i, row] of rows.entries()) {
      checkBaseRow(row, at);
      if (i % ROWS_PER_WRITE === 0) yield;
    }
    store.beginImport(at);
    const { replacements } = store;
    const batch = store.parts.db.batch();
    for (const { key, value } of rows) {
      // Rows of dropped objects are not kept, as after garbage collection.
      if (value[0] !== 0) batch.put(key, value);
      if (batch.length < ROWS_PER_WRITE) continue;
      batch.write(false);
      yield;
      assertNotReplaced(store, replacements);
    }
    const plan: Plan = { lsn: at, control };
    const cursor: Cursor = { part: 0, done: 0, pages: 0 };
    // The plan is written with the last rows. Without it there is nothing to resume, and the next attempt
    // clears the store.
    putHorizon(batch, at);
    batch.put(PLAN_KEY, Buffer.from(JSON.stringify(plan)));
    batch.put(CURSOR_KEY, Buffer.from(JSON.stringify(cursor)));
    const { origin, holdings } = store.parts;
    if (parent) {
      origin.put(batch, parent.point);
      origin.inheritFrom(parent.store.parts);
    }
    const striping = share?.striping ?? parent?.store.holdings.striping;
    if (striping) holdings.putFirst(batch, { striping, groups: parent ? [] : share!.groups }, at);
    batch.write(false);
    origin.load();
    holdings.load();
    store.parts.forks.forget();
    return new PageRebuild(store, plan, cursor, replacements, yield* heldPartsInSteps(store, at));
  }

  /** Resumes the rebuild that is stored, after a crash or a failed write; null if there is none. */
  static *resumeInSteps(store: PageStore): Generator<void, PageRebuild | null> {
    const { replacements } = store;
    const { db } = store.parts;
    const [plan, cursor] = [db.get(PLAN_KEY), db.get(CURSOR_KEY)];
    if (store.appliedLsn !== 0 || !plan || !cursor) return null;
    const planned = JSON.parse(plan.toString()) as Plan;
    const parts = yield* heldPartsInSteps(store, planned.lsn);
    return new PageRebuild(store, planned, JSON.parse(cursor.toString()) as Cursor, replacements, parts);
  }

  /** All that is copied is as of this LSN. */
  get lsn(): Lsn {
    return this.plan.lsn;
  }

  get control(): ControlState {
    return this.plan.control;
  }

  get pagesDone(): number {
    return this.cursor.pages;
  }

  /** The remaining steps, in the order that put() expects, for a caller that fetches several at a time. */
  *steps(pagesMax: number): Generator<RebuildStep, void> {
    for (let { part, done } = this.cursor; part < this.parts.length; part++, done = 0) {
      const whole = this.parts[part]!;
      for (; done < whole.count; done += pagesMax)
        yield { ...whole, first: whole.first + done, count: Math.min(pagesMax, whole.count - done) };
    }
  }

  /** True once the store has been reopened, which may have changed it. Continue with resumeInSteps() then. */
  get isStale(): boolean {
    return this.store.replacements !== this.replacements;
  }

  /** True when the parent no longer keeps the pages that were to be shared: the rebuild must start over. */
  get isOrphan(): boolean {
    const { origin } = this.store.parts;
    return origin.from !== null && !origin.isRetainedByParent;
  }

  /**
   * The versions of a step's pages that need not be copied, as basePages() takes them. Throws
   * PAGE_PARENT_GONE.
   */
  known(step: RebuildStep): Lsn[] {
    assertNotReplaced(this.store, this.replacements);
    return inheritedVersions(this.store, step, step.first, step.count, this.lsn);
  }

  /**
   * Stores the pages of the next step. They omit pages that match known(), and unknown pages that were never
   * written. Throws PAGE_BAD_IMPORT, NODE_STORE_BUSY.
   */
  put(step: RebuildStep, images: readonly BaseImage[]): void {
    assertNotReplaced(this.store, this.replacements);
    const batch = this.store.parts.db.batch();
    putCopiedPages(this.store, batch, step, images, this.lsn);
    const { part } = this.cursor;
    const done = this.cursor.done + step.count;
    const pages = this.cursor.pages + step.count;
    const cursor =
      done === this.parts[part]!.count ? { part: part + 1, done: 0, pages } : { part, done, pages };
    batch.put(CURSOR_KEY, Buffer.from(JSON.stringify(cursor)));
    batch.write(false);
    this.cursor = cursor;
  }

  /** Completes the rebuild: makes it durable, and readable as of `lsn`. Throws PAGE_PARENT_GONE. */
  finish(): void {
    finish(this.finishInSteps());
  }

  /** Like finish(), after the SLRUs: the pages of relations stay in a base backup (rows/unfetched.ts). */
  finishWithoutPages(): void {
    if (this.parts[this.cursor.part]?.kind === 'slru') throw new Error('the SLRUs are not copied');
    this.store.parts.unfetched.begin(this.lsn);
    finish(this.lastSteps());
  }

  /** Like finish(), in steps of a few milliseconds. */
  *finishInSteps(): Generator<void, void> {
    if (this.cursor.part < this.parts.length) throw new Error('the rebuild is not finished');
    for (const steps = this.lastSteps(); ; yield) {
      assertNotReplaced(this.store, this.replacements);
      if (steps.next().done) return;
    }
  }

  private *lastSteps(): Generator<void, void> {
    const { store, plan } = this;
    if (store.sharedFrom !== null) {
      yield* hidePagesInSteps(store, plan.lsn, (rel, blkno) =>
        store.holdings.stores(rel.relNumber, rel.fork, blkno),
      );
      yield* hideSlruPagesInSteps(store, plan.lsn);
    }
    const { db, facts, relations } = store.parts;
    yield* relations.prepareInSteps(() => plan.lsn);
    const batch = db.batch();
    const control = Buffer.from(JSON.stringify(plan.control));
    facts.put(batch, FactClass.control, EMPTY_ID, plan.lsn, control);
    batch.delete(PLAN_KEY);
    batch.delete(CURSOR_KEY);
    store.commitFirst(batch, { appliedLsn: plan.lsn, lastRecordLsn: plan.control.lastRecordLsn }, plan.lsn);
  }
}

function assertNotReplaced(store: PageStore, replacements: number): void {
  if (store.replacements !== replacements)
    throw new DbError(
      'NODE_STORE_BUSY',
      `the page store in ${store.dir} was replaced while it was being filled`,
    );
}

function subKey(part: number): Buffer {
  return Buffer.concat([spaceKey(KeySpace.rebuild), Buffer.from([part])]);
}
