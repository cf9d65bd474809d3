/**
 * Page stores that share pages. The parent store keeps its complete state as of one LSN (a point, points.ts).
 * The child store is filled with the facts and the control state as of that LSN, but with no pages or forks.
 * It reads those from the parent (origin.ts), and stores only its own changes. Readers of the child see no
 * difference.
 *
 * The point must be created before the child, and must be kept for as long as the child shares pages
 * (PageStore.sharedFrom).
 */
import type { ControlState } from '../../control/state.js';
import { DbError } from '../../../base/errors.js';
import { formatLsn, type Lsn } from '../../lsn.js';
import type { SlruName } from '../../page/slru.js';
import type { RelFileLocator } from '../../wal/types.js';
import { AFTER_LAST_KEY, FIRST_KEY } from '../rocksdb/binding.js';
import { EMPTY_ID, FactClass, rangesHave } from '../rows/facts.js';
import {
  spaceKey,
  KeySpace,
  Kind,
  OLDEST,
  PageVersionKey,
  SlruVersionKey,
  type VersionedKey,
} from '../rows/keys.js';
import type { Point } from '../rows/points.js';
import type { RocksBatch } from '../rows/rocks.js';
import { newestInSteps } from '../rows/scan.js';
import { EMPTY_VALUE } from '../rows/values.js';
import type { PageStore } from '../store.js';
import type { RelationFork } from '../types.js';
import { oldestVisible } from '../versions/forks.js';
import { parentGone, type SharedPoint } from '../versions/origin.js';
import { isControl } from './base.js';

/**
 * Creates a point: from now on, everything that a read at exactly `at` needs is kept, however far the horizon
 * advances. Durable on return; safe to repeat. `control`: the control state as of `at`, which the store
 * itself has at the ends of batches only. Throws PAGE_NOT_APPLIED, PAGE_GONE_BY_GC, PAGE_POINT_TAKEN,
 * PAGE_BAD_IMPORT.
 *
 * A synced write flushes the memtable on this thread. Without `isSynced` the caller awaits PageStore.flush() instead.
 */
export function retainPoint(
  store: PageStore,
  name: string,
  at: Lsn,
  control: ControlState,
  isSynced = true,
): void {
  const { points } = store.parts;
  store.assertWritable(); // or the points in memory may not be those that are stored
  const known = points.find(name);
  if (known === at) return;
  if (known !== undefined)
    throw new DbError(
      'PAGE_POINT_TAKEN',
      `the point "${name}" already exists at ${formatLsn(known)}, and cannot be moved to ${formatLsn(at)}`,
      { reaction: 'usage' },
    );
  const { db, facts } = store.partsAsOf(at, 'a point');
  if (control.lastRecordEnd !== at)
    throw new DbError(
      'PAGE_BAD_IMPORT',
      `the control state is as of ${formatLsn(control.lastRecordEnd)}, the point as of ${formatLsn(at)}`,
    );
  const batch = db.batch();
  if (store.controlSnapshot(at)?.lsn !== at)
    facts.put(batch, FactClass.control, EMPTY_ID, at, Buffer.from(JSON.stringify(control)));
  points.add(batch, { name, lsn: at }, isSynced);
}

/**
 * Releases a point that is no longer read. Garbage collection removes the versions that stayed only for it.
 * `isSynced`: see retainPoint().
 */
export function releasePoint(store: PageStore, name: string, isSynced = true): void {
  store.assertWritable(); // a write that failed may have created it
  store.parts.points.remove(name, isSynced);
}

export function retainedPoints(store: PageStore): Point[] {
  return store.parts.points.all;
}

/** The LSN of the point `name`; undefined if there is none. */
export function retainedLsn(store: PageStore, name: string): Lsn | undefined {
  return store.parts.points.find(name);
}

/**
 * Fills the empty store `child` with the state of `parent` as of its point `name` at `at`, in steps of a few
 * milliseconds at most. At the end the child is durable and readable, and `at` is its applied LSN. Until then
 * it is empty: after a crash, or when steps are no longer taken, begin again. Throws PAGE_STORE_NOT_EMPTY,
 * PAGE_PARENT_GONE.
 */
export function* shareFrom(
  child: PageStore,
  parent: PageStore,
  name: string,
  at: Lsn,
): Generator<void, void> {
  const point: Point = { name, lsn: at };
  const { replacements } = parent;
  const assertThere = (): void => {
    if (parent.replacements !== replacements || parent.parts.points.find(name) !== at)
      throw parentGone(point, child.dir);
  };
  assertThere();
  const ancestor = parent.partsAsOf(at, null);
  // Leftovers of an interrupted attempt are removed by one range deletion; if that fails, beginImport()
  // removes them row by row.
  if (child.appliedLsn === 0 && child.parts.db.keys(FIRST_KEY, AFTER_LAST_KEY, 2).length > 1)
    child.reset(() => undefined);
  child.beginImport(at);
  const { db, facts, origin, holdings } = child.parts;
  const batch = db.batch();
  const steps = newestInSteps(ancestor.db, spaceKey(KeySpace.fact), at, (key, value) => {
    // Rows of dropped objects are not kept, as after garbage collection.
    if (value[0] !== 0 && !isControl(key)) batch.put(key, value);
  });
  while (!steps.next().done) {
    if (batch.length > 0) batch.write(false);
    yield;
    assertThere();
  }
  const control = ancestor.facts.get(FactClass.control, EMPTY_ID, at);
  if (control?.since !== at) throw parentGone(point, child.dir);
  facts.put(batch, FactClass.control, EMPTY_ID, at, control.data);
  origin.put(batch, { ...point, upTo: at });
  origin.putForks(batch);
  origin.inheritFrom(ancestor);
  holdings.putShared(batch, parent.holdings, at);
  const { lastRecordLsn } = JSON.parse(control.data.toString()) as ControlState;
  child.commitFirst(batch, { appliedLsn: at, lastRecordLsn }, at);
  origin.load();
  holdings.load();
  child.parts.forks.forget();
}

