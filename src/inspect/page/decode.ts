/**
 * Decodes a page into plain JSON, down to the columns of heap tuples. `inspect page` prints it, or text made
 * from it.
 */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, readPageLsn } from '../../engine/lsn.js';
import { parseBtreePage, type BtreeTuple } from '../../engine/page/btree.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import {
  isNewPage,
  PAGE_HEADER_SIZE,
  PD_ALL_VISIBLE,
  PD_HAS_FREE_LINES,
  PD_PAGE_FULL,
  pdChecksum,
  pdFlags,
  pdLower,
  pdPruneXid,
  pdSpecial,
  pdUpper,
} from '../../engine/page/header.js';
import { heapFlagNames, heapTuple } from '../../engine/page/heap.js';
import { itemCount, itemId, LP_NORMAL } from '../../engine/page/itemid.js';
import { kindOfPage, type PageKind } from '../../engine/page/kind.js';
import { VM_HEAPBLOCKS_PER_PAGE, vmBitsOf } from '../../engine/page/vm.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { indexDecoders, type IndexPageJson } from './index-pages.js';

export type PageType = PageKind | 'new' | 'vm' | 'fsm';

export interface PageHeaderJson {
  lsn: string;
  checksum: number;
  flags: string[];
  lower: number;
  upper: number;
  special: number;
  pageSize: number;
  version: number;
  pruneXid: number;
  freeBytes: number;
}

export interface ColumnJson {
  name: string;
  type: string;
  raw: string | null;
  value: string | null;
}

export interface HeapTupleJson {
  xmin: number;
  xmax: number;
  cid: number;
  ctid: string;
  flags: string[];
  natts: number;
  hoff: number;
  nulls: string | null;
  data: string;
  columns: ColumnJson[] | null;
}

export interface IndexTupleJson {
  kind: BtreeTuple['kind'];
  dead: boolean;
  tids: string[];
  downlink: number | null;
  attributes: number | null;
  key: string;
}

export interface ItemJson {
  offnum: number;
  state: 'unused' | 'normal' | 'redirect' | 'dead';
  /** Offset in the page; for a redirect, the line pointer that it points to. */
  off: number;
  len: number;
  tuple?: HeapTupleJson;
  index?: IndexTupleJson;
  /** The error that occurred while decoding the tuple. */
  problem?: string;
}

export interface BtreeJson {
  prev: number;
  next: number;
  level: number;
  flags: string[];
  cycleId: number;
  highKey: number | null;
  meta: Record<string, number | boolean> | null;
  safeXid: string | null;
}

export interface DecodedPage {
  type: PageType;
  header: PageHeaderJson;
  items: ItemJson[];
  btree?: BtreeJson;
  /** Contents of a hash, GIN, GiST, SP-GiST or BRIN page. */
  index?: IndexPageJson;
  sequence?: { lastValue: string; logCount: string; isCalled: boolean };
  /** Ranges of heap blocks with the same bits. Blocks with no bit set are omitted. */
  visibility?: { first: number; last: number; allVisible: boolean; allFrozen: boolean }[];
  /** The error that stopped the decoding. */
  problem?: string;
}

const ITEM_STATES = ['unused', 'normal', 'redirect', 'dead'] as const;
const BTREE_FLAGS = [
  'leaf',
  'root',
  'deleted',
  'meta',
  'half-dead',
  'split-end',
  'has-garbage',
  'incomplete-split',
  'has-fullxid',
];

export interface PageContext {
  fork: number;
  blkno: number;
  /** Access method or `sequence`, if PostgreSQL was asked; otherwise the page's special area decides. */
  kind: string | null;
  attributes: readonly Attribute[] | null;
}

/**
 * Decodes an 8192-byte page. Does not throw for damage: that is reported in `problem`, along with everything
 * that could be read.
 */
