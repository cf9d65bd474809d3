/**
 * The file of a page pool. Several processes write it without a lock, and any of them may die at any moment, so
 * only checksums are believed. src/compute/pagein/library/pool/format.h has the layout, and the reader in C.
 */
import { randomBytes } from 'node:crypto';
import { ftruncateSync, readSync, writeSync, writevSync } from 'node:fs';
import { readLsn, writeLsn, type Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import { crc32c } from '../../wal/crc32c.js';
import type { RelFileLocator } from '../../wal/types.js';

/** The most blocks that are handled at once. As many, from a multiple of this on, lie in consecutive sets. */
export const POOL_RUN = 128;
/** The rest of the header's block is for the file's owners. */
export const POOL_HEADER_BYTES = 24;

const MAGIC = 0x4c50414f;
const VERSION = 1;
const WAYS = 8;
const ENTRY_BYTES = 64;
const SET_BYTES = WAYS * ENTRY_BYTES;
const KEY_BYTES = 24;
const AT = { block: 20, from: 24, to: 32, pageCrc: 40, flags: 44, written: 48, crc: 60 } as const;
/** A flag: the page is storage's with its dead entries unmarked, and so is for PostgreSQL only. */
const UNMARKED = 1;
/** More would let the versions of a few busy pages push out all others. */
const VERSIONS_MAX = 2;

/** The page that a reader needs is the one that its block had in `space` at every LSN from `since` to `at`. */
export interface PageName {
  /** Eight bytes that stand for a volume. */
  readonly space: Buffer;
  readonly since: Lsn;
  readonly at: Lsn;
}

/** Consecutive blocks of a main fork, at most POOL_RUN. */
export interface NamedRun {
  readonly rel: RelFileLocator;
  readonly first: number;
  readonly names: readonly PageName[];
}

/** A page that its block has had from an LSN until its name's `at`. */
export interface PageToPool {
  readonly index: number;
  readonly page: Buffer;
  readonly from: Lsn;
  readonly isUnmarked: boolean;
}

/** `stale`: the pool has the block only as of other LSNs. */
export type Presence = 'absent' | 'stale' | 'present';

/** The number of sets of a pool that takes at most this many bytes; at least one. */
export function setsFor(bytes: number): number {
  return Math.max(1, Math.floor((bytes - 2 * BLCKSZ) / (WAYS * BLCKSZ + SET_BYTES)));
}

/** All methods throw the errors of the file system. */
export class PoolFile {
  private readonly pagesAt: number;
  private readonly entries = Buffer.alloc(POOL_RUN * SET_BYTES);
  private readonly words = new Uint32Array(this.entries.buffer, this.entries.byteOffset);
  private readonly sets = new Uint32Array(POOL_RUN);
  private readonly key = Buffer.alloc(KEY_BYTES);
  private readonly keyWords = new Uint32Array(this.key.buffer, this.key.byteOffset);
  private keySpace: Buffer | null = null;

  private constructor(
    readonly fd: number,
    /** Eight random bytes, which the file keeps for life. */
    readonly id: Buffer,
    readonly setCount: number,
  ) {
    this.pagesAt = (1 + Math.ceil((setCount * SET_BYTES) / BLCKSZ)) * BLCKSZ;
  }

  /** Makes an empty file a pool. It is sparse. */
  static create(fd: number, sets: number): PoolFile {
    const file = new PoolFile(fd, randomBytes(8), sets);
    const header = Buffer.alloc(BLCKSZ);
    header.writeUInt32LE(MAGIC, 0);
    header.writeUInt32LE(VERSION, 4);
    file.id.copy(header, 8);
    header.writeUInt32LE(sets, 16);
    header.writeUInt32LE(crc32c(header.subarray(0, 20)), 20);
    writeSync(fd, header, 0, BLCKSZ, 0);
    ftruncateSync(fd, file.bytes);
    return file;
  }

  /** Null if the file is no pool of this format. */
  static open(fd: number): PoolFile | null {
    const header = PoolFile.header(fd);
    return header && new PoolFile(fd, header.id, header.sets);
  }

  /** Like open(), for a process that reads no pages. */
  static header(fd: number): { id: Buffer; sets: number } | null {
    const header = Buffer.alloc(POOL_HEADER_BYTES);
    readSync(fd, header, 0, header.length, 0);
    const isPool =
      header.readUInt32LE(0) === MAGIC &&
      header.readUInt32LE(4) === VERSION &&
      header.readUInt32LE(20) === crc32c(header.subarray(0, 20));
    return isPool ? { id: header.subarray(8, 16), sets: header.readUInt32LE(16) } : null;
  }

  get pages(): number {
    return this.setCount * WAYS;
  }

  /** The length of the file. */
  get bytes(): number {
    return this.pagesAt + this.pages * BLCKSZ;
  }

  /** What the directory says of each block. That is only advice, so no checksum is computed. */
  probe(run: NamedRun): Presence[] {
    this.load(run);
    return run.names.map((name, i) => {
      let presence: Presence = 'absent';
      this.setKey(run, i);
      for (let way = this.nextWithKey(i, 0); way < WAYS; way = this.nextWithKey(i, way + 1)) {
        if (this.isHit(i, way, name)) return 'present';
        presence = 'stale';
      }
      return presence;
    });
  }

  /**
   * Copies the pages that it has exactly as storage builds them to their places in `out`, and says which. Other
   * places in `out` are undefined afterwards.
   */
  read(run: NamedRun, out: Buffer): boolean[] {
    this.load(run);
    const ways = run.names.map((name, i) =>
      this.versionsOf(run, i).find((way) => this.isHit(i, way, name) && this.field(i, way, AT.flags) === 0),
    );
    const offsets = ways.map((way, i) => (way === undefined ? NaN : this.pageAt(i, way)));
    eachExtent(offsets, BLCKSZ, (i, count) => this.readFully(out, i * BLCKSZ, count * BLCKSZ, offsets[i]!));
    return ways.map(
      (way, i) =>
        way !== undefined &&
        crc32c(out.subarray(i * BLCKSZ, (i + 1) * BLCKSZ)) === this.field(i, way, AT.pageCrc),
    );
  }

  /**
   * Adds pages of the run that read() or probe() has just looked for, in the order of their blocks. `evicts`: they
   * may take the place of other blocks' pages. Returns how many were written.
   */
  write(run: NamedRun, pages: readonly PageToPool[], evicts: boolean): number {
    const written = Math.floor(Date.now() / 1000) >>> 0;
    const placed: { index: number; way: number; page: Buffer }[] = [];
    for (const { index, page, from, isUnmarked } of pages) {
      const name = run.names[index]!;
      const pageCrc = crc32c(page);
      const versions = this.versionsOf(run, index);
      const same = versions.find(
        (way) => this.lsn(index, way, AT.from) === from && this.field(index, way, AT.pageCrc) === pageCrc,
      );
      const way = same ?? this.victim(index, versions, evicts);
      if (way === undefined) continue;
      const to = same === undefined ? name.at : (Math.max(name.at, this.lsn(index, way, AT.to)) as Lsn);
      const entry = this.entry(index, way).fill(0);
      this.key.copy(entry);
      writeLsn(entry, from, AT.from);
      writeLsn(entry, to, AT.to);
      entry.writeUInt32LE(pageCrc, AT.pageCrc);
      entry.writeUInt32LE(isUnmarked ? UNMARKED : 0, AT.flags);
      entry.writeUInt32LE(written, AT.written);
      entry.writeUInt32LE(crc32c(entry.subarray(0, AT.crc)), AT.crc);
      placed.push({ index, way, page });
    }
    const offsets = placed.map(({ index, way }) => this.pageAt(index, way));
    eachExtent(offsets, BLCKSZ, (i, count) => {
      const buffers = placed.slice(i, i + count).map(({ page }) => page);
      writevSync(this.fd, buffers, offsets[i]!);
    });
    // Whole sets would undo what other writers have added since they were read.
    for (const { index, way } of placed)
      writeSync(this.fd, this.entry(index, way), 0, ENTRY_BYTES, this.setAt(index) + way * ENTRY_BYTES);
    return placed.length;
  }

  /** Reads the set of each block. */
  private load(run: NamedRun): void {
    const { key, sets } = this;
    let hash = 0;
    const offsets = run.names.map(({ space }, i) => {
      const block = run.first + i;
      if (i === 0 || block % POOL_RUN === 0 || space !== run.names[i - 1]!.space) {
        this.setKey(run, i);
        key.writeUInt32LE(Math.floor(block / POOL_RUN), AT.block);
        const product = Math.imul(crc32c(key), 0x9e3779b1);
        hash = (product ^ (product >>> 15)) >>> 0;
      }
      sets[i] = (hash + (block % POOL_RUN)) % this.setCount;
      return this.setAt(i);
    });
    eachExtent(offsets, SET_BYTES, (i, count) =>
      this.readFully(this.entries, i * SET_BYTES, count * SET_BYTES, offsets[i]!),
    );
  }

  private setKey({ rel, first, names }: NamedRun, index: number): void {
    const { keyWords } = this;
    const { space } = names[index]!;
    if (space !== this.keySpace) (this.keySpace = space).copy(this.key);
    keyWords[2] = rel.spcOid;
    keyWords[3] = rel.dbOid;
    keyWords[4] = rel.relNumber;
    keyWords[5] = first + index;
  }

  /** The ways with a sound entry for this block. Leaves its key in `key`. */
  private versionsOf(run: NamedRun, index: number): number[] {
    const ways: number[] = [];
    this.setKey(run, index);
    for (let way = this.nextWithKey(index, 0); way < WAYS; way = this.nextWithKey(index, way + 1))
      if (crc32c(this.entry(index, way).subarray(0, AT.crc)) === this.field(index, way, AT.crc))
        ways.push(way);
    return ways;
  }

  /** The first way from `way` on whose entry has `key`; WAYS if there is none. */
  private nextWithKey(index: number, way: number): number {
    const { words, keyWords } = this;
    for (let at = (index * SET_BYTES + way * ENTRY_BYTES) / 4; way < WAYS; way++, at += ENTRY_BYTES / 4) {
      let word = KEY_BYTES / 4 - 1;
      while (word >= 0 && words[at + word] === keyWords[word]) word--;
      if (word < 0) break;
    }
    return way;
  }

  private isHit(index: number, way: number, { since, at }: PageName): boolean {
    return this.lsn(index, way, AT.from) <= at && this.lsn(index, way, AT.to) >= since;
  }

  /** Readers cannot write, so the entry that was written first goes first. An unused one has the time 0. */
  private victim(index: number, versions: readonly number[], evicts: boolean): number | undefined {
    const age = (way: number): number => this.field(index, way, AT.written);
    if (versions.length >= VERSIONS_MAX) return versions.reduce((a, b) => (age(b) < age(a) ? b : a));
    let oldest = 0;
    for (let way = 1; way < WAYS; way++) if (age(way) < age(oldest)) oldest = way;
    return evicts || age(oldest) === 0 ? oldest : versions[0];
  }

  private entry(index: number, way: number): Buffer {
    const at = index * SET_BYTES + way * ENTRY_BYTES;
    return this.entries.subarray(at, at + ENTRY_BYTES);
  }

  private field(index: number, way: number, at: number): number {
    return this.words[(index * SET_BYTES + way * ENTRY_BYTES + at) / 4]!;
  }

  private lsn(index: number, way: number, at: number): Lsn {
    return readLsn(this.entries, index * SET_BYTES + way * ENTRY_BYTES + at);
  }

  private setAt(index: number): number {
    return BLCKSZ + this.sets[index]! * SET_BYTES;
  }

  private pageAt(index: number, way: number): number {
    return this.pagesAt + (way * this.setCount + this.sets[index]!) * BLCKSZ;
  }

  /** A file that was truncated reads as zeros. */
  private readFully(into: Buffer, at: number, length: number, offset: number): void {
    const read = readSync(this.fd, into, at, length, offset);
    if (read < length) into.fill(0, at + read, at + length);
  }
}

/** Calls `use` for each longest series of offsets that are `step` apart. NaN is in none. */
function eachExtent(
  offsets: readonly number[],
  step: number,
  use: (first: number, count: number) => void,
): void {
  for (let first = 0, end = 1; first < offsets.length; first = end++) {
    while (end < offsets.length && offsets[end] === offsets[end - 1]! + step) end++;
    if (!Number.isNaN(offsets[first])) use(first, end - first);
  }
}
