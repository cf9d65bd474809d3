/**
 * Builds a page from its versions: finds the newest base version at or before an LSN, and applies the later
 * versions in order. A cached page saves the work up to its version. Where a store shares pages (origin.ts),
 * the parent's page takes the place of a missing base version, and in a deferred copy of a database its source's does
 * (copied-pages.ts). README.md in the parent directory has an
 * example.
 *
 * Every page that leaves a store is built here. So this is where a page that the store does not hold is refused
 * (rows/holdings.ts), or has not fetched yet (rows/unfetched.ts), which would otherwise look as if it had never been written.
 */
import { lsn, type Lsn } from '../../lsn.js';
import type { RedoContext } from '../../redo/types.js';
import type { PageCache } from './cache.js';
import { ChainReader, endsInBase } from './chain-reader.js';
import type { CopiedPages, SourcePage } from './copied-pages.js';
import { versionsInRow, type BuiltPage, type BulkRead, type Origin, type PageSource } from './origin.js';
import { RowReplay } from './row-replay.js';
import { RowMemory } from '../rocksdb/row-memory.js';
import { goneError } from '../rows/header.js';
import type { Holdings } from '../rows/holdings.js';
import {
  KeySpace,
  Kind,
  OLDEST,
  PageVersionKey,
  REL_PREFIX,
  versionKind,
  versionLsn,
  versionPageno,
  type VersionedKey,
} from '../rows/keys.js';
import type { Rocks, Rows } from '../rows/rocks.js';
import type { Unfetched } from '../rows/unfetched.js';
import { newestInRow, runEnd, ZERO_PAGE } from '../rows/values.js';
import type { Counters, PageKey, VersionInfo } from '../types.js';

const NO_VERSION = 0 as Lsn;
const NEVER_WRITTEN: BuiltPage = { page: ZERO_PAGE, version: NO_VERSION, deltas: 0 };

/** What a builder must know about pages that have no base version in the store. */
interface Elsewhere {
  readonly origin: Origin;
  readonly holdings: Holdings;
  readonly unfetched: Unfetched;
  readonly copied: CopiedPages;
}

export class PageBuilder implements PageSource {
  /**
   * The source for stores that share these pages. Their own holdings vouch for what they read, which may be older
   * than the history of a group here.
   */
  readonly forChildren: PageSource = {
    build: (key, target, at, oldest, bulk = null) => this.assemble(key, target, at, oldest, bulk),
    newestVersion: (key, at, oldest) => this.findNewest(key, at, oldest),
    versions: (key, at, oldest) => this.listVersions(key, at, oldest),
    chainReader: (end, pages) => this.chainReader(end, pages),
  };
  /** The value of Origin.repairs when the cache was last cleared. */
  private repairs = 0;
  private readonly origin: Origin;
  private readonly holdings: Holdings;
  private readonly unfetched: Unfetched;
  private readonly replay: RowReplay;
  private readonly rowMemory = new RowMemory();
  private deeper: PageBuilder | null = null;

  constructor(
    private readonly db: Rocks,
    private readonly cache: PageCache,
    private readonly redo: RedoContext,
    private readonly counters: Counters,
    private readonly elsewhere: Elsewhere,
    /** Which of the parent's builders to read shared pages with. */
    private readonly kind: 'builder' | 'uncached',
  ) {
    this.origin = elsewhere.origin;
    this.holdings = elsewhere.holdings;
    this.unfetched = elsewhere.unfetched;
    this.replay = new RowReplay(redo, counters);
  }

  /**
   * The page that `key` names, as of `at`; versions before `oldest` do not count. `target` is the relation
   * page, null for an SLRU page. `lastChange`: the page is known to have no later version, so a cached one needs no
   * search for any. Throws REDO_*, WAL_* or PAGE_* on damage, PAGE_PARENT_GONE,
   * PAGE_NOT_HERE, PAGE_NOT_FETCHED, and PAGE_GONE_BY_GC for an LSN before the page's group was copied.
   */
  build(
    key: VersionedKey,
    target: PageKey | null,
    at: Lsn,
    oldest: Lsn,
    bulk: BulkRead | null = null,
    lastChange = at,
  ): BuiltPage {
    this.assertHeld(key, at);
    return this.assemble(key, target, at, oldest, bulk, lastChange);
  }

  /**
   * LSN of the page's newest version from `oldest` to `at`; 0 if there is none. `ahead`: the reader of a run of pages.
   * Throws like build().
   */
  newestVersion(key: VersionedKey, at: Lsn, oldest: Lsn, ahead: ChainReader | null = null): Lsn {
    this.assertHeld(key, at);
    return this.findNewest(key, at, oldest, ahead);
  }