// A store whose pages are copied from another node (rebuild.ts) shares the parent's on this node again. The
// parent has moved on since the last common LSN, so the child reads it as of a later point, and only pages
// that neither of them has changed since are shared: their newest version is the same one. All others are
// stored in the child.

export interface SharedParent {
  readonly store: PageStore;
  readonly point: SharedPoint;
}

/** Pages checked in one step. */
const PAGES_PER_STEP = 200;

/**
 * The parent's point `name`, created at its applied LSN if there is none. `upTo`: the last LSN at which
 * parent and child had the same history. Durable on return. Throws PAGE_NOT_APPLIED while the parent's pages
 * are missing or have not reached that LSN.
 */
export function pointAgain(parent: PageStore, name: string, upTo: Lsn): SharedParent {
  parent.assertWritable();
  const known = parent.parts.points.find(name);
  const at = known ?? parent.appliedLsn;
  if (at < upTo || parent.appliedLsn < at)
    throw new DbError(
      'PAGE_NOT_APPLIED',
      `the pages to be shared are needed as of ${formatLsn(upTo)}, and are only applied up to ${formatLsn(parent.appliedLsn)}`,
      { reaction: 'retry' },
    );
  if (known === undefined) {
    const control = parent.controlSnapshot(at);
    if (control === null) throw new Error('the page store has no control state');
    retainPoint(parent, name, at, control.state);
  }
  return { store: parent, point: { name, lsn: at, upTo } };
}

/**
 * The LSN of each page's newest version in the parent, as `child` would share it; 0: there is none. Empty if the
 * child shares nothing. Throws PAGE_PARENT_GONE.
 */
export function inheritedVersions(
  child: PageStore,
  run: { kind: 'slru'; slru: SlruName } | { kind: 'pages'; rel: Fork },
  first: number,
  count: number,
  at: Lsn,
): Lsn[] {
  if (child.sharedFrom === null) return [];
  const { uncached, forks } = child.parts;
  const blocks = Array.from({ length: count }, (_, i) => first + i);
  if (run.kind === 'slru') {
    const key = new SlruVersionKey();
    return blocks.map((pageno) => uncached.inheritedVersion(key.setPage(run.slru, pageno), OLDEST));
  }
  const fork = forks.asOf(run.rel, run.rel.fork, at)!;
  const key = new PageVersionKey().setPage(run.rel, run.rel.fork, first);
  return blocks.map((blkno) => uncached.inheritedVersion(key.setBlock(blkno), oldestVisible(fork, blkno)));
}

type Fork = RelFileLocator & { readonly fork: number };

/**
 * Hides the pages that the child has truncated as of `at`, and an ancestor has not: if they come back, they must
 * start as zeros. Only blocks for which `isCopied` is true are considered. Safe to repeat; it is not durable before
 * the next durable batch. Throws PAGE_PARENT_GONE.
 */
export function* hidePagesInSteps(
  child: PageStore,
  at: Lsn,
  isCopied: (rel: RelationFork, blkno: number) => boolean,
): Generator<void, void> {
  const { db, forks, origin, uncached } = child.parts;
  const batch = db.batch();
  let looked = 0;
  const key = new PageVersionKey();
  for (const rel of yield* forks.listInSteps(at)) {
    const version = forks.rowAt(rel, rel.fork, at)!.version;
    key.setPage(rel, rel.fork, 0);
    for (let blkno = rel.nblocks, end = origin.blocksInherited(rel, rel.fork); blkno < end; blkno++) {
      const oldest = oldestVisible(version, blkno);
      if (!origin.inherits(oldest)) break; // a floor hides all later blocks too
      if (isCopied(rel, blkno) && uncached.inheritedVersion(key.setBlock(blkno), oldest) > 0)
        putHidden(batch, key, at);
      if (++looked % PAGES_PER_STEP === 0) yield;
    }
    if (++looked % PAGES_PER_STEP === 0) yield;
  }
  batch.write(false);
}

/** Like hidePagesInSteps(), for the pages of SLRUs. */
export function* hideSlruPagesInSteps(child: PageStore, at: Lsn): Generator<void, void> {
  const { db, facts, origin, uncached } = child.parts;
  const { ancestor: parent, point } = origin.kept();
  const batch = db.batch();
  let looked = 0;
  const key = new SlruVersionKey();
  for (const { slru, ranges } of parent.facts.allSlruPages(point.lsn)) {
    const own = facts.slruPages(slru, at);
    for (const [first, last] of ranges)
      for (let pageno = first; pageno <= last; pageno++) {
        if (!rangesHave(own, pageno) && uncached.inheritedVersion(key.setPage(slru, pageno), OLDEST) > 0)
          putHidden(batch, key, at);
        if (++looked % PAGES_PER_STEP === 0) yield;
      }
  }
  batch.write(false);
}

/** Marks the page as never written, or not written since a truncation, whatever the parent has. */
export function putHidden(batch: RocksBatch, key: VersionedKey, at: Lsn): void {
  batch.put(key.set(at, Kind.zero), EMPTY_VALUE);
}
