/**
 * Removes versions of relation and SLRU pages that no read at or after the horizon can see, nor one as of a
 * point.
 */
import { isDbError } from '../../../base/errors.js';
import type { Lsn } from '../../lsn.js';
import { ChangeList, COLD_PAGE_DELTAS } from '../rows/changes.js';
import { rangesHave, type PageRange } from '../rows/facts.js';
import {
  FIRST_DELTA_KIND,
  KeySpace,
  Kind,
  LSN_BYTES,
  OLDEST,
  PageVersionKey,
  prefixEnd,
  REL_PREFIX,
  slruNames,
  SlruVersionKey,
  versionKind,
  versionLsn,
  type VersionedKey,
} from '../rows/keys.js';
import { encodeImage, newestInRow, runEnd, runLength } from '../rows/values.js';
import type { PageKey } from '../types.js';
import { CHAIN_BYTES_MAX, MISSING_BASE_BYTES } from '../versions/chain-sizes.js';
import { oldestVisible, type ForkVersion } from '../versions/forks.js';
import { keyAfter, KeySweep, pointsOf, type Pass } from './pass.js';

/** A page as of a point. */
export interface PageAtPoint {
  readonly at: Lsn;
  /** Versions before this are hidden. */
  readonly oldest: Lsn;
}

/** Finds the versions of a page that points need. A point needs no more once a base version is reached. */
export class PointNeeds {
  constructor(private open: readonly PageAtPoint[]) {}

  /** A point that needs this version, null if none does. Versions must come newest first. */
  of(key: Buffer): Lsn | null {
    if (this.open.length === 0) return null;
    const version = versionLsn(key);
    const needs = this.open.find(({ at, oldest }) => oldest <= version && version <= at);
    if (versionKind(key) < FIRST_DELTA_KIND) this.open = this.open.filter(({ at }) => at < version);
    return needs?.at ?? null;
  }
}

const VERSION_SUFFIX = LSN_BYTES + 1;
/** Rows of a chain that are removed one by one; a longer chain is removed by a range deletion. */
const CHAIN_MAX = 1024;
/**
 * A dropped fork with fewer versions is removed in the batch of the step. A range deletion is a write of its own,
 * and a dropped database may have many small tables.
 */
const FEW_VERSIONS = 64;
/** A page that is still changing gets an image in place of this many deltas before the horizon. */
const LONG_CHAIN_DELTAS = 64;
/** Enough for the entry of one page in the change list. */
const AGAIN_BYTES = 32;
const NO_FAILURES: ReadonlySet<string> = new Set(['PAGE_NOT_HERE', 'PAGE_GONE_BY_GC', 'PAGE_NOT_FETCHED']);
const NEWEST = Number.MAX_SAFE_INTEGER as Lsn;

/** A page as of the horizon. */
interface PageAtHorizon {
  /** Versions before this are hidden; NEWEST when the page does not exist, so that all of them are. */
  readonly oldest: Lsn;
  /** Whether reads can see it, and not only until a later drop, so that replacing its chain by an image is useful. */
  readonly visible: boolean;
  /** The points at which the page exists, newest first. */
  readonly points: readonly PageAtPoint[];
  /**
   * Its fork was dropped permanently and is kept only for points, so its pages need no `held` rows of their
   * own.
   */
  readonly isDropped?: boolean;
}

/** The page whose keys are being visited. */
interface PageInSweep extends PageAtHorizon {
  readonly name: Buffer;
  readonly needs: PointNeeds;
  /** Some of its versions stay for points only. */
  held: boolean;
  /** The newest base version at or before the horizon has been visited. */
  based: boolean;
  /** It has changed after the horizon. */
  changed: boolean;
  /** Where an image may replace its chain: at the horizon, or before a delta run that spans the horizon. */
  imageAt: Lsn;
  /** Deltas up to there that stay. */
  deltas: number;
  /** The rows that stay are more than one image. */
  hasRecords: boolean;
  /**
   * For a page that does not exist: its newest version at or before the horizon, which hides the older ones
   * and is removed last.
   */
  last: Buffer | null;
}

abstract class VersionSweep extends KeySweep {
  private page: PageInSweep | null = null;

  override get position(): Buffer {
    return this.page?.name ?? this.next;
  }

  /** Returns the page as of the horizon; or the key to continue at, if its whole fork was removed at once. */
  protected abstract pageAt(key: Buffer): PageAtHorizon | { readonly next: Buffer };
  protected abstract keyOf(name: Buffer): { key: VersionedKey; target: PageKey | null };
  /** Whether the newest version of a page that does not exist hides the parent's page. */
  protected abstract get hidesMore(): boolean;

