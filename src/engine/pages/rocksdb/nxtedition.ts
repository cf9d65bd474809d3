/**
 * The binding `@nxtedition/rocksdb`, with RocksDB 9. On Linux it has a binary for x64 only.
 *
 * The package has no types of its own; its underscored methods are its synchronous interface.
 */
import { createRequire } from 'node:module';
import { BLCKSZ } from '../../page/constants.js';
import {
  AFTER_LAST_KEY,
  UNLIMITED,
  type Binding,
  type NativeBatch,
  type NativeStore,
  type ReadMode,
  type ReadResult,
  type StoreOptions,
} from './binding.js';
import { Flusher } from './nxtedition-flush.js';

interface LevelBatch {
  _put(key: Buffer, value: Buffer): void;
  _del(key: Buffer): void;
  _clear(): void;
  _writeSync(options: { sync: boolean }): void;
  readonly length: number;
}

interface LevelQuery {
  gte: Buffer;
  lt: Buffer;
  limit: number;
  highWaterMarkBytes: number;
  values: boolean;
  keyEncoding: 'buffer';
  valueEncoding: 'buffer';
  fillCache: boolean;
  asyncIO: boolean;
}

interface Level {
  open(options: Record<string, unknown>): Promise<void>;
  close(): Promise<void>;
  batch(): LevelBatch;
  detachResource(resource: LevelBatch): void;
  querySync(query: LevelQuery): { rows: (Buffer | undefined)[]; finished: boolean };
  _getManySync(keys: Buffer[], options: { valueEncoding: 'buffer' }): (Buffer | undefined | null)[];
  _clear(options: { gte: Buffer; lt: Buffer }, done: (err: Error | null) => void): void;
  getProperty(name: string): string;
}

/** The binding takes the size modulo 2^32. */
const CACHE_BYTES_MAX = 0xffff_ffff;
/** A purged range then weighs about fifty times its size; see purgeInSteps(). */
const DELETIONS_PER_ROW = 24;
/** About two milliseconds. */
const DELETIONS_PER_STEP = 1024;

/** Throws if the package is not installed, or its binary cannot be loaded. */
export function loadNxtedition(): Binding {
  const { RocksLevel } = createRequire(import.meta.url)('@nxtedition/rocksdb') as {
    RocksLevel: new (dir: string, options: Record<string, unknown>) => Level;
  };
  return {
    name: 'nxtedition',
    async open(dir: string, options: StoreOptions): Promise<NativeStore> {
      const db = new RocksLevel(dir, {});
      await db.open(levelOptions(options)).catch((err: unknown) => {
        throw err instanceof Error && err.cause !== undefined ? err.cause : err;
      });
      return new LevelStore(db, dir, options);
    },
  };
}

function levelOptions({ memtableBytes, blockCacheBytes }: StoreOptions): Record<string, unknown> {
  return {
    createIfMissing: true,
    // Level compaction leaves the two youngest levels uncompressed and zstd for the rest: little work on what
    // is soon merged away.
    compaction: 'level',
    // False leaves zstd at those levels, but without a dictionary: training one for each file costs more than
    // compressing it, and blocks of this size gain little by it.
    compression: false,
    memtableMemoryBudget: memtableBytes,
    cacheSize: Math.min(blockCacheBytes, CACHE_BYTES_MAX),
    // Two page images a block: smaller blocks make the index large, larger ones waste reads of single pages.
    blockSize: 16384,
    // RocksDB's own WAL is written on our thread, and read only after a crash.
    walCompression: false,
    parallelism: 2,
  };
}

/** A prefix of keys that sort just before `key`. */
function keyBefore(key: Buffer): Buffer {
  const last = key.findLastIndex((byte) => byte > 0);
  const before = Buffer.alloc(2 * key.length, 0xff);
  key.copy(before, 0, 0, last + 1);
  before[last]!--;
  return before;
}

class Batch implements NativeBatch {
  constructor(private readonly batch: LevelBatch) {}

