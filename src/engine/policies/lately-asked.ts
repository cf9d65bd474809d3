/** The filter that detects blocks that are read twice. */

const SIZE_MIN = 2 ** 10;
const SIZE_MAX = 2 ** 20;

/**
 * Remembers recently requested blocks, to tell those that are read again from those that are read once. It
 * holds about as many as it is made for, four bytes each, and forgets older ones.
 */
export class LatelyAsked {
  private readonly marks: Uint32Array;

  constructor(blocks: number) {
    const size = 2 ** Math.ceil(Math.log2(Math.max(1, blocks)));
    this.marks = new Uint32Array(Math.min(Math.max(size, SIZE_MIN), SIZE_MAX));
  }

  /** Records a request for blocks of a file. Returns whether any of them was requested recently. */
  observe(path: string, first: number, count: number): boolean {
    let file = 0;
    for (let i = 0; i < path.length; i++) file = Math.imul(file ^ path.charCodeAt(i), 0x01000193);
    let known = false;
    for (let block = first; block < first + count; block++) {
      const mark = mix(file ^ Math.imul(block, 0x9e3779b1));
      const at = mark & (this.marks.length - 1);
      known ||= this.marks[at] === mark;
      this.marks[at] = mark;
    }
    return known;
  }
}

/** Spreads neighbours over the whole table. */
function mix(value: number): number {
  let x = value;
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b);
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35);
  return (x ^ (x >>> 16)) >>> 0;
}