  protected override visit(key: Buffer): Buffer | null {
    const { horizon } = this.pass;
    const nameLength = key.length - VERSION_SUFFIX;
    if (this.page?.name.compare(key, 0, nameLength) !== 0) {
      this.finish();
      const at = this.pageAt(key);
      if ('next' in at) return at.next;
      this.begin();
      const name = key.subarray(0, nameLength);
      const needs = new PointNeeds(at.points);
      this.page = {
        ...at,
        name,
        needs,
        held: false,
        based: false,
        changed: false,
        imageAt: horizon,
        deltas: 0,
        hasRecords: false,
        last: null,
      };
    }
    const page = this.page!;
    const version = versionLsn(key);
    if (version > horizon) {
      page.changed = page.hasRecords = true;
      return this.passNewer(key, nameLength);
    }
    const point = page.needs.of(key);
    if (page.isDropped) {
      if (point === null) this.remove(key);
    } else if (page.oldest === NEWEST && page.last === null) {
      page.last = key;
      if (point !== null) this.holdPage(page, point);
    } else if (page.based || version < page.oldest) {
      if (point === null) this.remove(key);
      else this.holdPage(page, point);
    } else if (versionKind(key) < FIRST_DELTA_KIND) {
      page.based = true;
      page.hasRecords ||= versionKind(key) === Kind.init;
    } else {
      this.stays(page, key);
    }
    return null;
  }

  /**
   * Counts a row of deltas at or before the horizon whose chain has no base version yet; a delta run may
   * extend beyond the horizon.
   */
  private stays(page: PageInSweep, key: Buffer): void {
    const run = versionKind(key) === Kind.run ? this.pass.parts.db.get(key) : null;
    page.hasRecords = true;
    if (run === null) page.deltas++;
    else if (runEnd(key, run) > this.pass.horizon) page.imageAt = (versionLsn(key) - 1) as Lsn;
    else page.deltas += runLength(key, run);
  }

  private holdPage(page: PageInSweep, point: Lsn): void {
    page.held = true;
    this.hold(point, page.name);
  }

  protected override finish(): void {
    const { page } = this;
    this.page = null;
    if (page?.last && !page.held && !this.hidesMore) this.remove(page.last);
    if (page?.visible) this.shorten(page);
  }

  /** Gives the page an image if its chain needs one. */
  protected shorten(page: PageInSweep): void {
    if (isLong(page)) this.replaceChainByImage(page);
  }

  /** Replaces the page's chain up to `imageAt` by an image. Returns null if that cannot be built. */
  protected replaceChainByImage(page: PageInSweep): NewImage | null {
    const { parts, batch, counters } = this.pass;
    const { key, target } = this.keyOf(page.name);
    this.images++;
    let image: Buffer;
    let version: Lsn;
    try {
      // Bypasses the cache, because readers are unlikely to want cold pages.
      const built = parts.uncached.build(key, target, page.imageAt, page.oldest);
      image = encodeImage(built.page);
      version = built.version;
    } catch (err) {
      // The page's group may have been dropped, and even filled again, since the sweep reached the page. A page that
      // is still in a base backup is listed again when it arrives.
      if (!isDbError(err) || !NO_FAILURES.has(err.code)) counters.failures++;
      return null;
    }
    batch.put(key.set(version, Kind.coalesced), image);
    const written = { version, bytes: key.bytes.length + image.length };
    const needs = new PointNeeds(page.points);
    needs.of(key.bytes);
    counters.imagesWritten++;
    const end = Buffer.from(key.endOf(OLDEST));
    for (let behind = keyAfter(key.set(version, Kind.coalesced)); ;) {
      const chain = parts.db.keys(behind, end, CHAIN_MAX);
      for (const old of chain) {
        const point = needs.of(old);
        if (point === null) this.remove(old);
        else this.holdPage(page, point);
      }
      if (chain.length < CHAIN_MAX) return written;
      behind = keyAfter(chain.at(-1)!);
      // The image must be written before the rest of the chain is removed.
      batch.write(false);
      if (page.points.length > 0) continue;
      parts.db.deleteRange(behind, end);
      return written;
    }
  }
}

function isLong({ deltas, changed }: PageInSweep): boolean {
  return deltas >= (changed ? LONG_CHAIN_DELTAS : COLD_PAGE_DELTAS);
}

