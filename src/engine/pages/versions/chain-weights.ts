/**
 * The cost of reading each page of a fork, as one byte of memory for each. A row after the page's base version weighs 1,
 * and 1 more for every 2 KiB of it. A page gets an image when its chain becomes heavy (writing/image-queue.ts), so a
 * read fetches a bounded number of rows and bytes, however the page was written.
 *
 * Weights are not stored. After a restart each page begins with an arbitrary one below HEAVY: on average that is what
 * was forgotten, so chains stay short even if the node restarts often.
 */
import { HEAVY } from '../../policies/images.js';

const ROW_BYTES = 2048;
const UNKNOWN = 0;
const STORED_MAX = 255;
const PAGES_MIN = 64;

export function rowWeight(bytes: number): number {
  return 1 + Math.floor(bytes / ROW_BYTES);
}

export class ChainWeights {
  /** Each weight plus 1. */
  private stored = new Uint8Array(0);

  /** Adds rows to the page's chain, and returns its weight. `at` is the LSN of the newest. */
  add(pageno: number, weight: number, at: number): number {
    const known = this.stored[pageno] ?? UNKNOWN;
    const before = known === UNKNOWN ? (Math.imul(pageno + at, 0x9e3779b1) >>> 16) % HEAVY : known - 1;
    return this.set(pageno, before + weight);
  }

  /** For a page that has a new base version, with rows of this weight after it. Returns the weight. */
  set(pageno: number, weight: number): number {
    if (pageno >= this.stored.length) {
      const grown = new Uint8Array(Math.max(PAGES_MIN, Math.ceil(pageno * 1.5)));
      grown.set(this.stored);
      this.stored = grown;
    }
    this.stored[pageno] = Math.min(weight + 1, STORED_MAX);
    return weight;
  }
}
