/**
 * Memory for the rows of a read that are needed only until the next one. It is used again, because a buffer of its own
 * for each page image costs a scan more than replaying the page does.
 */
import { copyBytes } from '../../page/bytes.js';

const BYTES_MIN = 16 * 1024;
/** More than this is needed only for a very long chain, and is freed after it. */
const BYTES_KEPT = 1024 * 1024;
const NOTHING = Buffer.alloc(0);

export class RowMemory {
  private bytes: Buffer = NOTHING;
  private used = 0;
  private owner: object | null = null;

  /** Gives the memory to `owner`. All rows that were copied until now become invalid. */
  claim(owner: object): void {
    this.owner = owner;
    this.used = 0;
    if (this.bytes.length > BYTES_KEPT) this.bytes = NOTHING;
  }

  /** Whether the rows that were copied for `owner` are still valid. */
  isOf(owner: object): boolean {
    return this.owner === owner;
  }

  /** Returns a copy of the first `length` bytes. */
  copy(from: Buffer, length: number): Buffer {
    if (this.used + length > this.bytes.length) {
      // Earlier rows stay in the old buffer.
      this.bytes = Buffer.allocUnsafeSlow(Math.max(BYTES_MIN, length, this.bytes.length * 2));
      this.used = 0;
    }
    const at = this.used;
    this.used += copyBytes(from, this.bytes, at, 0, length);
    return this.bytes.subarray(at, this.used);
  }
}
