/**
 * The source of the pages that a store does not hold itself: another store, its parent, as of one LSN that
 * has a point there (points.ts). Deltas written here apply on top of the parent's page; a base version here
 * hides it.
 *
 * The two have their history in common up to one LSN. That is where the point is, unless the store was
 * rebuilt after the parent had moved on (upkeep/share.ts): then a page that the parent has changed since is
 * not shared.
 *
 *   origin    0a zero:4       the point's LSN u64, the last common LSN u64, and the name of the point
 *   origin    0a zero:4 01    empty: forks are read from the parent too (fork-rows.ts)
 */
import { DbError } from '../../../base/errors.js';
import { formatLsn, lsn, readLsn, writeLsn, type Lsn } from '../../lsn.js';
import { recordTypeName } from '../../redo/index.js';
import { decodeRecord } from '../../wal/decode.js';
import type { RelFileLocator } from '../../wal/types.js';
import type { NameSource } from '../pool/names.js';
import type { SharedStore } from '../rocksdb/gate.js';
import type { Facts } from '../rows/facts.js';
import type { Holdings } from '../rows/holdings.js';
import {
  spaceKey,
  KeySpace,
  Kind,
  kindNames,
  LSN_BYTES,
  OLDEST,
  REL_PREFIX,
  versionKind,
  versionLsn,
  type VersionedKey,
} from '../rows/keys.js';
import type { Point, Points } from '../rows/points.js';
import type { Rocks, RocksBatch } from '../rows/rocks.js';
import type { Unfetched } from '../rows/unfetched.js';
import { eachInRun } from '../rows/values.js';
import type { PageKey, VersionInfo } from '../types.js';
import type { PageCache } from './cache.js';
import type { ChainReader } from './chain-reader.js';
import type { InheritedForks } from './fork-rows.js';
import { oldestVisible, type ForkTable, type ForkVersion } from './forks.js';

/** A page in the builder's own buffer. Read or copy it before the next call, and never change it. */
export interface BuiltPage {
  readonly page: Readonly<Buffer>;
  /** LSN of the newest version in it, 0 if it has none. */
  readonly version: Lsn;
  /**
   * Deltas between that and the base in the store; 0 = the newest version is a base (or there is none).
   * Unknown (-1) on a cache hit.
   */
  readonly deltas: number;
}

/** Options for building a page into the caller's buffer. */
export interface BulkRead {
  /** The source of its rows, when several pages are read in order. */
  readonly rows: ChainReader | null;
  /** The buffer for the page, if it has to be built; it then does not go into the cache. */
  readonly page: Buffer;
}

/** A source of pages as of an LSN; see PageBuilder. */
export interface PageSource {
  build(key: VersionedKey, target: PageKey | null, at: Lsn, oldest: Lsn, bulk?: BulkRead | null): BuiltPage;
  newestVersion(key: VersionedKey, at: Lsn, oldest: Lsn): Lsn;
  versions(key: VersionedKey, at: Lsn, oldest: Lsn): VersionInfo[];
  chainReader(end: Buffer, pages: number): ChainReader;
}

/** The parent's point that a store shares pages from. */
export interface SharedPoint extends Point {
  /** The last LSN at which both had the same history; at or before the point. */
  readonly upTo: Lsn;
}

/** The parent's part of a page: its newest version from `oldest` to `at`, unless that is after `upTo`. */
interface Inheritance {
  readonly source: PageSource;
  readonly at: Lsn;
  readonly oldest: Lsn;
  readonly upTo: Lsn;
}

/** The parts of a parent that its children read from. */
interface Ancestor {
  readonly points: Pick<Points, 'find'>;
  readonly forks: Pick<ForkTable, 'rowAt' | 'rows'>;
  readonly relations: InheritedForks['relations'];
  readonly facts: Pick<Facts, 'allSlruPages'>;
  readonly builder: { readonly forChildren: PageSource };
  readonly uncached: { readonly forChildren: PageSource };
  readonly holdings: Holdings;
  readonly cache: Pick<PageCache, 'repairs'>;
  readonly db: Pick<Rocks, 'openings' | 'isWritable' | 'shared'>;
  readonly names: NameSource | null;
  readonly origin: Pick<Origin, 'repairs' | 'openings' | 'blocksInherited' | 'sharedStores' | 'needsBackups'>;
  readonly unfetched: Pick<Unfetched, 'lsn'>;
}

