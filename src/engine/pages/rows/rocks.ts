/**
 * The part of RocksDB that the page store needs: ordered batches and range reads, all synchronous. The store
 * is read and written on one thread, and a call costs a few microseconds, less than a promise and a trip
 * through the thread pool.
 *
 * A write that fails may have been applied all the same, or may appear at the next opening. So every later write is
 * refused until resume() or openAgain(), after which the caller must read its state from the store again.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../../base/absent-files.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import {
  AFTER_LAST_KEY,
  FIRST_KEY,
  REMOVED,
  UNLIMITED,
  type IsLastRow,
  type ReadMode,
  type ReadResult,
} from '../rocksdb/binding.js';
import type { SharedStore } from '../rocksdb/gate.js';
import { binding, type NativeBatch, type NativeStore } from '../rocksdb/native-store.js';
import type { RowMemory } from '../rocksdb/row-memory.js';
import type { OnStoreFault, StoreFault } from '../types.js';
import { flushSize, freeBytes, isBulkWrite, memtableBudget } from './memtables.js';

/**
 * Keys and values of a range read: rows[0] key, rows[1] value, rows[2] key, ... Each buffer is the caller's
 * own.
 */
export type Rows = Buffer[];

/**
 * Writes collected for one atomic write. Keys and values are copied by put(): their buffers may be reused at
 * once.
 */
export class RocksBatch {
  private native: NativeBatch | null = null;
  private opening = 0;

  constructor(private readonly rocks: Rocks) {}

  put(key: Buffer, value: Buffer): void {
    this.batch.put(key, value);
  }

  delete(key: Buffer): void {
    this.batch.delete(key);
  }

  get length(): number {
    return this.batch.length;
  }

  clear(): void {
    if (this.native && this.opening === this.rocks.openings) this.native.clear();
    else this.native = null;
  }

  /**
   * Writes all or nothing, after every batch written before it, and empties the batch. Without `sync` it
   * is lost if the process dies, or the store is reopened after an error, before the next flush; what survives is a
   * prefix of the writes. With `sync` the thread waits for a flush, which Rocks.flush() beforehand keeps short. After
   * an error it is unknown whether the batch was written.
   */
  write(sync: boolean): void {
    const { batch } = this;
    this.rocks.write(() => batch.write(sync));
    batch.clear();
    this.rocks.written();
  }

  /** A batch belongs to one opening of the store: its content is lost when the store is reopened. */
  private get batch(): NativeBatch {
    if (this.native && this.opening === this.rocks.openings) return this.native;
    this.opening = this.rocks.openings;
    return (this.native = this.rocks.nativeBatch());
  }
}

interface RocksSizes {
  readonly blockCacheBytes: number;
  /** A minimum: a large store gets more. */
  readonly memtableBytes: number;
  /** Files that the process may have open. Default: no limit. */
  readonly maxFiles?: number;
}

interface Reopening {
  /** The directory of a store that takes the place of the one that is set aside. */
  readonly replacement?: string | undefined;
  /** Called when the directory has been set aside, whatever fails after that. */
  readonly onMoved?: () => void;
  /** Called before anything else can read the opened store. If it throws, the store stays unusable. */
  readonly onOpen?: () => void;
}

const CLEAR_CHUNK = 1000;

export class Rocks {
  /** Counts openings, and calls of resume() that have succeeded. */
  openings = 0;
  /** Called after each batch while the memtable is due for flush(). RocksDB itself flushes only a much larger one. */
  onFull: (() => void) | null = null;
  /** The size at which the memtable is due. */
  flushBytes = Infinity;
  /** The upper limit of `flushBytes`. */
  memtableBytes = 0;
  private native: NativeStore | null = null;
  private flushBegunMs = performance.now();
  /** The reason why writes are refused. */
  private failure: DbError | null = null;

  private constructor(
    readonly dir: string,
    private readonly sizes: RocksSizes,
    private readonly onFault: OnStoreFault,
  ) {}

  /**
   * Opens or creates. Throws NODE_STORE_OPEN (locked by another process, no permission), PAGE_STORE_DAMAGED,
   * NODE_DISK_FULL, INSTALL_NATIVE. `onFault` is called for later faults, before the failing call throws.
   */
  static async open(dir: string, sizes: RocksSizes, onFault: OnStoreFault = () => undefined): Promise<Rocks> {
    const rocks = new Rocks(dir, sizes, onFault);
    rocks.native = await rocks.openNative();
    return rocks;
  }

