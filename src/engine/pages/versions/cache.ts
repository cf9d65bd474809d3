/**
 * An LRU cache of rebuilt pages. It has at most one entry per page: the newest state that was asked for.
 *
 * An entry says: the page is `page` at every LSN from `version` (its newest version, 0 if it has none) to
 * `known` (up to where a read has found no newer one). Ingest does not touch the cache: versions that come
 * later lie beyond `known`, and a read at a later LSN looks for versions after `version` only, applies them
 * and updates the entry.
 */
import type { Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';

export interface CachedPage {
  page: Buffer;
  version: Lsn;
  known: Lsn;
  /**
   * Versions after `version` are in rows at or after this LSN: in the middle of a delta run, its first one.
   */
  resume: Lsn;
}

export class PageCache {
  /** Counts repaired pages: pages that other stores built from them may be wrong. */
  repairs = 0;
  /** The buffer of an evicted page, for reuse: allocating one costs more than building the page. */
  private spare: Buffer | null = null;
  private readonly entries = new Map<string, CachedPage>();

  constructor(private readonly maxPages: number) {}

  /** Returns a zeroed buffer for a new page. It may be a buffer that an earlier read returned. */
  blank(): Buffer {
    const { spare } = this;
    this.spare = null;
    return spare?.fill(0) ?? Buffer.alloc(BLCKSZ);
  }

  /** Takes a buffer for reuse. It stays valid until the next blank(). */
  giveBack(page: Buffer): void {
    this.spare = page;
  }

  get(name: string): CachedPage | undefined {
    const entry = this.entries.get(name);
    if (!entry) return undefined;
    // A Map keeps insertion order: the first key is the one not used for longest.
    this.entries.delete(name);
    this.entries.set(name, entry);
    return entry;
  }

  /** Whether a read as of `at` can begin with a cached page. */
  has(name: string, at: Lsn): boolean {
    return (this.entries.get(name)?.version ?? Infinity) <= at;
  }

  set(name: string, entry: CachedPage): void {
    if (this.maxPages === 0) {
      this.giveBack(entry.page);
      return;
    }
    this.entries.delete(name);
    this.entries.set(name, entry);
    if (this.entries.size <= this.maxPages) return;
    const [oldest, { page }] = this.entries.entries().next().value!;
    this.entries.delete(oldest);
    this.giveBack(page);
  }

  delete(name: string): void {
    this.entries.delete(name);
  }

  /** Drops a page that was repaired. */
  dropRepaired(name: string): void {
    this.delete(name);
    this.repairs++;
  }

  clear(): void {
    this.entries.clear();
  }
}
