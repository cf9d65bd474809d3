/**
 * Keys of the page store. Big-endian throughout, so that byte order is scan order; LSNs are inverted, so that
 * a forward scan from (page, LSN) finds the newest version at or before that LSN first, then the older ones.
 *
 *   marker    00 zero:4                                                       applied LSN, start of the last record
 *   format    01                                                              version of this layout
 *   horizon   02 zero:4                                                       see header.ts
 *   clock     03 zero:4                                                       see retention.ts
 *   rebuild   04 zero:4 part:1                                                see rebuild.ts
 *   changes   05 zero:4 lsn:8                                                 see changes.ts
 *   sweep     06 zero:4                                                       see sweeps.ts
 *   times     07 zero:4 time:8                                                see times.ts
 *   points    08 zero:4 name:*                                                see points.ts
 *   held      09 zero:4 lsn:8 key:*                                           see points.ts
 *   origin    0a zero:4 [01]                                                  see origin.ts
 *   relations 0b zero:4 spc:4 db:4 group:4                                    see relation-list.ts
 *   listed    0c zero:4 spc:4 db:4                                            see relation-list.ts
 *   holdings  0d zero:4                                                       see holdings.ts
 *   fill      0e zero:4 part:1 ...                                            see fill-rows.ts
 *   unfetched 0f zero:4 [object:4 pack:4]                                     see unfetched.ts
 *   page      10 zero:4 spc:4 db:4 rel:4 fork:1 block:4 ~lsn:8 kind:1         31 bytes
 *   copies    11 zero:4 part:1 ...                                            see deferred-copies.ts
 *   slru      20 zero:4 slru:1 page:4 ~lsn:8 kind:1                           19 bytes
 *   fork      30 zero:4 spc:4 db:4 rel:4 fork:1 ~lsn:8                        26 bytes, see forks.ts
 *   fact      40 zero:4 class:1 id:* ~lsn:8                                   see facts.ts
 *
 * `zero` is four bytes of 0. They are part of the stored format and mean nothing: each branch has a store of
 * its own.
 *
 * `kind` orders the versions that one record, and the coalescer after it, write for one page at one LSN: the
 * lowest is found first, and a base version ends the search.
 */
import { INVALID_LSN, lsn, type Lsn } from '../../lsn.js';
import type { VersionKind } from '../types.js';
import type { RelFileLocator } from '../../wal/types.js';
import type { SlruName } from '../../page/slru.js';

export const KeySpace = {
  marker: 0x00,
  format: 0x01,
  horizon: 0x02,
  clock: 0x03,
  rebuild: 0x04,
  changes: 0x05,
  sweep: 0x06,
  times: 0x07,
  points: 0x08,
  held: 0x09,
  origin: 0x0a,
  relations: 0x0b,
  listed: 0x0c,
  holdings: 0x0d,
  fill: 0x0e,
  unfetched: 0x0f,
  page: 0x10,
  copies: 0x11,
  slru: 0x20,
  fork: 0x30,
  fact: 0x40,
} as const;

/** Version kinds by their byte in the key. */
export const Kind = {
  coalesced: 0,
  zero: 1,
  image: 2,
  init: 3,
  delta: 4,
  vmClear: 5,
  vmTruncate: 6,
  slruDelta: 7,
  /** Several deltas under the LSN of the oldest, see values.ts. */
  run: 8,
} as const;
/** A version of a kind below this is a base version: it defines the page without any older version. */
export const FIRST_DELTA_KIND = Kind.delta;

/** Names of all kinds except delta runs, which are reported delta by delta. */
export const kindNames: readonly VersionKind[] = [
  'coalesced',
  'zero',
  'image',
  'init',
  'delta',
  'vmClear',
  'vmTruncate',
  'slruDelta',
];

export const LSN_BYTES = 8;
export const PAGENO_BYTES = 4;
/** Length of space, zero, spc, db, rel, fork. */
export const REL_PREFIX = 18;
export const FORK_KEY = REL_PREFIX + LSN_BYTES;
const PAGE_LSN_AT = REL_PREFIX + 4;
const SLRU_LSN_AT = 10;

const TWO_32 = 0x1_0000_0000;
const MAX_U32 = 0xffff_ffff;

/** Writes an LSN so that newer ones sort first. */
export function writeInvertedLsn(key: Buffer, value: number, at: number): void {
  const high = Math.floor(value / TWO_32);
  key.writeUInt32BE(MAX_U32 - high, at);
  key.writeUInt32BE(MAX_U32 - (value - high * TWO_32), at + 4);
}

export function readInvertedLsn(key: Buffer, at: number): Lsn {
  return lsn((~int32At(key, at) >>> 0) * TWO_32 + (~int32At(key, at + 4) >>> 0));
}

