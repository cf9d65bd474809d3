/**
 * Compares the pages of several stores, and repairs a page that differs from the majority. Every node replays
 * the same bytes, so a page as of one LSN is the same everywhere bit for bit, and nothing is masked.
 */
import { crc32c } from '../../native-crc32c.js';
import { DbError, isDbError } from '../../../base/errors.js';
import { lsn, type Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import type { RelFileLocator } from '../../wal/types.js';
import { eachBaseRowInSteps, type BaseImage, type BaseRow } from './base.js';
import { oldestVisible } from '../versions/forks.js';
import { placeName } from '../rows/deferred-copies.js';
import { goneError } from '../rows/header.js';
import {
  Kind,
  OLDEST,
  PageVersionKey,
  SlruVersionKey,
  versionKind,
  versionLsn,
  type VersionedKey,
} from '../rows/keys.js';
import { putHeld } from '../rows/points.js';
import { decodeImage, EMPTY_VALUE, restOfRun } from '../rows/values.js';
import type { StoreParts } from '../parts.js';
import type { PageStore } from '../store.js';
import type { PageKey } from '../types.js';
import { PointNeeds, type PageAtPoint } from './version-sweep.js';
import type { SlruName } from '../../page/slru.js';
import { keyAfter } from './pass.js';

/** Pages of one fork or SLRU. */
export type ScrubRun =
  | {
      readonly kind: 'pages';
      readonly rel: RelFileLocator;
      readonly fork: number;
      readonly first: number;
      readonly count: number;
    }
  | { readonly kind: 'slru'; readonly slru: SlruName; readonly first: number; readonly count: number };

/** CRC-32C of each page in a range, and which of them cannot be built. */
export interface RunDigest {
  readonly crcs: Uint32Array;
  readonly unreadable: ReadonlySet<number>;
}

export interface RowsDigest {
  readonly rows: number;
  readonly crc: number;
}

/** Error codes that concern the store, and are no sign that the page being read is damaged. */
const OF_THE_STORE: ReadonlySet<string> = new Set([
  'PAGE_STORE_DAMAGED',
  'PAGE_PARENT_GONE',
  'PAGE_NOT_HERE',
  'PAGE_NOT_FETCHED',
  'PAGE_GONE_BY_GC',
  'NODE_STORE_BUSY',
  'NODE_STORE_REFUSED',
]);
const NEWEST = Number.MAX_SAFE_INTEGER as Lsn;
/** Versions of one page that are listed at a time. */
const VERSIONS_AT_ONCE = 1000;
/** Rows handled in one step: a few milliseconds. */
const ROWS_PER_STEP = 1024;

/** Builds pages from the disk, bypassing the page cache. */
export class PageScrub {
  private readonly pageKey = new PageVersionKey();
  private readonly slruKey = new SlruVersionKey();

  constructor(private readonly store: PageStore) {}

  /** All ranges of pages that exist as of `at`, of at most `pagesMax` pages each. */
  runsInSteps(at: Lsn, pagesMax: number): Generator<void, ScrubRun[]> {
    // A relation that the list misses because the horizon has moved is compared by the next pass.
    return this.store.readInSteps(at, null, (parts) => this.listInSteps(parts, at, pagesMax));
  }

  private *listInSteps({ forks, facts }: StoreParts, at: Lsn, pagesMax: number): Generator<void, ScrubRun[]> {
    const out: ScrubRun[] = [];
    for (const { slru, ranges } of facts.allSlruPages(at))
      for (const [begin, last] of ranges)
        for (let first = begin; first <= last; first += pagesMax)
          out.push({ kind: 'slru', slru, first, count: Math.min(pagesMax, last - first + 1) });
    let looked = 0;
    for (const { spcOid, dbOid, relNumber, fork, nblocks } of yield* forks.listInSteps(at)) {
      for (let first = 0; first < nblocks; first += pagesMax)
        out.push({
          kind: 'pages',
          rel: { spcOid, dbOid, relNumber },
          fork,
          first,
          count: Math.min(pagesMax, nblocks - first),
        });
      if (++looked % ROWS_PER_STEP === 0) yield;
    }
    return out;
  }

  /** The part of a range that still exists as of `at`; null if none does. */
  clip(run: ScrubRun, at: Lsn): ScrubRun | null {
    if (run.kind === 'slru') return run;
    const version = this.store.partsAsOf(at, null).forks.asOf(run.rel, run.fork, at);
    const count = Math.min(run.count, (version?.nblocks ?? 0) - run.first);
    return count > 0 ? { ...run, count } : null;
  }

  /**
   * Throws PAGE_NOT_APPLIED, PAGE_GONE_BY_GC, PAGE_STORE_DAMAGED, PAGE_PARENT_GONE, PAGE_NOT_HERE, NODE_STORE_BUSY. Blocks
   * that do not exist count as zeros.
   */
  digest(run: ScrubRun, at: Lsn): RunDigest {
    const { forks, uncached } = this.store.partsAsOf(at, null);
    if (at < this.store.horizon) throw goneError('a range of pages', at, this.store.horizon);
    const crcs = new Uint32Array(run.count);
    const unreadable = new Set<number>();
    const fork = run.kind === 'pages' ? forks.asOf(run.rel, run.fork, at) : null;
    for (let i = 0; i < run.count; i++) {
      const { key, target } = this.place(run, run.first + i);
      const hidden = target !== null && (!fork || target.blkno >= fork.nblocks);
      const oldest = fork && target ? oldestVisible(fork, target.blkno) : OLDEST;
      try {
        const page = hidden ? Buffer.alloc(BLCKSZ) : uncached.build(key, target, at, oldest).page;
        crcs[i] = crc32c(page as Buffer);
      } catch (err) {
        if (isDbError(err) && OF_THE_STORE.has(err.code)) throw err;
        unreadable.add(run.first + i);
      }
    }
    return { crcs, unreadable };
  }

  /**
   * Digests all forks and facts as of `at`. Dropped ones are included as long as garbage collection has left
   * them, unless `isThere` is set.
   */
  *rowsInSteps(at: Lsn, isThere = false): Generator<void, RowsDigest> {
    const digest = { rows: 0, crc: 0 };
    yield* eachBaseRowInSteps(this.store, at, (row) => {
      if (!isThere || exists(row)) addRow(digest, row);
    });
    return digest;
  }

  /**
   * Replaces the page's history up to `at` by `image`, its state on other nodes (version 0: never written).
   * There is no telling how long the page has been wrong, so the store trims its history before `at`,
   * which other nodes still serve. (Pages that have not changed since are still served here; see before-horizon.ts.)
   * Later deltas stay, since they come from the WAL; later images are removed, since they may have been made
   * from the wrong page. Versions that a point sees, from before the image's version, stay too: if they are
   * wrong, the stores that read them find out in their own scrub. Durable on return. Never call it in the
   * middle of an ingest batch; a caller that keeps pages in memory must forget this one. Throws NODE_STORE_BUSY
   * during a fill, which keeps the horizon from rising, PAGE_NOT_APPLIED and PAGE_NOT_HERE.
   */
  replace(run: ScrubRun, image: BaseImage, at: Lsn): void {
    const { db, cache, origin, copied, holdings, names } = this.store.partsAsOf(at, null);
    if (at > (holdings.fillLsn ?? at))
      throw new DbError('NODE_STORE_BUSY', `the page store in ${this.store.dir} is being filled with groups`);
    if (run.kind === 'pages' && at < holdings.heldSince(run.rel.relNumber, run.fork, image.blkno, 1))
      throw new DbError(
        'NODE_STORE_BUSY',
        `${runText(run, image.blkno)} has just been copied from another node`,
      );
    // Durable with the batch below, and before it: a horizon alone does no harm.
    this.store.raiseHorizon(at);
    const { key, target } = this.place(run, image.blkno);
    const oldest = this.oldestAt(target, at);
    const needs = new PointNeeds(this.pointsBefore(image.version || oldest, target));
    const batch = db.batch();
    const end = Buffer.from(key.endOf(OLDEST));
    for (let from: Buffer | null = Buffer.from(key.newest(NEWEST)); from;) {
      const found: Buffer[] = db.keys(from, end, VERSIONS_AT_ONCE);
      for (const version of found) {
        if (versionLsn(version) > at && versionKind(version) !== Kind.coalesced) continue;
        const point = needs.of(version);
        const rest = versionKind(version) === Kind.run ? restOfRun(version, db.get(version)!, at) : null;
        if (point === null) batch.delete(version);
        else putHeld(db, batch, point, version.subarray(0, key.nameLength));
        if (rest) batch.put(key.set(rest.first, Kind.run), rest.value);
      }
      const last: Buffer | undefined = found.at(-1);
      from = last && found.length === VERSIONS_AT_ONCE ? keyAfter(last) : null;
    }
    if (image.version > 0) batch.put(key.set(image.version, Kind.coalesced), image.image);
    // Without a base version here, reads would fall through to the parent's or the source's page, which is also wrong.
    else if (origin.inherits(oldest) || copied.sourceOf(key, oldest, at))
      batch.put(key.set(lsn(Math.max(oldest, 1)), Kind.zero), EMPTY_VALUE);
    names?.options.pool.discard();
    batch.write(true);
    cache.dropRepaired(key.name());
  }

  private oldestAt(target: PageKey | null, at: Lsn): Lsn {
    const fork = target && this.store.parts.forks.asOf(target, target.fork, at);
    return target && fork ? oldestVisible(fork, target.blkno) : OLDEST;
  }

  /** The page as of each point before `before` at which it may exist. */
  private pointsBefore(before: Lsn, target: PageKey | null): PageAtPoint[] {
    const { forks, points, copies } = this.store.parts;
    const ofCopies = copies
      .between(OLDEST, before)
      .filter(({ source }) => target !== null && placeName(source) === placeName(target));
    return [...points.before(before), ...ofCopies.map(({ from }) => from)]
      .filter((at) => target === null || forks.asOf(target, target.fork, at) !== null)
      .map((at) => ({ at, oldest: this.oldestAt(target, at) }));
  }

  private place(run: ScrubRun, blkno: number): { key: VersionedKey; target: PageKey | null } {
    if (run.kind === 'slru') return { key: this.slruKey.setPage(run.slru, blkno), target: null };
    const { rel, fork } = run;
    return {
      key: this.pageKey.setPage(rel, fork, blkno),
      target: { spcOid: rel.spcOid, dbOid: rel.dbOid, relNumber: rel.relNumber, fork, blkno },
    };
  }
}

function addRow(digest: { rows: number; crc: number }, { key, value }: BaseRow): void {
  digest.crc = crc32c(value, crc32c(key, digest.crc));
  digest.rows++;
}

function exists({ value }: BaseRow): boolean {
  return value[0] !== 0;
}

/** Digests rows of baseRowsInSteps(), without those of dropped objects. */
export function* digestOfExistingInSteps(rows: readonly BaseRow[]): Generator<void, RowsDigest> {
  const digest = { rows: 0, crc: 0 };
  for (const [i, row] of rows.entries()) {
    if (exists(row)) addRow(digest, row);
    if (i % ROWS_PER_STEP === 0) yield;
  }
  return digest;
}

/** CRC-32C of a page in its stored form. */
export function imageCrc(image: Buffer): number {
  const page = Buffer.alloc(BLCKSZ);
  decodeImage(image, page);
  return crc32c(page);
}

export function runText(run: ScrubRun, blkno: number): string {
  if (run.kind === 'slru') return `page ${blkno} of ${run.slru}`;
  const { spcOid, dbOid, relNumber } = run.rel;
  return `relation ${spcOid}/${dbOid}/${relNumber} fork ${run.fork} block ${blkno}`;
}

/** The result of comparing one page's digests from several nodes; index 0 is this node. */
type PageVerdict =
  | { readonly kind: 'equal' }
  /** `nodes` differ from the majority. `right` is a node in the majority. */
  | { readonly kind: 'wrong'; readonly nodes: readonly number[]; readonly right: number }
  /** They differ, and none of them has a majority. */
  | { readonly kind: 'disputed' };

/**
 * `crcs`: null where the page cannot be read. `majority`: counted over all nodes of the volume, whether they
 * were asked or not.
 */
export function judgePages(crcs: readonly (number | null)[], majority: number): PageVerdict {
  const first = crcs[0];
  if (first !== null && crcs.every((crc) => crc === first)) return { kind: 'equal' };
  for (const [right, crc] of crcs.entries()) {
    if (crc === null || crcs.filter((other) => other === crc).length < majority) continue;
    const nodes = crcs.flatMap((other, i) => (other === crc ? [] : [i]));
    return { kind: 'wrong', nodes, right };
  }
  return { kind: 'disputed' };
}