const NEVER = Number.MAX_SAFE_INTEGER as Lsn;
const KEY = spaceKey(KeySpace.origin);
const FORKS_KEY = Buffer.concat([KEY, Buffer.from([1])]);

export class Origin {
  private point: SharedPoint | null = null;
  private hasForks = false;
  /** The fork that was last looked up, as the parent has it at the point. That state never changes. */
  private fork: { readonly name: Buffer; readonly version: ForkVersion | null } | null = null;

  constructor(
    private readonly db: Rocks,
    private ancestor: Ancestor | null,
  ) {
    this.load();
  }

  /** Reloads the origin from the store. */
  load(): void {
    const value = this.db.get(KEY);
    this.fork = null;
    this.point = value && {
      lsn: readLsn(value, 0),
      upTo: readLsn(value, LSN_BYTES),
      name: value.toString('utf8', 2 * LSN_BYTES),
    };
    this.hasForks = this.db.get(FORKS_KEY) !== null;
  }

  /** The parent's point; null in a store that holds all of its pages. */
  get from(): SharedPoint | null {
    return this.point;
  }

  /** Sets the parent whose pages the store is about to share. */
  inheritFrom(ancestor: Ancestor): void {
    this.ancestor = ancestor;
    this.fork = null;
  }

  /** Grows when a page is repaired in any ancestor. */
  get repairs(): number {
    return this.ancestor === null ? 0 : this.ancestor.cache.repairs + this.ancestor.origin.repairs;
  }

  /** Grows when any ancestor's store is reopened. */
  get openings(): number {
    return this.ancestor === null ? 0 : this.ancestor.db.openings + this.ancestor.origin.openings;
  }

  /** Whether any ancestor has pages that are still in a base backup. */
  get needsBackups(): boolean {
    const { ancestor } = this;
    return ancestor !== null && (ancestor.unfetched.lsn !== null || ancestor.origin.needsBackups);
  }

  put(batch: RocksBatch, point: SharedPoint): void {
    const lsns = Buffer.alloc(2 * LSN_BYTES);
    writeLsn(lsns, point.lsn, 0);
    writeLsn(lsns, point.upTo, LSN_BYTES);
    batch.put(KEY, Buffer.concat([lsns, Buffer.from(point.name)]));
  }

  /** Marks, in the batch with the point, that unchanged forks are read from the parent, too. */
  putForks(batch: RocksBatch): void {
    batch.put(FORKS_KEY, Buffer.alloc(0));
  }

  /** Whether forks without a row here may have one in the parent. */
  get inheritsForks(): boolean {
    return this.hasForks;
  }

  /**
   * The rows of the parent's forks, which count as of `at`; null: all rows are here. Throws PAGE_PARENT_GONE.
   */
  forks(): InheritedForks | null {
    if (!this.hasForks) return null;
    const { ancestor, point } = this.kept();
    return { rows: ancestor.forks.rows, relations: ancestor.relations, at: point.lsn };
  }

  /**
   * Whether a page without a base version here may continue in the parent, if versions at or after `oldest`
   * count; if not, it was never written before.
   */
  inherits(oldest: Lsn): boolean {
    return this.point !== null && oldest <= this.point.upTo;
  }

  /**
   * The ancestors' stores in which such a page may continue, the parent's first, each with the LSN to read it at. Throws
   * PAGE_PARENT_GONE, NODE_STORE_BUSY.
   */
  sharedStores(oldest: Lsn): (SharedStore & { readonly at: Lsn })[] {
    if (!this.inherits(oldest)) return [];
    const { ancestor, point } = this.kept();
    return [{ ...ancestor.db.shared, at: point.lsn }, ...ancestor.origin.sharedStores(oldest)];
  }

  /** Whether the parent keeps its pages as of the point. */
  get isRetainedByParent(): boolean {
    const { ancestor, point } = this;
    return ancestor !== null && point !== null && ancestor.points.find(point.name) === point.lsn;
  }