/** A row that has replaced a chain. */
interface NewImage {
  readonly version: Lsn;
  readonly bytes: number;
}

/** The newest chain of a page. */
interface MeasuredChain {
  readonly bytes: number;
  /** Those that an image could replace now. */
  readonly oldBytes: number;
  /** The LSN of its last change. */
  readonly newest: Lsn;
}

/** The fork whose pages are being visited. */
interface ForkInSweep {
  readonly name: Buffer;
  /** As of the horizon; null when it does not exist. */
  readonly version: ForkVersion | null;
  /** The points at which it exists. */
  readonly points: readonly { readonly at: Lsn; readonly version: ForkVersion }[];
  readonly isDropped: boolean;
  /** It has not been dropped since the horizon. */
  readonly lasts: boolean;
}

export class PageSweep extends VersionSweep {
  private fork: ForkInSweep | null = null;
  /** The pages of this step that are to be visited again, by the LSN of their row in the change list. */
  private readonly again = new Map<number, ChangeList>();

  /**
   * Also keeps the invariant of chain-sizes.ts. A page that is still changing is visited again when the horizon has
   * reached its last change, so its size costs it about one image in each history window.
   */
  protected override shorten(page: PageInSweep): void {
    if (!page.hasRecords) return;
    const { key, target } = this.keyOf(page.name);
    const { sizes } = this.pass.parts.forks.current(target, target.fork);
    if (!isLong(page) && sizes.fits(target.blkno)) return;
    let chain = isLong(page) ? null : this.measure(key, page, null);
    if (chain === null || chain.oldBytes > CHAIN_BYTES_MAX) {
      const image = this.replaceChainByImage(page);
      if (image === null) return sizes.forget(target.blkno);
      chain = this.measure(key, page, image);
    }
    if (sizes.set(target.blkno, chain.bytes)) this.listAgain(page.name, target.blkno, chain.newest);
  }

  /** Reads the rows again, because ingest may have added some since the sweep reached the page. */
  private measure(key: VersionedKey, page: PageInSweep, image: NewImage | null): MeasuredChain {
    const oldest = image ? ((image.version + 1) as Lsn) : page.oldest;
    const reader = this.pass.parts.uncached.chainReader(Buffer.from(key.endOf(oldest)), 1);
    const rows = reader.take(key, NEWEST, oldest);
    const isBased = rows.length > 0 && versionKind(rows.at(-2)!) < FIRST_DELTA_KIND;
    let bytes = isBased ? 0 : (image?.bytes ?? MISSING_BASE_BYTES);
    let oldBytes = bytes;
    for (let i = 0; i < rows.length; i += 2) {
      const rowBytes = rows[i]!.length + rows[i + 1]!.length;
      bytes += rowBytes;
      if (versionLsn(rows[i]!) <= page.imageAt) oldBytes += rowBytes;
    }
    return { bytes, oldBytes, newest: rows.length > 0 ? newestInRow(rows[0]!, rows[1]!, NEWEST) : oldest };
  }

  private listAgain(name: Buffer, blkno: number, newest: Lsn): void {
    // The row must lie after the horizon. Records end at even LSNs, so it is mostly not the long row of a batch.
    const at = Math.max(newest - 1, this.pass.horizon + 1);
    const changes = this.again.get(at) ?? new ChangeList(AGAIN_BYTES);
    changes.pages(name, REL_PREFIX, blkno, blkno);
    this.again.set(at, changes);
  }

  protected override write(): void {
    for (const [at, changes] of this.again) changes.append(this.pass.parts.db, this.pass.batch, at);
    this.again.clear();
    super.write();
  }

  protected override pageAt(key: Buffer): PageAtHorizon | { readonly next: Buffer } {
    if (this.fork?.name.compare(key, 0, REL_PREFIX) !== 0) {
      const name = key.subarray(0, REL_PREFIX);
      const dropped = droppedFor(this.pass, name);
      if (dropped?.point === null) {
        removeAtOnce(this.pass, name);
        return { next: prefixEnd(name) };
      }
      if (dropped) this.hold(dropped.point, name);
      const existing = (at: Lsn): ForkVersion | null => {
        const row = rowAt(this.pass, name, at);
        return row?.version.exists ? row.version : null;
      };
      const points = pointsOf(this.pass, name).flatMap((at) => {
        const version = existing(at);
        return version ? [{ at, version }] : [];
      });
      const version = existing(this.pass.horizon);
      const lasts = existing(NEWEST)?.since === version?.since;
      this.fork = { name, version, points, isDropped: dropped !== null, lasts };
    }
    const { version, points: all, isDropped, lasts } = this.fork!;
    const blkno = key.readUInt32BE(REL_PREFIX);
    const points = all.map((point) => ({ at: point.at, oldest: oldestVisible(point.version, blkno) }));
    if (!version) return { oldest: NEWEST, visible: false, points, isDropped };
    const visible =
      lasts &&
      blkno < version.nblocks &&
      this.pass.parts.holdings.holds(relOf(key).relNumber, key[17]!, blkno);
    return { oldest: oldestVisible(version, blkno), visible, points };
  }