  /** Lists the versions that build() uses, newest first. Throws like build(). */
  versions(key: VersionedKey, at: Lsn, oldest: Lsn): VersionInfo[] {
    this.assertHeld(key, at);
    return this.listVersions(key, at, oldest);
  }

  /** Like newestVersion() for a page without versions in this store, held or not. Throws PAGE_PARENT_GONE. */
  inheritedVersion(key: VersionedKey, oldest: Lsn): Lsn {
    const inheritance = this.origin.inherits(oldest) ? this.origin.inheritance(this.kind, key, oldest) : null;
    const inherited =
      inheritance === null
        ? NO_VERSION
        : inheritance.source.newestVersion(key, inheritance.at, inheritance.oldest);
    return inheritance === null || inherited > inheritance.upTo ? NO_VERSION : inherited;
  }

  chainReader(end: Buffer, pages: number): ChainReader {
    return new ChainReader(this.db, this.rowMemory, end, pages);
  }

  private assertHeld({ bytes }: VersionedKey, at: Lsn): void {
    if (this.holdings.striping === null || bytes[0] !== KeySpace.page) return;
    const blkno = bytes.readUInt32BE(REL_PREFIX);
    const since = this.holdings.heldSince(bytes.readUInt32BE(13), bytes[REL_PREFIX - 1]!, blkno, 1);
    if (at < since) throw goneError(`block ${blkno}`, at, since);
  }

  private assemble(
    key: VersionedKey,
    target: PageKey | null,
    at: Lsn,
    oldest: Lsn,
    bulk: BulkRead | null,
    lastChange = at,
  ): BuiltPage {
    if (this.origin.repairs !== this.repairs) {
      this.cache.clear();
      this.repairs = this.origin.repairs;
    }
    const name = key.name();
    const cached = this.cache.get(name);
    const usable = cached !== undefined && cached.version <= at && cached.version >= oldest ? cached : null;
    if (usable && Math.min(at, lastChange) <= usable.known) {
      this.counters.pageCacheHits++;
      return { page: usable.page, version: usable.version, deltas: -1 };
    }
    const since = usable ? usable.resume : oldest;
    const rows = bulk?.rows ? bulk.rows.take(key, at, since) : this.chain(key, at, since);
    let newest = rows.length === 0 ? NO_VERSION : newestInRow(rows[0]!, rows[1]!, at);
    if (usable && newest <= usable.version) {
      usable.known = at;
      this.counters.pageCacheHits++;
      return { page: usable.page, version: usable.version, deltas: -1 };
    }
    const onBase = endsInBase(rows);
    if (!onBase && !usable) this.unfetched.assertUnwritten(key, oldest);
    const source = onBase || usable ? null : this.elsewhere.copied.sourceOf(key, oldest, at);
    const isInherited = !onBase && !usable && (source !== null || this.origin.inherits(oldest));
    if (rows.length === 0 && !isInherited) return NEVER_WRITTEN;
    let page: Buffer;
    let after = NO_VERSION;
    let deltas = onBase && versionKind(rows[rows.length - 2]!) !== Kind.init ? -1 : 0;
    if (usable && !onBase) {
      // Its buffer is reused. A failing delta would leave it half changed, so remove it from the cache first.
      this.cache.delete(name);
      page = usable.page;
      after = usable.version;
    } else {
      page = bulk ? bulk.page.fill(0) : this.cache.blank();
    }
    if (isInherited) {
      const ahead = bulk?.rows ?? null;
      const inherited = source
        ? this.copied(source, page, ahead)
        : this.inherited(key, target, oldest, page, ahead);
      if (rows.length === 0) {
        if (inherited.version === NO_VERSION) return NEVER_WRITTEN;
        newest = inherited.version;
        deltas = inherited.deltas;
      }
    }
    for (let i = rows.length - 2; i >= 0; i -= 2)
      deltas += this.replay.apply(page, rows[i]!, rows[i + 1]!, after, at, target);
    // Point-in-time reads and bulk reads must not evict the pages that current readers use.
    if (page === bulk?.page) return { page, version: newest, deltas };
    if (!cached || cached.version <= newest)
      this.cache.set(name, { page, version: newest, known: at, resume: resumeAfter(rows, newest) });
    else this.cache.giveBack(page);
    return { page, version: newest, deltas };
  }