  put(key: Buffer, value: Buffer): void {
    this.batch._put(key, value);
  }

  delete(key: Buffer): void {
    this.batch._del(key);
  }

  clear(): void {
    this.batch._clear();
  }

  write(sync: boolean): void {
    this.batch._writeSync({ sync });
  }

  get length(): number {
    return this.batch.length;
  }
}

class LevelStore implements NativeStore {
  private readonly query: LevelQuery = {
    gte: Buffer.alloc(0),
    lt: Buffer.alloc(0),
    limit: UNLIMITED,
    highWaterMarkBytes: UNLIMITED,
    values: true,
    keyEncoding: 'buffer',
    valueEncoding: 'buffer',
    fillCache: true,
    asyncIO: false,
  };

  private readonly flusher: Flusher;

  constructor(
    private readonly db: Level,
    dir: string,
    options: StoreOptions,
  ) {
    this.flusher = new Flusher(this, dir, options.memtableBytes, (err) => options.onError(err));
  }

  batch(): NativeBatch {
    const batch = this.db.batch();
    // Otherwise the batch would be kept, with all the memory that it ever had, until the store is closed.
    this.db.detachResource(batch);
    return new Batch(batch);
  }

  get(key: Buffer): Buffer | null {
    return this.db._getManySync([key], { valueEncoding: 'buffer' })[0] ?? null;
  }

  read(gte: Buffer, lt: Buffer, limit: number, bytes: number, mode: ReadMode): ReadResult {
    const { query } = this;
    query.gte = gte;
    query.lt = lt;
    query.limit = limit;
    query.highWaterMarkBytes = bytes;
    query.values = mode !== 'keys';
    query.fillCache = mode === 'rows';
    const result = this.db.querySync(query);
    if (query.values) return result as ReadResult;
    return { rows: result.rows.filter((row) => row !== undefined), finished: result.finished };
  }

  /**
   * One range tombstone, which costs nothing now and goes away with the rows when RocksDB merges its files.
   */
  deleteRange(gte: Buffer, lt: Buffer, failed: (err: Error) => void): void {
    this.db._clear({ gte, lt }, (err) => {
      if (err) failed(err);
    });
  }

  reclaim(bytes: number): void {
    this.flusher.deleted(bytes);
  }

  /**
   * RocksDB merges a file into the next level only while the files of its own level weigh more than that level's
   * target, which is a tenth of the next one and at least the memtables' budget. A range tombstone weighs as much
   * as it covers, so that much space would never come back. But the deletion of a single row weighs as much as two
   * average rows, even if the row does not exist. So such deletions are added inside the range.
   */
  *purgeInSteps(gte: Buffer, lt: Buffer, rows: number, failed: (err: Error) => void): Generator<void, void> {
    this.deleteRange(gte, lt, failed);
    const batch = this.batch();
    // A deletion that falls between the files of the next level is discarded, so both ends get some.
    for (const prefix of [gte, keyBefore(lt)]) {
      const key = Buffer.concat([prefix], prefix.length + 4);
      for (let i = 1; i <= (rows * DELETIONS_PER_ROW) / 2; i++) {
        key.writeUInt32BE(i, prefix.length);
        if (key.compare(gte) < 0 || key.compare(lt) >= 0) break;
        batch.delete(key);
        if (batch.length < DELETIONS_PER_STEP) continue;
        batch.write(false);
        batch.clear();
        yield;
      }
    }
    batch.write(false);
  }

  reclaimPurged(rows: number): void {
    this.flusher.deleted(rows * BLCKSZ * DELETIONS_PER_ROW);
  }

  deleteAllFrom(gte: Buffer, failed: (err: Error) => void): void {
    this.deleteRange(gte, AFTER_LAST_KEY, failed);
  }

  property(name: string): string {
    return this.db.getProperty(name);
  }

  close(): Promise<void> {
    this.flusher.stop();
    return this.db.close();
  }
}