export function decodePage(page: Buffer, context: PageContext): DecodedPage {
  const type = pageType(page, context);
  const decoded: DecodedPage = { type, header: header(page), items: [] };
  const hasItems = type === 'heap' || type === 'sequence' || type === 'btree';
  try {
    if (hasItems) decoded.items = items(page, context, type);
    if (type === 'vm') decoded.visibility = visibility(page, context.blkno);
    if (type === 'btree') decodeBtree(page, decoded);
    if (type === 'sequence') decoded.sequence = sequence(page);
    if (type in indexDecoders) decoded.index = indexDecoders[type as keyof typeof indexDecoders](page);
  } catch (err) {
    if (!isDbError(err) && !(err instanceof RangeError)) throw err;
    decoded.problem = errorMessage(err);
  }
  return decoded;
}

/**
 * Finds a page's type by its fork, by the relation's kind, or by the size of the special area and the marks
 * in it.
 */
function pageType(page: Buffer, { fork, kind }: PageContext): PageType {
  if (isNewPage(page)) return 'new';
  if (fork === ForkNumber.vm) return 'vm';
  if (fork === ForkNumber.fsm) return 'fsm';
  return kind === null ? kindOfPage(page) : (KINDS.find((known) => known === kind) ?? 'unknown');
}

const KINDS: readonly PageKind[] = ['heap', 'btree', 'sequence', 'hash', 'gist', 'spgist', 'gin', 'brin'];

function header(page: Buffer): PageHeaderJson {
  const flags = pdFlags(page);
  const names: [number, string][] = [
    [PD_HAS_FREE_LINES, 'has-free-lines'],
    [PD_PAGE_FULL, 'page-full'],
    [PD_ALL_VISIBLE, 'all-visible'],
  ];
  const sizeVersion = page.readUInt16LE(18);
  return {
    lsn: formatLsn(readPageLsn(page)),
    checksum: pdChecksum(page),
    flags: names.filter(([bit]) => flags & bit).map(([, name]) => name),
    lower: pdLower(page),
    upper: pdUpper(page),
    special: pdSpecial(page),
    pageSize: sizeVersion & 0xff00,
    version: sizeVersion & 0xff,
    pruneXid: pdPruneXid(page),
    freeBytes: Math.max(0, pdUpper(page) - pdLower(page)),
  };
}

function items(page: Buffer, context: PageContext, type: PageType): ItemJson[] {
  const count = Math.min(itemCount(page), (BLCKSZ - PAGE_HEADER_SIZE) >>> 2);
  return Array.from({ length: type === 'btree' && isMeta(page) ? 0 : count }, (_, i) => {
    const { off, flags, len } = itemId(page, i + 1);
    const item: ItemJson = { offnum: i + 1, state: ITEM_STATES[flags]!, off, len };
    if (flags !== LP_NORMAL || type === 'btree') return item;
    try {
      item.tuple = tupleJson(page, i + 1, context.attributes);
    } catch (err) {
      if (!isDbError(err)) throw err;
      item.problem = err.message;
    }
    return item;
  });
}

function tupleJson(page: Buffer, offnum: number, attributes: readonly Attribute[] | null): HeapTupleJson {
  const tuple = heapTuple(page, offnum);
  const { xmin, xmax, cid, ctid, natts, hoff, nullBitmap, data } = tuple;
  const columns = attributes && splitAttributes(data, nullBitmap, natts, attributes);
  return {
    xmin,
    xmax,
    cid,
    ctid: tidText(ctid.blkno, ctid.offnum),
    flags: heapFlagNames(tuple.infomask, tuple.infomask2).map((name) => name.toLowerCase()),
    natts,
    hoff,
    nulls: nullBitmap && nullBits(nullBitmap, natts),
    data: data.toString('hex'),
    columns:
      columns &&
      columns.map(({ name, type, raw, text }) => ({
        name,
        type,
        raw: raw && raw.toString('hex'),
        value: text,
      })),
  };
}

/** One digit per column: 1 for present, 0 for NULL. */
function nullBits(bitmap: Buffer, natts: number): string {
  return Array.from({ length: natts }, (_, i) => (bitmap[i >> 3]! >> (i & 7)) & 1).join('');
}