/** Several times faster than Buffer's method, and as strict. */
function int32At(key: Buffer, at: number): number {
  if (at < 0 || at + 4 > key.length) return key.readInt32BE(at);
  return (key[at]! << 24) | (key[at + 1]! << 16) | (key[at + 2]! << 8) | key[at + 3]!;
}

/**
 * A reusable key of one versioned page (a relation's or an SLRU's): the prefix that names the page is set
 * once, LSN and kind vary. RocksDB copies keys at the call, so one buffer serves for all.
 */
export class VersionedKey {
  constructor(
    readonly bytes: Buffer,
    private readonly lsnAt: number,
  ) {}

  /** Length of the prefix that names the page. It ends with the page's number. */
  get nameLength(): number {
    return this.lsnAt;
  }

  set(at: number, kind: number): Buffer {
    writeInvertedLsn(this.bytes, at, this.lsnAt);
    this.bytes[this.lsnAt + LSN_BYTES] = kind;
    return this.bytes;
  }

  /** Key of the first (newest) version at or before `at`. */
  newest(at: number): Buffer {
    return this.set(at, 0);
  }

  /** Exclusive end of a scan that is to include all versions at or after `at`. */
  endOf(at: number): Buffer {
    return this.set(at, 0xff);
  }

  /** The bytes that name the page, as a map key. */
  name(): string {
    return this.bytes.toString('latin1', 0, this.lsnAt);
  }
}

export function versionLsn(key: Buffer): Lsn {
  return readInvertedLsn(key, key.length - LSN_BYTES - 1);
}

/** The block number, or the SLRU's page number. */
export function versionPageno(key: Buffer): number {
  return int32At(key, key.length - PAGENO_BYTES - LSN_BYTES - 1) >>> 0;
}

export function versionKind(key: Buffer): number {
  return key[key.length - 1]!;
}

export function writeRelPrefix(
  key: Buffer,
  space: number,

  rel: RelFileLocator,
  fork: number,
): void {
  key[0] = space;
  key.writeUInt32BE(0, 1);
  key.writeUInt32BE(rel.spcOid, 5);
  key.writeUInt32BE(rel.dbOid, 9);
  key.writeUInt32BE(rel.relNumber, 13);
  key[17] = fork;
}

export class PageVersionKey extends VersionedKey {
  constructor(allocate: (length: number) => Buffer = (length) => Buffer.allocUnsafe(length)) {
    super(allocate(PAGE_LSN_AT + LSN_BYTES + 1), PAGE_LSN_AT);
  }

  /** A key that is kept for long. Any other is a slice of Node.js's buffer pool, and keeps 8 KiB from being freed. */
  static lasting(): PageVersionKey {
    return new PageVersionKey((length) => Buffer.alloc(length));
  }

  setPage(rel: RelFileLocator, fork: number, blkno: number): this {
    writeRelPrefix(this.bytes, KeySpace.page, rel, fork);
    this.bytes.writeUInt32BE(blkno, REL_PREFIX);
    return this;
  }

  /** Moves to another block of the same fork. */
  setBlock(blkno: number): this {
    this.bytes.writeUInt32BE(blkno, REL_PREFIX);
    return this;
  }
}

/** Part of the format: never renumber. */
const slruNumbers: Record<SlruName, number> = {
  xact: 0,
  multixact_offsets: 1,
  multixact_members: 2,
  commit_ts: 3,
};
export const slruNames = Object.keys(slruNumbers) as readonly SlruName[];

export function slruNumber(slru: SlruName): number {
  return slruNumbers[slru];
}

export class SlruVersionKey extends VersionedKey {
  constructor() {
    super(Buffer.alloc(SLRU_LSN_AT + LSN_BYTES + 1), SLRU_LSN_AT);
    this.bytes[0] = KeySpace.slru;
  }

  setPage(slru: SlruName, pageno: number): this {
    this.bytes[5] = slruNumbers[slru];
    this.bytes.writeUInt32BE(pageno, 6);
    return this;
  }
}

export function markerKey(): Buffer {
  return spaceKey(KeySpace.marker);
}

/** The prefix of all keys of a space; the whole key in a space with a single row. */
export function spaceKey(space: number): Buffer {
  const key = Buffer.alloc(5);
  key[0] = space;
  return key;
}

export const FORMAT_KEY = Buffer.from([KeySpace.format]);

/** The first key after all that begin with `prefix`. */
export function prefixEnd(prefix: Buffer): Buffer {
  let length = prefix.length;
  while (prefix[length - 1] === 0xff) length--;
  const end = Buffer.from(prefix.subarray(0, length));
  end[length - 1]!++;
  return end;
}

/** Lower than every real LSN. As a lower bound, it hides none of a page's versions. */
export const OLDEST: Lsn = INVALID_LSN;
