/**
 * Bytes that are read and copied in place. Buffer's own copy() and subarray() allocate an object on each call,
 * which costs more than copying a short record.
 */

/** Up to this length a loop over words is faster than a call of set(). */
const SHORT_COPY = 128;
/** The same for copyWithin(). */
const SHORT_COPY_WITHIN = 64;
/** This saves looking the method up on each call. */
const { copyWithin } = Uint8Array.prototype;

export class Memory {
  readonly words: DataView;
  private readonly buffer: ArrayBufferLike;
  private readonly offset: number;

  constructor(readonly bytes: Buffer) {
    this.buffer = bytes.buffer;
    this.offset = bytes.byteOffset;
    this.words = new DataView(this.buffer, this.offset, bytes.length);
  }

  /** Copies `length` bytes from `begin` in `source` to `at`. The two ranges must not overlap. */
  copy(at: number, source: Memory, begin: number, length: number): void {
    if (length > SHORT_COPY_WITHIN && source === this) {
      copyWithin.call(this.bytes, at, begin, begin + length);
      return;
    }
    if (length > SHORT_COPY) {
      this.bytes.set(new Uint8Array(source.buffer, source.offset + begin, length), at);
      return;
    }
    const from = source.words;
    const to = this.words;
    if (length < 8) {
      for (let i = 0; i < length; i++) to.setUint8(at + i, from.getUint8(begin + i));
      return;
    }
    // The last eight bytes may overlap those before them.
    for (let i = 0, last = length - 8; ; i = Math.min(i + 8, last)) {
      to.setInt32(at + i, from.getInt32(begin + i, true), true);
      to.setInt32(at + i + 4, from.getInt32(begin + i + 4, true), true);
      if (i === last) return;
    }
  }
}

export const NO_MEMORY = new Memory(Buffer.alloc(0));
