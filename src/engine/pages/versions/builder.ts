/**
 * Builds a page from its versions: finds the newest base version at or before an LSN, and applies the later
 * versions in order. A cached page saves the work up to its version. Where a store shares pages (origin.ts),
 * the parent's page takes the place of a missing base version. README.md in the parent directory has an
 * example.
 */
import { formatLsn, lsn, type Lsn } from '../../lsn.js';
import { applyRecord } from '../../redo/index.js';
import type { RedoContext } from '../../redo/types.js';
import { DbError } from '../../errors.js';
import { decodeRecord } from '../../wal/decode.js';
import type { PageCache } from './cache.js';
import {
  RowsAhead,
  versionsInRow,
  type BuiltPage,
  type BulkRead,
  type Origin,
  type PageSource,
} from './origin.js';
import { applySlruDelta } from '../effects/slru.js';
import { FIRST_DELTA_KIND, Kind, versionKind, versionLsn, type VersionedKey } from '../rows/keys.js';
import type { Rocks, Rows } from '../rows/rocks.js';
import {
  applyMapChange,
  decodeImage,
  eachInRun,
  eachPart,
  newestInRow,
  runEnd,
  ZERO_PAGE,
} from '../rows/values.js';
import type { Counters, PageKey, VersionInfo } from '../types.js';

const NO_VERSION = 0 as Lsn;
const NEVER_WRITTEN: BuiltPage = { page: ZERO_PAGE, version: NO_VERSION, deltas: 0 };
/** The first read of a chain stops after these bytes: enough for one image or a few dozen deltas. */
const FIRST_READ_BYTES = 6144;
const NEXT_READ_BYTES = 65536;
/** Appended to a key: the first key after it. */
const AFTER = Buffer.from([0]);

export class PageBuilder implements PageSource {
  /** The value of Origin.repairs when the cache was last cleared. */
  private repairs = 0;

  constructor(
    private readonly db: Rocks,
    private readonly cache: PageCache,
    private readonly redo: RedoContext,
    private readonly counters: Counters,
    private readonly origin: Origin,
    /** Which of the parent's builders to read shared pages with. */
    private readonly kind: 'builder' | 'uncached',
  ) {}

  /**
   * The page that `key` names, as of `at`; versions before `oldest` do not count. `target` is the relation
   * page, null for an SLRU page. Throws REDO_*, WAL_* or PAGE_* on damage, PAGE_PARENT_GONE.
   */
  build(
    key: VersionedKey,
    target: PageKey | null,
    at: Lsn,
    oldest: Lsn,
    bulk: BulkRead | null = null,
  ): BuiltPage {
    if (this.origin.repairs !== this.repairs) {
      this.cache.clear();
      this.repairs = this.origin.repairs;
    }
    const name = key.name();
    const cached = this.cache.get(name);
    const usable = cached !== undefined && cached.version <= at && cached.version >= oldest ? cached : null;
    if (usable && at <= usable.known) {
      this.counters.pageCacheHits++;
      return { page: usable.page, version: usable.version, deltas: -1 };
    }
    const since = usable ? usable.resume : oldest;
    const rows =
      bulk?.rows?.take(Buffer.from(key.newest(at)), key.endOf(since)) ?? this.versionsBack(key, at, since);
    let newest = rows.length === 0 ? NO_VERSION : newestInRow(rows[0]!, rows[1]!, at);
    if (usable && newest <= usable.version) {
      usable.known = at;
      this.counters.pageCacheHits++;
      return { page: usable.page, version: usable.version, deltas: -1 };
    }
    const onBase = endsInBase(rows);
    const isLent = !onBase && !usable && this.origin.lends(oldest);
    if (rows.length === 0 && !isLent) return NEVER_WRITTEN;
    let page: Buffer;
    let after = NO_VERSION;
    let deltas = onBase && versionKind(rows.at(-2)!) !== Kind.init ? -1 : 0;
    if (usable && !onBase) {
      // Its buffer is reused. A failing delta would leave it half changed, so remove it from the cache first.
      this.cache.delete(name);
      page = usable.page;
      after = usable.version;
    } else {
      page = bulk ? bulk.page.fill(0) : this.cache.blank();
    }
    if (isLent) {
      const lent = this.lent(key, target, oldest, page, bulk?.rows ?? null);
      if (rows.length === 0) {
        if (lent.version === NO_VERSION) return NEVER_WRITTEN;
        newest = lent.version;
        deltas = lent.deltas;
      }
    }
    for (let i = rows.length - 2; i >= 0; i -= 2)
      deltas += this.applyRow(page, rows[i]!, rows[i + 1]!, after, at, target);
    // Point-in-time reads and bulk reads must not evict the pages that current readers use.
    if (page === bulk?.page) return { page, version: newest, deltas };
    if (!cached || cached.version <= newest)
      this.cache.set(name, { page, version: newest, known: at, resume: resumeAfter(rows, newest) });
    else this.cache.giveBack(page);
    return { page, version: newest, deltas };
  }

  /** LSN of the page's newest version from `oldest` to `at`; 0 if there is none. Throws PAGE_PARENT_GONE. */
  newestVersion(key: VersionedKey, at: Lsn, oldest: Lsn): Lsn {
    const end = Buffer.from(key.endOf(oldest));
    const [row, value] = this.db.range(key.newest(at), end, 1);
    if (row && value) return newestInRow(row, value, at);
    const loan = this.origin.lends(oldest) ? this.origin.loan(this.kind, key, oldest) : null;
    const lent = loan === null ? NO_VERSION : loan.source.newestVersion(key, loan.at, loan.oldest);
    return loan === null || lent > loan.upTo ? NO_VERSION : lent;
  }