function decodeBtree(page: Buffer, decoded: DecodedPage): void {
  const info = parseBtreePage(page);
  decoded.btree = {
    prev: info.prev,
    next: info.next,
    level: info.level,
    flags: BTREE_FLAGS.filter((_, bit) => info.flags & (1 << bit)),
    cycleId: info.cycleId,
    highKey: info.highKey?.offnum ?? null,
    meta: info.meta && { ...info.meta },
    safeXid: info.safeXid === null ? null : String(info.safeXid),
  };
  for (const tuple of info.highKey ? [info.highKey, ...info.items] : info.items) {
    const item = decoded.items[tuple.offnum - 1];
    if (!item) continue;
    item.index = {
      kind: tuple.kind,
      dead: tuple.dead,
      tids: tuple.tids.map((tid) => tidText(tid.block, tid.offset)),
      downlink: tuple.downlink,
      attributes: tuple.attributes,
      key: tuple.key.toString('hex'),
    };
  }
}

function isMeta(page: Buffer): boolean {
  return (page.readUInt16LE(BLCKSZ - 4) & 0x8) !== 0;
}

/** Form_pg_sequence_data: last_value int8, log_cnt int8, is_called bool. */
function sequence(page: Buffer): { lastValue: string; logCount: string; isCalled: boolean } {
  const { data } = heapTuple(page, 1);
  return {
    lastValue: String(data.readBigInt64LE(0)),
    logCount: String(data.readBigInt64LE(8)),
    isCalled: data[16] !== 0,
  };
}

function visibility(page: Buffer, blkno: number): NonNullable<DecodedPage['visibility']> {
  const base = blkno * VM_HEAPBLOCKS_PER_PAGE;
  const runs: NonNullable<DecodedPage['visibility']> = [];
  let runBits = 0;
  for (let i = 0; i < VM_HEAPBLOCKS_PER_PAGE; i++) {
    const bits = vmBitsOf(page, base + i);
    if (bits !== 0 && bits === runBits) runs.at(-1)!.last = base + i;
    else if (bits !== 0)
      runs.push({
        first: base + i,
        last: base + i,
        allVisible: (bits & 1) !== 0,
        allFrozen: (bits & 2) !== 0,
      });
    runBits = bits;
  }
  return runs;
}

function tidText(block: number, offset: number): string {
  return `(${block},${offset})`;
}

const SHORT = 0x8000;
const SPECIAL = 0xc000;
const SPECIALS: Readonly<Record<number, string>> = { 0xc000: 'NaN', 0xd000: 'Infinity', 0xf000: '-Infinity' };

/**
 * Prints a numeric as PostgreSQL does (get_str_from_var); null for invalid bytes.
 *
 * Stored form (struct NumericData of numeric.c, PostgreSQL 18): a header of two bytes, in the long form a weight of two
 * more, then base-10000 digits of two bytes each. The weight is the power of 10000 of the first digit.
 */
function numericText(body: Buffer): string | null {
  if (body.length < 2 || body.length % 2 !== 0) return null;
  const header = body.readUInt16LE(0);
  const form = header & SPECIAL;
  if (form === SPECIAL) return SPECIALS[header] ?? null;
  const isShort = form === SHORT;
  if (!isShort && body.length < 4) return null;
  const isNegative = (header & (isShort ? 0x2000 : 0x4000)) !== 0;
  const scale = isShort ? (header & 0x1f80) >>> 7 : header & 0x3fff;
  const weight = isShort ? (header & 0x3f) - (header & 0x40) : body.readInt16LE(2);
  const digits: number[] = [];
  for (let at = isShort ? 2 : 4; at < body.length; at += 2) digits.push(body.readUInt16LE(at));
  if (digits.some((digit) => digit >= 10_000)) return null;

  /** The base-10000 digits between two exponents. Missing digits are zero. */
  const run = (from: number, to: number): string => {
    let text = '';
    for (let power = from; power >= to; power--) text += String(digits[weight - power] ?? 0).padStart(4, '0');
    return text;
  };
  const whole = run(weight, 0).replace(/^0+/, '') || '0';
  const fraction = run(-1, -Math.ceil(scale / 4)).slice(0, scale);
  return `${isNegative ? '-' : ''}${whole}${scale > 0 ? `.${fraction}` : ''}`;
}

/** A column of a table, as far as decoding needs it. */
export interface Attribute {
  readonly name: string;
  readonly type: string;
  /** pg_type.typlen: bytes, -1 varlena, -2 C string. */
  readonly length: number;
  /** c, s, i or d: 1, 2, 4 or 8 bytes. */
  readonly align: string;
}