  /** A recreated fork already hides its earlier pages. */
  protected override get hidesMore(): boolean {
    return false;
  }

  protected override keyOf(name: Buffer): { key: VersionedKey; target: PageKey } {
    const target = { ...relOf(name), fork: name[17]!, blkno: name.readUInt32BE(REL_PREFIX) };
    return { key: new PageVersionKey().setPage(target, target.fork, target.blkno), target };
  }
}

/**
 * For a fork that was dropped by the horizon and never came back, returns a point at which it exists (`point`
 * null: there is none). Returns null if the fork exists, or has no row.
 */
function droppedFor(pass: Pass, name: Buffer): { readonly point: Lsn | null } | null {
  const newest = rowAt(pass, name, NEWEST);
  if (!newest || newest.version.exists || newest.changedAt > pass.horizon) return null;
  return { point: pointsOf(pass, name).find((at) => rowAt(pass, name, at)?.version.exists) ?? null };
}

/** Removes all pages whose keys begin with `name`. */
function removeAtOnce(pass: Pass, name: Buffer): void {
  const keys = pass.parts.db.keys(name, prefixEnd(name), FEW_VERSIONS);
  if (keys.length < FEW_VERSIONS) for (const key of keys) pass.batch.delete(key);
  else pass.parts.db.deleteRange(name, prefixEnd(name));
  pass.counters.forksRemoved++;
}

/** Removes the pages of the fork with this key, if it was dropped for good and there are any. */
export function removePagesOf(pass: Pass, forkKey: Buffer): void {
  const name = Buffer.from(forkKey.subarray(0, REL_PREFIX));
  name[0] = KeySpace.page;
  if (pass.parts.db.keys(name, prefixEnd(name), 1).length > 0 && droppedFor(pass, name)?.point === null)
    removeAtOnce(pass, name);
}

function rowAt(pass: Pass, name: Buffer, at: Lsn): { version: ForkVersion; changedAt: Lsn } | null {
  return pass.parts.forks.rowAt(relOf(name), name[17]!, at);
}

/** Reads the relation from the key of a page or a fork. */
export function relOf(name: Buffer): { spcOid: number; dbOid: number; relNumber: number } {
  return {
    spcOid: name.readUInt32BE(5),
    dbOid: name.readUInt32BE(9),
    relNumber: name.readUInt32BE(13),
  };
}

export class SlruSweep extends VersionSweep {
  private readonly existing = new Map<number, readonly PageRange[]>();
  /**
   * Where the page does not exist a version marks that, and hides the versions that stay for older points.
   */
  private readonly points = this.pass.points.map((at) => ({ at, oldest: OLDEST }));

  protected override pageAt(key: Buffer): PageAtHorizon {
    const slru = key[5]!;
    const pageno = key.readUInt32BE(6);
    const { points } = this;
    let pages = this.existing.get(slru);
    if (!pages) {
      pages = this.pass.parts.facts.slruPages(slruNames[slru]!, this.pass.horizon);
      this.existing.set(slru, pages);
    }
    if (rangesHave(pages, pageno)) return { oldest: OLDEST, visible: true, points };
    // The page must start as zeros if it comes back, and no other row in the store will record that.
    this.pass.parts.cache.delete(key.toString('latin1', 0, key.length - VERSION_SUFFIX));
    return { oldest: NEWEST, visible: false, points };
  }

  /** A page that comes back must begin with zeros, not with the parent's content. */
  protected override get hidesMore(): boolean {
    return this.pass.parts.origin.from !== null;
  }

  protected override keyOf(name: Buffer): { key: VersionedKey; target: null } {
    const key = new SlruVersionKey().setPage(slruNames[name[5]!]!, name.readUInt32BE(6));
    return { key, target: null };
  }
}
