/**
 * Facts are small values versioned by LSN. They cover everything that is not a page or a fork size: which
 * databases and tablespaces exist, relation maps, prepared transactions, replication origins, the volume's
 * files, which SLRU pages exist, the control state.
 *
 * Key: space, zero, class, id, ~lsn. Value: 00 (no longer true) or 01 and the fact's data.
 */
import type { Lsn } from '../../lsn.js';
import type { ChangeList } from './changes.js';
import {
  KeySpace,
  LSN_BYTES,
  OLDEST,
  prefixEnd,
  readInvertedLsn,
  slruNames,
  slruNumber,
  writeInvertedLsn,
} from './keys.js';
import type { RocksBatch, Rocks } from './rocks.js';
import { newestInSteps } from './scan.js';
import type { SlruPages } from '../types.js';
import type { SlruName } from '../../page/slru.js';

/** Part of the format: never renumber. */
export const FactClass = {
  database: 1,
  tablespace: 2,
  relmap: 3,
  twoPhase: 4,
  origin: 5,
  file: 6,
  slruPages: 7,
  control: 8,
} as const;

/** The id of a fact that is the only one of its class. */
export const EMPTY_ID = Buffer.alloc(0);

const ID_AT = 6;
const GONE = Buffer.from([0]);
const PRESENT = Buffer.from([1]);

/** Ids of fixed length, big-endian u32 each. */
export function numberId(...parts: number[]): Buffer {
  const id = Buffer.alloc(4 * parts.length);
  parts.forEach((part, i) => id.writeUInt32BE(part, 4 * i));
  return id;
}

/** A file name; the NUL keeps one name from being another's prefix. */
export function nameId(name: string): Buffer {
  return Buffer.from(`${name}\0`);
}

export function nameOfId(id: Buffer): string {
  return id.toString('utf8', 0, id.length - 1);
}

export class Facts {
  constructor(
    private readonly db: Rocks,
    private readonly changes: ChangeList,
  ) {}

  /** Null `data` means that the fact no longer holds from `at` on. */
  put(
    batch: RocksBatch,

    factClass: number,
    id: Buffer,
    at: Lsn,
    data: Buffer | null,
  ): void {
    const key = factKey(factClass, id, at);
    batch.put(key, data ? Buffer.concat([PRESENT, data]) : GONE);
    // Every batch has a control state, so it need not be listed.
    if (factClass !== FactClass.control) this.changes.thing(key.subarray(0, ID_AT + id.length));
  }

  /** The fact as of `at`, with the LSN from which it holds; null if there is none. */
  get(factClass: number, id: Buffer, at: Lsn): { since: Lsn; data: Buffer } | null {
    const rows = this.db.range(factKey(factClass, id, at), factEnd(factClass, id), 1);
    const [key, value] = rows;
    if (!key || !value || value[0] === GONE[0]) return null;
    return { since: readInvertedLsn(key, key.length - LSN_BYTES), data: value.subarray(1) };
  }

  /** All facts of a class as of `at`, by id. */
  *listInSteps(factClass: number, at: Lsn): Generator<void, { id: Buffer; data: Buffer }[]> {
    const found: { id: Buffer; data: Buffer }[] = [];
    yield* newestInSteps(this.db, factKey(factClass, EMPTY_ID, 0).subarray(0, ID_AT), at, (key, value) => {
      if (value[0] === GONE[0]) return;
      found.push({ id: key.subarray(ID_AT, key.length - LSN_BYTES), data: value.subarray(1) });
    });
    return found;
  }

  slruPages(slru: SlruName, at: Lsn): PageRange[] {
    const fact = this.get(FactClass.slruPages, numberId(slruNumber(slru)), at);
    return fact ? decodeRanges(fact.data) : [];
  }

  allSlruPages(at: Lsn): SlruPages[] {
    return slruNames.map((slru) => ({ slru, ranges: this.slruPages(slru, at) }));
  }

  putSlruPages(
    batch: RocksBatch,

    slru: SlruName,
    at: Lsn,
    ranges: readonly PageRange[],
  ): void {
    this.put(batch, FactClass.slruPages, numberId(slruNumber(slru)), at, encodeRanges(ranges));
  }
}

function factKey(factClass: number, id: Buffer, at: number): Buffer {
  const key = Buffer.allocUnsafe(ID_AT + id.length + LSN_BYTES);
  key[0] = KeySpace.fact;
  key.writeUInt32BE(0, 1);
  key[5] = factClass;
  id.copy(key, ID_AT);
  writeInvertedLsn(key, at, ID_AT + id.length);
  return key;
}

/** Exclusive end of one fact's versions. */
function factEnd(factClass: number, id: Buffer): Buffer {
  return prefixEnd(factKey(factClass, id, OLDEST).subarray(0, ID_AT + id.length));
}

/** Pages of an SLRU, first and last inclusive. */
export type PageRange = readonly [first: number, last: number];

function encodeRanges(ranges: readonly PageRange[]): Buffer {
  const out = Buffer.allocUnsafe(8 * ranges.length);
  ranges.forEach(([first, last], i) => {
    out.writeUInt32LE(first, 8 * i);
    out.writeUInt32LE(last, 8 * i + 4);
  });
  return out;
}

export function decodeRanges(data: Buffer): PageRange[] {
  const ranges: PageRange[] = [];
  for (let at = 0; at < data.length; at += 8) ranges.push([data.readUInt32LE(at), data.readUInt32LE(at + 4)]);
  return ranges;
}

export function rangesHave(ranges: readonly PageRange[], pageno: number): boolean {
  return ranges.some(([first, last]) => first <= pageno && pageno <= last);
}

/** Returns the ranges with `pageno` added: ascending, disjoint, neighbours merged. */
export function rangesWith(ranges: readonly PageRange[], pageno: number): PageRange[] {
  const sorted = [...ranges, [pageno, pageno] as const].sort((a, b) => a[0] - b[0]);
  const merged: [number, number][] = [];
  for (const [first, last] of sorted) {
    const before = merged[merged.length - 1];
    if (before && first <= before[1] + 1) before[1] = Math.max(before[1], last);
    else merged.push([first, last]);
  }
  return merged;
}

/** Returns the ranges without the pages from `first` to `last`, both inclusive. */
export function rangesWithout(ranges: readonly PageRange[], first: number, last: number): PageRange[] {
  const left: PageRange[] = [];
  for (const [from, to] of ranges) {
    if (from < first) left.push([from, Math.min(to, first - 1)]);
    if (to > last) left.push([Math.max(from, last + 1), to]);
  }
  return left;
}