export interface AttributeValue {
  readonly name: string;
  readonly type: string;
  /** Like stored, varlena header included; null for NULL. */
  readonly raw: Buffer | null;
  /** The value as text; null if its type is not supported. */
  readonly text: string | null;
}

const ALIGN: Readonly<Record<string, number>> = { c: 1, s: 2, i: 4, d: 8 };
/** varattrib_1b_e with a varatt_external: header byte, tag, 16 bytes. */
const TOAST_POINTER_SIZE = 18;
const TEXT_TYPES = new Set(['text', 'varchar', 'bpchar', 'json', 'xml']);

/**
 * Splits a heap tuple's data into its first `natts` columns; later ones were added after the tuple and have
 * their default. Follows heap_deform_tuple of heaptuple.c, att_align_pointer and varatt.h (PostgreSQL 18).
 * Throws PAGE_BAD_TUPLE.
 */
function splitAttributes(
  data: Buffer,
  nullBitmap: Buffer | null,
  natts: number,
  attributes: readonly Attribute[],
): AttributeValue[] {
  const values: AttributeValue[] = [];
  let at = 0;
  for (const [i, attribute] of attributes.slice(0, natts).entries()) {
    const { name, type } = attribute;
    if (nullBitmap && (nullBitmap[i >> 3]! & (1 << (i & 7))) === 0) {
      values.push({ name, type, raw: null, text: null });
      continue;
    }
    const align = ALIGN[attribute.align] ?? 1;
    // A varlena with a short header is not aligned; a padding byte is zero, a short header never.
    const packed = attribute.length === -1 && at < data.length && data[at] !== 0;
    if (!packed) at = Math.ceil(at / align) * align;
    const size = storedSize(data, at, attribute);
    if (at + size > data.length)
      throw new DbError(
        'PAGE_BAD_TUPLE',
        `column "${name}" needs ${size} bytes at ${at}, the tuple has ${data.length}`,
      );
    const raw = data.subarray(at, at + size);
    values.push({
      name,
      type,
      raw,
      text: attribute.length === -1 ? varlenaText(raw, type) : fixedText(raw, type),
    });
    at += size;
  }
  return values;
}

function storedSize(data: Buffer, at: number, { length }: Attribute): number {
  if (length >= 0) return length;
  if (length === -2) {
    const end = data.indexOf(0, at);
    return (end < 0 ? data.length : end) + 1 - at;
  }
  const first = data[at] ?? 0;
  if (first === 1) return TOAST_POINTER_SIZE;
  if ((first & 1) === 1) return first >>> 1;
  return at + 4 <= data.length ? data.readUInt32LE(at) >>> 2 : 4;
}

function varlenaText(raw: Buffer, type: string): string | null {
  const first = raw[0]!;
  if (first === 1) {
    const size = raw.readUInt32LE(6) & 0x3fffffff;
    return `toasted: value ${raw.readUInt32LE(10)} in relation ${raw.readUInt32LE(14)}, ${size} of ${raw.readUInt32LE(2)} bytes`;
  }
  if ((first & 3) === 2) return `compressed, ${raw.length} bytes`;
  const body = raw.subarray((first & 1) === 1 ? 1 : 4);
  if (type === 'numeric') return numericText(body);
  return TEXT_TYPES.has(type) ? JSON.stringify(body.toString('utf8')) : null;
}

function fixedText(raw: Buffer, type: string): string | null {
  switch (type) {
    case 'bool':
      return raw[0] ? 't' : 'f';
    case 'int2':
      return String(raw.readInt16LE(0));
    case 'int4':
      return String(raw.readInt32LE(0));
    case 'int8':
      return String(raw.readBigInt64LE(0));
    case 'oid':
    case 'xid':
      return String(raw.readUInt32LE(0));
    case 'float4':
      return String(raw.readFloatLE(0));
    case 'float8':
      return String(raw.readDoubleLE(0));
    case 'name':
      return JSON.stringify(raw.toString('utf8').replace(/\0+$/, ''));
    case 'char':
      return JSON.stringify(raw.toString('latin1'));
    default:
      return null;
  }
}