  /** The parent's holdings; null unless it keeps pages for this store. */
  get holdings(): Holdings | null {
    return this.isRetainedByParent ? this.ancestor!.holdings : null;
  }

  /** The number of a fork's blocks for which any ancestor may have a page. Throws PAGE_PARENT_GONE. */
  blocksInherited(rel: RelFileLocator, fork: number): number {
    if (this.point === null) return 0;
    const { ancestor, point } = this.kept();
    const version = ancestor.forks.rowAt(rel, fork, point.lsn)?.version;
    return version?.exists ? Math.max(version.nblocks, ancestor.origin.blocksInherited(rel, fork)) : 0;
  }

  /** The parent, which keeps its pages as of the point. Throws PAGE_PARENT_GONE. */
  kept(): { readonly ancestor: Ancestor; readonly point: SharedPoint } {
    const { ancestor, point } = this;
    if (ancestor === null) throw parentGone(point, this.db.dir, 'which is not open');
    if (point === null || !this.isRetainedByParent) throw parentGone(point, this.db.dir);
    return { ancestor, point };
  }

  /**
   * The parent's part of a page for which inherits() is true; null: it was never written before. Throws
   * PAGE_PARENT_GONE.
   */
  inheritance(kind: 'builder' | 'uncached', key: VersionedKey, oldest: Lsn): Inheritance | null {
    const { ancestor, point } = this.kept();
    const { lsn: at, upTo } = point;
    const since = at === upTo ? oldest : this.visibleSince(ancestor, key.bytes, at, oldest);
    return since > upTo ? null : { source: ancestor[kind].forChildren, at, oldest: since, upTo };
  }

  /**
   * Pages that the parent has dropped or truncated since the last common LSN may still be stored there, or be
   * gone: only those that its own readers see at the point stay. An SLRU page that is gone there has a
   * version that says so.
   */
  private visibleSince(ancestor: Ancestor, key: Buffer, at: Lsn, oldest: Lsn): Lsn {
    if (key[0] !== KeySpace.page) return oldest;
    if (this.fork?.name.compare(key, 0, REL_PREFIX) !== 0) {
      const name = Buffer.from(key.subarray(0, REL_PREFIX));
      const rel = {
        spcOid: key.readUInt32BE(5),
        dbOid: key.readUInt32BE(9),
        relNumber: key.readUInt32BE(13),
      };
      const version = ancestor.forks.rowAt(rel, key[17]!, at)?.version ?? null;
      this.fork = { name, version: version?.exists ? version : null };
    }
    const { version } = this.fork!;
    const blkno = key.readUInt32BE(REL_PREFIX);
    if (version === null || blkno >= version.nblocks) return NEVER;
    return lsn(Math.max(oldest, oldestVisible(version, blkno)));
  }
}

/** The error for a read that needs pages which the parent no longer keeps. */
export function parentGone(point: Point | null, dir: string, why = 'which no longer keeps them'): DbError {
  const at = point ? ` as of ${formatLsn(point.lsn)}` : '';
  return new DbError(
    'PAGE_PARENT_GONE',
    `the page store in ${dir} shares the pages of another one${at}, ${why}`,
    {
      reaction: 'retry',
      hint: 'Ask another storage node; this one copies the pages from its peers automatically.',
      details: point ? { ...point } : {},
    },
  );
}

/** Describes the versions in a row for inspection: newest first, and not after `upTo`. */
export function versionsInRow(key: Buffer, value: Buffer, upTo: Lsn): VersionInfo[] {
  if (versionKind(key) !== Kind.run) return [versionInfo(versionLsn(key), versionKind(key), value)];
  const run: VersionInfo[] = [];
  eachInRun(key, value, OLDEST, upTo, (at, kind, begin, end) =>
    run.push(versionInfo(at, kind, value.subarray(begin, end))),
  );
  return run.reverse();
}

function versionInfo(at: Lsn, kind: number, value: Buffer): VersionInfo {
  const info = { lsn: at, kind: kindNames[kind]!, bytes: value.length };
  if (kind !== Kind.delta && kind !== Kind.init) return info;
  return { ...info, record: recordTypeName(decodeRecord(value, at, at, { crc: false })) };
}