  /** False from a failed write or opening until the store is resumed or reopened. */
  get isWritable(): boolean {
    return this.native !== null && this.failure === null;
  }

  /** Throws the error of the write that has failed, or NODE_STORE_BUSY. */
  assertWritable(): void {
    if (!this.isWritable) throw this.failure ?? this.busy();
  }

  /**
   * Accepts writes again if RocksDB does, without closing it: after a lack of space it may recover by itself. All
   * that it shows is then durable. Returns false if it has to be reopened. `onOpen`: see Reopening.
   */
  resume(onOpen?: () => void): boolean {
    const { native, failure } = this;
    if (native === null) return false;
    try {
      native.removeLeftovers();
      const probe = native.batch();
      probe.delete(AFTER_LAST_KEY);
      probe.write(true);
      this.openings++;
      this.failure = null;
      onOpen?.();
      return true;
    } catch {
      this.failure ??= failure; // which has been reported
      return false;
    }
  }

  /**
   * Closes and reopens the store, because RocksDB refuses all writes after some errors. With `setAside`, the
   * directory is first moved there, replacing any earlier one. The store then starts empty, or as the one in
   * `replacement`. Meanwhile all calls throw NODE_STORE_BUSY. Throws like open(), and then leaves the store closed.
   */
  async openAgain(setAside: string | null, { replacement, onMoved, onOpen }: Reopening = {}): Promise<void> {
    await this.close();
    try {
      if (setAside !== null && existsSync(this.dir)) {
        await fs.rm(setAside, { recursive: true, force: true });
        await fs.rename(this.dir, setAside).finally(() => existsSync(this.dir) || onMoved?.());
      }
      if (replacement !== undefined) await fs.rename(replacement, this.dir);
      this.native = await this.openNative();
      this.openings++;
      this.failure = null;
      onOpen?.();
    } catch (err) {
      await this.close();
      // Whether it is damaged shows when it is opened the next time.
      this.refuseWrites(isDbError(err, 'NODE_DISK_FULL') ? { fault: 'space', err } : refusal(err, this.dir));
      throw err;
    }
  }

  private async openNative(): Promise<NativeStore> {
    const { sizes, dir } = this;
    const memtableBytes = await memtableBudget(dir, sizes.memtableBytes, sizes.maxFiles ?? Infinity);
    this.memtableBytes = memtableBytes;
    const onError = (err: unknown): void => void this.writeFailed(err);
    try {
      await fs.rm(dir + REMOVED, { recursive: true, force: true });
      const free = await freeBytes(dir);
      const native = binding.open(dir, { blockCacheBytes: sizes.blockCacheBytes, memtableBytes, onError });
      this.sizeFlushes(native, free);
      return native;
    } catch (cause) {
      if (isDbError(cause, 'INSTALL_NATIVE')) throw cause;
      const fault = faultOf(cause, dir);
      if (fault && fault.fault !== 'refused') throw fault.err;
      throw new DbError('NODE_STORE_OPEN', `cannot open the page store in ${dir}: ${errorMessage(cause)}`, {
        cause,
        hint: 'Is another storage node running in this directory? If not, check that it is writable, and check the limit on open files.',
      });
    }
  }

  batch(): RocksBatch {
    return new RocksBatch(this);
  }

  /** For RocksBatch only. */
  nativeBatch(): NativeBatch {
    return this.db.batch();
  }

  /** Runs a call that writes. For RocksBatch only. */
  write<T>(work: () => T): T {
    this.assertWritable();
    try {
      return work();
    } catch (err) {
      throw this.writeFailed(err);
    }
  }

  /** For RocksBatch only. */
  written(): void {
    if (this.activeBytes >= this.flushBytes) this.onFull?.();
  }

  private get activeBytes(): number {
    return Number(this.property('rocksdb.cur-size-active-mem-table'));
  }

  /** Makes all earlier writes durable, in another thread. Throws like a write, also if the store is reopened meanwhile. */
  async flush(): Promise<void> {
    const db = this.write(() => this.db);
    const isBulk = isBulkWrite(this.activeBytes, performance.now() - this.flushBegunMs);
    this.flushBegunMs = performance.now();
    let free: number;
    try {
      [free] = await Promise.all([freeBytes(this.dir), db.flush()]);
    } catch (err) {
      throw this.native === db ? this.writeFailed(err) : this.busy();
    }
    if (this.native !== db) throw this.busy();
    this.sizeFlushes(db, free, isBulk);
    this.assertWritable();
  }

