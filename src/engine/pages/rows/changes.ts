/**
 * The change list: one row for each batch of ingest, written with it, under the LSN where it ends. It lists
 * the forks and facts that have new versions, and the pages with a new base version, many deltas or a chain that
 * may be too large (versions/chain-sizes.ts), so that garbage collection visits only what it can shrink. Images that are
 * written between batches get rows too, as do pages that a pass has to visit again. A row is removed when all its
 * entries have been collected as of a horizon at or after its LSN.
 *
 *   head      05 zero:4               rows at or before this LSN are gone: u64
 *   row       05 zero:4 lsn:8         entries, one after another
 *
 * An entry is the length of a name (u16, little-endian), the name, and ranges of pages. The name is the
 * prefix of that object's keys: up to the page's number, or up to the LSN of forks and facts, which have no
 * ranges; or any shorter prefix without ranges, for all that is under it. Each range is two varints,
 * ascending: pages between it and the one before, plus 1; and pages in it. 0 ends them.
 */
import { INVALID_LSN, readLsnBE, writeLsnBE, type Lsn } from '../../lsn.js';
import { spaceKey, KeySpace, LSN_BYTES } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

/** First and last page, inclusive. */
export type ChangedRange = readonly [first: number, last: number];

export const LAST_PAGE = 0xffff_ffff;
/**
 * A page that has stopped changing gets an image in place of its chain if it has this many deltas. Fewer mostly take
 * less space than an image, and hardly any time to replay.
 */
export const COLD_PAGE_DELTAS = 32;
const BYTES = 64 * 1024;
/** A name, and two varints of up to 5 bytes each. */
const ENTRY_HEAD = 2;
const VARINT_MAX = 5;
/** Length of the prefix of a row's key. */
const SPACE_KEY = 5;

/** The changes of the current batch. */
export class ChangeList {
  /** Counts rows, so that a caller can check whether it has listed an object in the current one. */
  row = 1;
  private bytes: Buffer;
  private end = 0;
  /** Offset of the entry that is being written. */
  private entry = 0;
  /** The open range, and the page after the previous range. */
  private first = 0;
  private last = -1;
  private before = 0;

  /** `bytes`: the expected length of a row. */
  constructor(bytes = BYTES) {
    this.bytes = Buffer.allocUnsafeSlow(bytes);
  }

  /** Lists a fork or a fact: `name` precedes the LSN in its keys. */
  thing(name: Buffer): void {
    this.name(name, name.length);
    this.bytes[this.end++] = 0;
  }

  /** Lists a range of pages of one fork or SLRU. */
  pages(name: Buffer, nameLength: number, first: number, last: number): void {
    this.beginPages(name, nameLength);
    this.first = first;
    this.last = last;
    this.endPages();
  }

  /** Begins an entry. The first `nameLength` bytes of `name` are the prefix of the pages' keys. */
  beginPages(name: Buffer, nameLength: number): void {
    this.name(name, nameLength);
    this.before = 0;
    this.last = -1;
  }

  /** Adds a page, in ascending order. A repeated page is ignored. */
  page(pageno: number): void {
    if (pageno === this.last + 1 && this.last >= 0) this.last = pageno;
    else if (pageno > this.last) {
      this.range();
      this.first = this.last = pageno;
    }
  }

  /** Ends the entry, or drops it if it has no page. */
  endPages(): void {
    if (this.last < 0) {
      this.end = this.entry;
      return;
    }
    this.range();
    this.reserve(1);
    this.bytes[this.end++] = 0;
  }

  /** Puts the row, if there is anything to list. */
  put(batch: RocksBatch, at: Lsn): void {
    if (this.end > 0) batch.put(rowKey(at), this.bytes.subarray(0, this.end));
  }

  /** Like put(), but keeps the entries of a row that is stored under that LSN already. */
  append(db: Rocks, batch: RocksBatch, at: number): void {
    const key = rowKey(at);
    if (this.end > 0)
      batch.put(key, Buffer.concat([db.get(key) ?? Buffer.alloc(0), this.bytes.subarray(0, this.end)]));
  }

  /** Begins a new row, after the current one was written or discarded. */
  clear(): void {
    this.end = 0;
    this.row++;
    if (this.bytes.length > BYTES) this.bytes = Buffer.allocUnsafeSlow(BYTES);
  }

  private name(name: Buffer, length: number): void {
    this.reserve(ENTRY_HEAD + length + 1);
    this.entry = this.end;
    this.end = this.bytes.writeUInt16LE(length, this.end);
    this.end += name.copy(this.bytes, this.end, 0, length);
  }

  private range(): void {
    if (this.last < 0) return;
    this.reserve(2 * VARINT_MAX);
    this.varint(this.first - this.before + 1);
    this.varint(this.last - this.first + 1);
    this.before = this.last + 1;
  }

  private varint(value: number): void {
    while (value > 0x7f) {
      this.bytes[this.end++] = (value & 0x7f) | 0x80;
      value = Math.floor(value / 0x80);
    }
    this.bytes[this.end++] = value;
  }

  private reserve(length: number): void {
    if (this.end + length <= this.bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(2 * this.bytes.length + length);
    this.bytes.copy(grown, 0, 0, this.end);
    this.bytes = grown;
  }
}

/**
 * Calls `use` for each entry of a row that begins within its first `bytes`. Returns the rest of the row.
 * Names are views of it.
 */
export function eachChange(
  row: Buffer,
  use: (name: Buffer, ranges: readonly ChangedRange[]) => void,
  bytes = row.length,
): Buffer {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let unit = 1; ; unit *= 0x80) {
      const byte = row.readUInt8(at++);
      value += (byte & 0x7f) * unit;
      if (byte < 0x80) return value;
    }
  };
  while (at < Math.min(row.length, bytes)) {
    const begin = at + ENTRY_HEAD;
    at = begin + row.readUInt16LE(at);
    const name = row.subarray(begin, at);
    const ranges: ChangedRange[] = [];
    let next = 0;
    for (let gap = varint(); gap > 0; gap = varint()) {
      const first = next + gap - 1;
      next = first + varint();
      ranges.push([first, next - 1]);
    }
    use(name, ranges);
  }
  return row.subarray(at);
}

/** Up to `rowsMax` of the oldest rows at or before `upTo`, of about `bytes` bytes or a single one. */
export function changeRows(
  db: Rocks,

  upTo: Lsn,
  rowsMax: number,
  bytes: number,
): { readonly keys: Buffer[]; readonly values: Buffer[] } {
  const head = db.get(spaceKey(KeySpace.changes));
  const after = head ? readLsnBE(head, 0) : INVALID_LSN;
  const rows = upTo > after ? db.range(rowKey(after + 1), rowKey(upTo + 1), rowsMax, bytes) : [];
  return { keys: rows.filter((_, i) => i % 2 === 0), values: rows.filter((_, i) => i % 2 === 1) };
}

/**
 * Removes rows that changeRows() returned. The head lets the next search skip the deleted rows that RocksDB
 * has not yet merged away.
 */
export function removeChangeRows(batch: RocksBatch, keys: readonly Buffer[]): void {
  for (const key of keys) batch.delete(key);
  batch.put(spaceKey(KeySpace.changes), keys.at(-1)!.subarray(SPACE_KEY));
}

function rowKey(at: number): Buffer {
  const key = Buffer.allocUnsafe(SPACE_KEY + LSN_BYTES);
  spaceKey(KeySpace.changes).copy(key);
  writeLsnBE(key, at, SPACE_KEY);
  return key;
}
