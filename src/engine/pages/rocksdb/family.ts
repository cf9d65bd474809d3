/** One column family in RocksDB's add-on: reads, and atomic writes. */
import { checkPlaces } from '../../../base/held-paths.js';
import { copyBytes } from '../../page/bytes.js';
import { AFTER_LAST_KEY, FIRST_KEY, type IsLastRow, type ReadMode, type ReadResult } from './binding.js';
import type { Addon, Database, Slice, Transaction } from './addon.js';
import { DeletedSizes } from './deleted-sizes.js';
import type { RowMemory } from './row-memory.js';

/** Shared by all stores, since every call is synchronous. */
const KEY = Buffer.allocUnsafeSlow(64 * 1024);
const VALUE = Buffer.allocUnsafeSlow(64 * 1024);
const LENGTHS = new Uint32Array(2);

const CACHED = { fillCache: true, asyncIO: false };
const UNCACHED = { fillCache: false, asyncIO: false };
const NO_SNAPSHOT = { disableSnapshot: true };
/** A rewrite is repeated while the blob files have more than this share of garbage. */
const GARBAGE_LEFT = 1 / 32;
const REWRITES_MAX = 3;
/** The lines of the property "rocksdb.sstables", each with a file's number and size. */
const TABLE_LINE = /^ (\d+):(\d+)\[/gm;
const BLOB_LINE = /^blob_file_number: (\d+) total_blob_count: \d+ total_blob_bytes: (\d+)/gm;
/** A blob file's header and footer, which that size omits. */
const BLOB_FRAME_BYTES = 30 + 32;

export interface LiveFile {
  readonly name: string;
  readonly bytes: number;
}

function copyOf(shared: Buffer, length: number, memory: RowMemory | undefined): Buffer {
  if (memory) return memory.copy(shared, length);
  const copy = Buffer.allocUnsafe(length);
  copyBytes(shared, copy, 0, 0, length);
  return copy;
}

export class Family {
  readonly db: Database;
  private readonly deleted = new DeletedSizes();

  constructor(
    private readonly addon: Addon,
    dir: string,
    options: Record<string, unknown>,
  ) {
    this.db = new addon.Database();
    this.db.open(dir, options);
    this.db.setDefaultKeyBuffer(KEY);
    this.db.setDefaultValueBuffer(VALUE);
    this.db.setIteratorState(Buffer.from(LENGTHS.buffer));
  }

  get(key: Buffer): Buffer | null {
    return this.db.getSync(key, this.addon.constants.ALWAYS_CREATE_NEW_BUFFER_FLAG) ?? null;
  }

  read(
    gte: Buffer,
    lt: Buffer,
    limit: number,
    bytes: number,
    mode: ReadMode,
    memory?: RowMemory,
    isLast?: IsLastRow,
  ): ReadResult {
    const rows: Buffer[] = [];
    if (gte.compare(lt) >= 0) return { rows, finished: true };
    const { Iterator, constants } = this.addon;
    const hasValues = mode !== 'keys';
    KEY.set(gte);
    KEY.set(lt, gte.length);
    const iterator = new Iterator(
      this.db,
      hasValues ? constants.ITERATOR_INCLUDE_VALUES_FLAG : 0,
      gte.length,
      gte.length,
      gte.length + lt.length,
      mode === 'rows' ? CACHED : UNCACHED,
    );
    try {
      for (let count = 0, seen = 0; count < limit && seen <= bytes; count++) {
        const row = iterator.next();
        if (row === constants.ITERATOR_RESULT_FAST) {
          rows.push(copyOf(KEY, LENGTHS[0]!, memory));
          if (hasValues) rows.push(copyOf(VALUE, LENGTHS[1]!, memory));
        } else if (typeof row === 'number') return { rows, finished: true };
        else rows.push(...(hasValues ? [row.key, row.value!] : [row.key]));
        const key = rows[rows.length - (hasValues ? 2 : 1)]!;
        if (isLast?.(key)) break;
        seen += key.length + (hasValues ? rows[rows.length - 1]!.length : 0);
      }
      return { rows, finished: false };
    } finally {
      iterator.return();
    }
  }

  /** A numeric property. */
  count(name: string): number {
    return Number(this.db.getDBProperty(`rocksdb.${name}`));
  }

  /** The size of the files. Garbage: the deleted values in blob files that compactions have found so far. */
  get bytes(): { live: number; garbage: number } {
    const garbage = this.count('live-blob-file-garbage-size');
    return { live: this.count('live-blob-file-size') - garbage + this.count('live-sst-files-size'), garbage };
  }

  /** An estimate of the bytes in deleted rows that no compaction has removed yet. */
  get deletedBytes(): number {
    const tables = this.db.getDBProperty('rocksdb.aggregated-table-properties') ?? '';
    const inTables = Number(/# deletions=(\d+)/.exec(tables)?.[1] ?? 0);
    return this.deleted.bytesOfLatest(inTables + this.count('num-deletes-active-mem-table'));
  }

  /** The tables and blob files that hold the rows now. */
  get files(): LiveFile[] {
    const text = this.db.getDBProperty('rocksdb.sstables') ?? '';
    const listed = (line: RegExp, ending: string, more: number): LiveFile[] =>
      [...text.matchAll(line)].map(([, number, bytes]) => ({
        name: `${number!.padStart(6, '0')}.${ending}`,
        bytes: Number(bytes) + more,
      }));
    return [...listed(TABLE_LINE, 'sst', 0), ...listed(BLOB_LINE, 'blob', BLOB_FRAME_BYTES)];
  }

  compact(gte: Buffer, lt: Buffer, bottommost: boolean): Promise<void> {
    checkPlaces();
    return new Promise((resolve, reject) => this.db.compact(resolve, reject, gte, lt, bottommost));
  }

  /**
   * Compacts everything, and writes new blob files without the garbage. RocksDB skips the tables that an automatic
   * compaction writes meanwhile, and one such table can keep all old blob files. So the result is checked.
   */
  async rewrite(isStopped: () => boolean): Promise<void> {
    for (let attempt = 1; attempt <= REWRITES_MAX; attempt++) {
      await this.compact(FIRST_KEY, AFTER_LAST_KEY, true);
      if (isStopped()) return;
      if (this.count('live-blob-file-garbage-size') <= this.count('live-blob-file-size') * GARBAGE_LEFT)
        return;
    }
  }

  /** Adds the deletion of a row to a transaction of write(). */
  delete(transaction: Transaction, key: Slice): void {
    this.deleted.add(() => {
      const whole = key.subarray(key.start, key.end);
      return whole.length + (this.get(whole)?.length ?? 0);
    });
    transaction.removeSync(key);
  }

  /** Writes atomically what `fill` puts into the transaction. */
  write(fill: (transaction: Transaction) => void): void {
    const transaction = new this.addon.Transaction(this.db, NO_SNAPSHOT);
    try {
      fill(transaction);
      transaction.commitSync();
    } catch (err) {
      transaction.abort();
      throw err;
    }
  }
}

const FIRST_BYTES = 4096;
/** In place of the end of a value. */
const DELETED = -1;

/**
 * The add-on has transactions but no batches. Two open transactions with the same key would conflict, so the
 * rows are collected here, and a transaction lasts only for the call of write().
 */
export class CollectedBatch {
  private bytes: Slice = Buffer.allocUnsafeSlow(FIRST_BYTES);
  private used = 0;
  /** For each row, where its key ends in `bytes` and where its value does. */
  private readonly ends: number[] = [];

  constructor(private readonly commit: (batch: CollectedBatch, sync: boolean) => void) {}

  put(key: Buffer, value: Buffer): void {
    this.ends.push(this.append(key), this.append(value));
  }

  delete(key: Buffer): void {
    this.ends.push(this.append(key), DELETED);
  }

  clear(): void {
    this.used = 0;
    this.ends.length = 0;
  }

  /** Atomic. Leaves the batch as it is. */
  write(sync: boolean): void {
    this.commit(this, sync);
  }

  get length(): number {
    return this.ends.length / 2;
  }

  /** The keys that get a value. */
  *keysPut(): Generator<Buffer> {
    const { bytes, ends } = this;
    for (let i = 0, at = 0; i < ends.length; at = Math.max(ends[i]!, ends[i + 1]!), i += 2)
      if (ends[i + 1] !== DELETED) yield bytes.subarray(at, ends[i]);
  }

  addTo(transaction: Transaction, family: Family): void {
    const { ends } = this;
    const key: Slice = this.bytes.subarray();
    const value: Slice = this.bytes.subarray();
    for (let i = 0, at = 0; i < ends.length; at = Math.max(ends[i]!, ends[i + 1]!), i += 2) {
      key.start = at;
      key.end = value.start = ends[i]!;
      value.end = ends[i + 1]!;
      if (value.end === DELETED) family.delete(transaction, key);
      else transaction.putSync(key, value);
    }
  }

  private append(part: Buffer): number {
    const end = this.used + part.length;
    if (end > this.bytes.length) {
      const larger = Buffer.allocUnsafeSlow(Math.max(end, this.bytes.length * 2));
      this.bytes.copy(larger, 0, 0, this.used);
      this.bytes = larger;
    }
    this.bytes.set(part, this.used);
    return (this.used = end);
  }
}