  private sizeFlushes(db: NativeStore, free: number, isBulk = false): void {
    const bytesOf = (files: string): number => Number(db.property(`rocksdb.live-${files}-size`));
    const stored = isBulk ? Infinity : bytesOf('sst-files') + bytesOf('blob-file');
    this.flushBytes = flushSize(this.memtableBytes, stored, free);
  }

  private writeFailed(err: unknown): DbError {
    return this.refuseWrites(faultOf(err, this.dir) ?? refusal(err, this.dir));
  }

  private refuseWrites({ fault, err }: Fault): DbError {
    this.failure = err;
    this.onFault(fault, err);
    return err;
  }

  /**
   * If the error of a read is a fault of the store, reports it to `onFault` and throws it as a DbError. Otherwise
   * rethrows it.
   */
  private failed(err: unknown): never {
    const found = faultOf(err, this.dir);
    if (!found) throw err;
    // A damaged store continues as far as it can.
    if (found.fault !== 'damage') throw this.refuseWrites(found);
    this.onFault(found.fault, found.err);
    throw found.err;
  }

  private get db(): NativeStore {
    if (this.native) return this.native;
    throw this.busy();
  }

  private busy(): DbError {
    return new DbError('NODE_STORE_BUSY', `the page store in ${this.dir} is being opened`);
  }

  /** For threads that read ahead of this one. Throws like a read. */
  get shared(): SharedStore {
    const { db } = this;
    try {
      return db.shared;
    } catch (err) {
      this.failed(err);
    }
  }

  /** Exact match, or null. */
  get(key: Buffer): Buffer | null {
    const { db } = this;
    try {
      return db.get(key);
    } catch (err) {
      this.failed(err);
    }
  }

  /**
   * Rows with gte <= key < lt in key order: at most `limit`, and no more once they hold over `bytes` bytes
   * (but at least one).
   */
  range(gte: Buffer, lt: Buffer, limit = UNLIMITED, bytes = UNLIMITED): Rows {
    return this.read(gte, lt, limit, bytes, 'rows').rows;
  }

  /** Like range() with `bytes`, but the rows lie in `memory`. Also says whether they reach to `lt`. */
  rangePart(
    gte: Buffer,
    lt: Buffer,
    bytes: number,
    fillsCache: boolean,
    memory: RowMemory,
    isLast?: IsLastRow,
  ): ReadResult {
    return this.read(gte, lt, UNLIMITED, bytes, fillsCache ? 'rows' : 'check', memory, isLast);
  }

  /**
   * Reads about `bytes` of keys and values from [gte, lt), which checks every block that they are in, without
   * caching any. Returns the key to continue at, null at the end.
   */
  verify(gte: Buffer, lt: Buffer, bytes: number): { next: Buffer | null; bytes: number } {
    const { rows, finished } = this.read(gte, lt, UNLIMITED, bytes, 'check');
    let seen = 0;
    for (const row of rows) seen += row.length;
    const last = rows.at(-2);
    return { next: finished || !last ? null : Buffer.concat([last, FIRST_KEY]), bytes: seen };
  }

  /**
   * Returns false, and reports damage to `onFault`, if a file is missing or too short. RocksDB notices that of a blob file
   * only when it reads it. The other files stay readable: they may have the last copy of some pages.
   */
  async hasAllFiles(): Promise<boolean> {
    const files = this.native?.liveFiles() ?? [];
    const found = await Promise.all(
      files.map(({ name }) => unlessAbsent(fs.stat(path.join(this.dir, name)), null)),
    );
    const short = files.filter(({ bytes }, i) => (found[i]?.size ?? 0) < bytes);
    if (short.length === 0) return true;
    // A compaction may have deleted them meanwhile.
    const live = new Set(this.native?.liveFiles().map(({ name }) => name));
    const lost = short.find(({ name }) => live.has(name));
    if (lost) this.onFault('damage', damaged(this.dir, `${lost.name} is missing or truncated`));
    return !lost;
  }

  /** Keys with gte <= key < lt in order, at most `limit`; the read does not fill the cache. */
  keys(gte: Buffer, lt: Buffer, limit: number): Buffer[] {
    return this.read(gte, lt, limit, UNLIMITED, 'keys').rows;
  }

  private read(
    gte: Buffer,
    lt: Buffer,
    limit: number,
    bytes: number,
    mode: ReadMode,
    memory?: RowMemory,
    isLast?: IsLastRow,
  ): ReadResult {
    const { db } = this;
    try {
      return db.read(gte, lt, limit, bytes, mode, memory, isLast);
    } catch (err) {
      this.failed(err);
    }
  }