  private findNewest(key: VersionedKey, at: Lsn, oldest: Lsn, ahead: ChainReader | null = null): Lsn {
    const end = ahead ? ahead.end : Buffer.from(key.endOf(oldest));
    const [row, value] = ahead ? ahead.take(key, at, oldest) : this.db.range(key.newest(at), end, 1);
    if (row && value) return newestInRow(row, value, at);
    this.unfetched.assertUnwritten(key, oldest);
    return this.copiedVersion(key, oldest, at) || this.inheritedVersion(key, oldest);
  }

  private listVersions(key: VersionedKey, at: Lsn, oldest: Lsn): VersionInfo[] {
    const rows = this.chain(key, at, oldest);
    if (!endsInBase(rows)) this.unfetched.assertUnwritten(key, oldest);
    const chain: VersionInfo[] = [];
    for (let i = 0; i < rows.length; i += 2) chain.push(...versionsInRow(rows[i]!, rows[i + 1]!, at));
    const copiedAt = endsInBase(rows) ? NO_VERSION : this.copiedVersion(key, oldest, at);
    if (copiedAt !== NO_VERSION) return [...chain, { lsn: copiedAt, kind: 'image', bytes: 0 }];
    const isInherited = !endsInBase(rows) && this.origin.inherits(oldest);
    const inheritance = isInherited ? this.origin.inheritance(this.kind, key, oldest) : null;
    if (inheritance === null) return chain;
    const inherited = inheritance.source.versions(key, inheritance.at, inheritance.oldest);
    return inherited.length > 0 && inherited[0]!.lsn > inheritance.upTo ? chain : [...chain, ...inherited];
  }

  /** The builder for the sources of copies. It has its own memory for rows, because those of the copy's page are in use. */
  private get sources(): PageBuilder {
    const { db, cache, redo, counters, elsewhere, kind } = this;
    return (this.deeper ??= new PageBuilder(db, cache, redo, counters, elsewhere, kind));
  }

  /** The LSN of the page's image that a deferred copy stands for; 0 if there is none. */
  private copiedVersion(key: VersionedKey, oldest: Lsn, at: Lsn): Lsn {
    const source = this.elsewhere.copied.sourceOf(key, oldest, at);
    const isWritten = source && this.sources.findNewest(source.key, source.copy.from, source.oldest) > 0;
    return isWritten ? source.copy.at : NO_VERSION;
  }

  /** Writes the page of a deferred copy's source over `page`, which is zeros. */
  private copied(
    { copy, key, target, oldest }: SourcePage,
    page: Buffer,
    ahead: ChainReader | null,
  ): BuiltPage {
    const { sources } = this;
    if (ahead && !ahead.parent) {
      const last = new PageVersionKey().setPage(target, target.fork, versionPageno(ahead.end));
      ahead.parent = sources.chainReader(last.endOf(OLDEST), ahead.pages);
    }
    const built = sources.assemble(key, target, copy.from, oldest, { rows: ahead && ahead.parent, page });
    if (built.page !== page) built.page.copy(page);
    return built.version === NO_VERSION ? NEVER_WRITTEN : { page, version: copy.at, deltas: 0 };
  }

  /**
   * Writes the parent's page over `page`, which is zeros. Bypasses the parent's cache, which is for the
   * parent's own readers.
   */
  private inherited(
    key: VersionedKey,
    target: PageKey | null,
    oldest: Lsn,
    page: Buffer,
    ahead: ChainReader | null,
  ): BuiltPage {
    const inheritance = this.origin.inheritance(this.kind, key, oldest);
    if (inheritance === null) return NEVER_WRITTEN;
    const { source, at, upTo } = inheritance;
    const rows = ahead && (ahead.parent ??= source.chainReader(ahead.end, ahead.pages));
    const built = source.build(key, target, at, inheritance.oldest, { rows, page });
    if (built.version > upTo) {
      page.fill(0);
      return NEVER_WRITTEN;
    }
    if (built.page !== page) built.page.copy(page);
    return built;
  }

  /** See ChainReader.take(). */
  private chain(key: VersionedKey, at: Lsn, oldest: Lsn): Rows {
    return this.chainReader(Buffer.from(key.endOf(oldest)), 1).take(key, at, oldest);
  }
}

/**
 * The LSN at which a later read looks for versions after `newest`: the newest row may be a delta run that
 * extends further.
 */
function resumeAfter(rows: Rows, newest: Lsn): Lsn {
  const key = rows[0];
  const value = rows[1];
  const goesOn = key && value && versionKind(key) === Kind.run && runEnd(key, value) > newest;
  return goesOn ? versionLsn(key) : lsn(newest + 1);
}