  /** Lists the versions that build() uses, newest first. Throws PAGE_PARENT_GONE. */
  versions(key: VersionedKey, at: Lsn, oldest: Lsn): VersionInfo[] {
    const rows = this.versionsBack(key, at, oldest);
    const chain: VersionInfo[] = [];
    for (let i = 0; i < rows.length; i += 2) chain.push(...versionsInRow(rows[i]!, rows[i + 1]!, at));
    const isLent = !endsInBase(rows) && this.origin.lends(oldest);
    const loan = isLent ? this.origin.loan(this.kind, key, oldest) : null;
    if (loan === null) return chain;
    const lent = loan.source.versions(key, loan.at, loan.oldest);
    return lent.length > 0 && lent[0]!.lsn > loan.upTo ? chain : [...chain, ...lent];
  }

  rowsAhead(end: Buffer): RowsAhead {
    return new RowsAhead(this.db, end);
  }

  /**
   * Writes the parent's page over `page`, which is zeros. Bypasses the parent's cache, which is for the
   * parent's own readers.
   */
  private lent(
    key: VersionedKey,
    target: PageKey | null,
    oldest: Lsn,
    page: Buffer,
    ahead: RowsAhead | null,
  ): BuiltPage {
    const loan = this.origin.loan(this.kind, key, oldest);
    if (loan === null) return NEVER_WRITTEN;
    const { source, at, upTo } = loan;
    const rows = ahead && (ahead.parent ??= source.rowsAhead(ahead.end));
    const built = source.build(key, target, at, loan.oldest, { rows, page });
    if (built.version > upTo) {
      page.fill(0);
      return NEVER_WRITTEN;
    }
    if (built.page !== page) built.page.copy(page);
    return built;
  }

  /**
   * Keys and values, newest first, from `at` back to a base version or, if there is none, to `oldest`. The
   * first may be a delta run that continues after `at`.
   */
  private versionsBack(key: VersionedKey, at: Lsn, oldest: Lsn): Rows {
    const end = Buffer.from(key.endOf(oldest));
    const first = this.db.range(key.newest(at), end, undefined, FIRST_READ_BYTES);
    let all = first;
    let base = baseIndex(first, 0);
    while (base < 0) {
      const seen = all.length;
      if (seen === 0) return all;
      const more = this.db.range(Buffer.concat([all[seen - 2]!, AFTER]), end, undefined, NEXT_READ_BYTES);
      if (more.length === 0) return all;
      all = all.concat(more);
      base = baseIndex(all, seen);
    }
    return all.length === base + 2 ? all : all.slice(0, base + 2);
  }

  /** Applies the row's versions after `after` and up to `at`; returns their number. */
  private applyRow(
    page: Buffer,
    key: Buffer,
    value: Buffer,
    after: Lsn,
    at: Lsn,
    target: PageKey | null,
  ): number {
    if (versionKind(key) !== Kind.run) {
      this.apply(page, versionLsn(key), versionKind(key), value, target);
      return 1;
    }
    return eachInRun(key, value, after, at, (deltaLsn, kind, delta) =>
      this.apply(page, deltaLsn, kind, delta, target),
    );
  }

  private apply(page: Buffer, at: Lsn, kind: number, value: Buffer, target: PageKey | null): void {
    switch (kind) {
      case Kind.coalesced:
      case Kind.image:
        decodeImage(value, page);
        return;
      case Kind.zero:
        page.fill(0);
        return;
      case Kind.init:
      case Kind.delta:
        this.applyStored(page, value, at, target!);
        return;
      case Kind.vmClear:
      case Kind.vmTruncate:
        applyMapChange(page, kind, value);
        return;
      case Kind.slruDelta:
        eachPart(value, (part) => applySlruDelta(page, part));
        return;
      default:
        throw new DbError('PAGE_BAD_VALUE', `unknown kind ${kind} of a page version at ${formatLsn(at)}`, {
          hint: 'Was this store written by a newer release?',
        });
    }
  }

  private applyStored(page: Buffer, raw: Buffer, at: Lsn, target: PageKey): void {
    const rec = decodeRecord(raw, at, at, { crc: false });
    for (const block of rec.blocks) {
      if (
        block.blkno !== target.blkno ||
        block.fork !== target.fork ||
        block.relNumber !== target.relNumber ||
        block.dbOid !== target.dbOid ||
        block.spcOid !== target.spcOid
      )
        continue;
      this.counters.deltasApplied++;
      if (applyRecord(page, rec, block, this.redo) === 'notfound') this.counters.deltasWithoutPage++;
      return;
    }
    throw new DbError('PAGE_BAD_VALUE', `a stored record at ${formatLsn(at)} does not name its page`);
  }
}

/**
 * The LSN at which a later read looks for versions after `newest`: the newest row may be a delta run that
 * extends further.
 */
function resumeAfter([key, value]: Rows, newest: Lsn): Lsn {
  const goesOn = key && value && versionKind(key) === Kind.run && runEnd(key, value) > newest;
  return goesOn ? versionLsn(key) : lsn(newest + 1);
}

/** Whether rows, newest first, lead back to a base version. */
function endsInBase(rows: Rows): boolean {
  return rows.length > 0 && versionKind(rows[rows.length - 2]!) < FIRST_DELTA_KIND;
}

/** Position of the first base's key at or after `from`, -1 if there is none. */
function baseIndex(rows: Rows, from: number): number {
  for (let i = from; i < rows.length; i += 2) if (versionKind(rows[i]!) < FIRST_DELTA_KIND) return i;
  return -1;
}