  /**
   * Removes all keys with gte <= key < lt, in a time that does not depend on their number; their space is
   * freed later. In order with batches, unsynced like them.
   */
  deleteRange(gte: Buffer, lt: Buffer): void {
    this.write(() => this.db.deleteRange(gte, lt));
  }

  /**
   * Like deleteRange(), for one of many short ranges that lie between live rows, whose space RocksDB would not
   * free by itself. Nothing may be put into it before the last step, which returns the number of its rows. Call
   * reclaimPurged() after the last range.
   */
  *purgeInSteps(gte: Buffer, lt: Buffer): Generator<void, number> {
    const steps = this.db.purgeInSteps(gte, lt);
    for (const { db } = this; ; yield) {
      if (this.db !== db) throw new DbError('NODE_STORE_BUSY', `the page store in ${this.dir} was reopened`);
      const step = this.write(() => steps.next());
      if (step.done) return step.value;
    }
  }

  /**
   * Frees the garbage of a small store in the background, for a caller that expects no more writes. Returns false if it
   * has to be called again.
   */
  reclaimWhenQuiet(): boolean {
    return this.db.reclaimWhenQuiet();
  }

  /** Frees the space of `rows` purged or deleted rows in the background, unless it is only a little. */
  reclaimPurged(rows: number): void {
    this.db.reclaimPurged(rows);
  }

  /** Whether that is in progress. */
  get isReclaiming(): boolean {
    return this.native?.isReclaiming() ?? false;
  }

  /**
   * Like deleteRange() up to the last key, for a store that is about to be filled again. Only few keys may
   * lie before `gte`, and a crash during the call may remove them too. `failed` gets any error, after the call.
   */
  deleteAllFrom(gte: Buffer, failed: (err: Error) => void): void {
    const report = (err: Error): void => {
      this.writeFailed(err);
      failed(err);
    };
    this.write(() => this.db.deleteAllFrom(gte, report));
  }

  /** Removes everything. */
  clear(): void {
    const batch = this.batch();
    for (;;) {
      const rows = this.range(FIRST_KEY, AFTER_LAST_KEY, CLEAR_CHUNK);
      if (rows.length === 0) return;
      for (let i = 0; i < rows.length; i += 2) batch.delete(rows[i]!);
      batch.write(false);
    }
  }

  /**
   * A RocksDB property, e.g. "rocksdb.estimate-live-data-size"; empty if unknown, or while the store is
   * opened again.
   */
  property(name: string): string {
    return this.native?.property(name) ?? '';
  }

  /**
   * Safe to repeat. A close that fails still closes the store: what it could not write is lost, as in a
   * crash.
   */
  async close(): Promise<void> {
    const { native } = this;
    this.native = null;
    await native?.close().catch(() => undefined);
  }
}

interface Fault {
  readonly fault: StoreFault;
  readonly err: DbError;
}

/** Classifies an error of RocksDB; null if it is not a fault of the store. */
function faultOf(err: unknown, dir: string): Fault | null {
  const text = errorMessage(err);
  const code = (err as { code?: unknown } | null)?.code;
  if (/No space left on device|Disk quota exceeded|Compaction too large/i.test(text))
    return {
      fault: 'space',
      err: new DbError('NODE_DISK_FULL', `the page store in ${dir} cannot be written: ${text}`, {
        cause: err,
        hint: 'Free some disk space; the node then resumes automatically.',
      }),
    };
  if (
    code === 'LEVEL_CORRUPTION' ||
    /\bCorruption: |No such file or directory|Input\/output error/.test(text)
  )
    return { fault: 'damage', err: damaged(dir, text, err) };
  return /\bIO error/.test(text) ? refusal(err, dir) : null;
}

function damaged(dir: string, why: string, cause?: unknown): DbError {
  return new DbError('PAGE_STORE_DAMAGED', `the page store in ${dir} is damaged: ${why}`, {
    cause,
    hint: 'The node is rebuilt from its peers automatically. Check its disk.',
  });
}

function refusal(err: unknown, dir: string): Fault {
  return {
    fault: 'refused',
    err: new DbError(
      'NODE_STORE_REFUSED',
      `the page store in ${dir} cannot use its files: ${errorMessage(err)}`,
      {
        cause: err,
        hint: 'Check that the directory is writable, and check the limit on open files; the node then resumes automatically.',
      },
    ),
  };
}
