/**
 * The space that the newest version chain of each page of a fork takes, as one byte of memory for each. It tells ingest
 * which pages to list for garbage collection, so that none keeps more than two pages' worth once its history is gone.
 *
 * Invariant: a chain fits that limit, or its page is in the change list. Ingest lists a page when its size passes the
 * limit or is unknown, as after a restart, and then not again. Garbage collection measures such a page, and gives it an
 * image or lists it again if it does not fit. So the sizes need not be stored, and may be forgotten at any time.
 */
import { BLCKSZ } from '../../page/constants.js';

const UNIT = 64;
const UNKNOWN = 0;
const LISTED = 255;
const PAGES_MIN = 64;

/** The keys and values of a chain may take this much, which is just under two pages. */
export const CHAIN_BYTES_MAX = (LISTED - 2) * UNIT;
/** Counts for a base version that the store lacks: in a branch, the parent has one. */
export const MISSING_BASE_BYTES = BLCKSZ;

export class ChainSizes {
  /** An upper bound of each size in units, plus 1; or UNKNOWN, or LISTED. */
  private stored = new Uint8Array(0);

  /** Whether the page's chain is known to fit. */
  fits(pageno: number): boolean {
    const known = this.stored[pageno] ?? UNKNOWN;
    return known !== UNKNOWN && known !== LISTED;
  }

  /** Adds rows to the page's chain. Returns true if the caller must list the page. */
  add(pageno: number, bytes: number): boolean {
    const known = this.stored[pageno] ?? UNKNOWN;
    if (known === LISTED) return false;
    return this.set(pageno, known === UNKNOWN ? Infinity : (known - 1) * UNIT + bytes);
  }

  /** Records the size of the whole chain. Returns true if the caller must list the page. */
  set(pageno: number, bytes: number): boolean {
    if (pageno >= this.stored.length) {
      const grown = new Uint8Array(Math.max(PAGES_MIN, Math.ceil(pageno * 1.5)));
      grown.set(this.stored);
      this.stored = grown;
    }
    const isOver = bytes > CHAIN_BYTES_MAX;
    this.stored[pageno] = isOver ? LISTED : Math.ceil(bytes / UNIT) + 1;
    return isOver;
  }

  forget(pageno: number): void {
    if (pageno < this.stored.length) this.stored[pageno] = UNKNOWN;
  }
}
