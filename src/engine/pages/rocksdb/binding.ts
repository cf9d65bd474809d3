/** What the page store needs from the binding of RocksDB. Its methods throw RocksDB's errors as they are. */
import type { RowMemory } from './row-memory.js';

export interface StoreOptions {
  readonly blockCacheBytes: number;
  /** The caller flushes a memtable when it has reached this size at the latest. */
  readonly memtableBytes: number;
  /** Receives errors from background work that outlives the call that started it. */
  onError(err: unknown): void;
}

/**
 * `rows` fills the block cache. `check` reads the same without doing so, and `keys` also leaves the values
 * out.
 */
export type ReadMode = 'rows' | 'check' | 'keys';

export interface ReadResult {
  /** Keys and values in turn, or keys alone. */
  readonly rows: Buffer[];
  /** False if a limit ended the read, so that more rows may follow. */
  readonly finished: boolean;
}

export interface NativeBatch {
  put(key: Buffer, value: Buffer): void;
  delete(key: Buffer): void;
  clear(): void;
  /** Atomic. Leaves the batch as it is. */
  write(sync: boolean): void;
  readonly length: number;
}

/** An open store. The methods of `Rocks` with the same names state the contract. */
export interface NativeStore {
  batch(): NativeBatch;
  get(key: Buffer): Buffer | null;
  read(gte: Buffer, lt: Buffer, limit: number, bytes: number, mode: ReadMode, memory?: RowMemory): ReadResult;
  flush(): Promise<void>;
  deleteRange(gte: Buffer, lt: Buffer): void;
  purgeInSteps(gte: Buffer, lt: Buffer): Generator<void, number>;
  reclaimPurged(rows: number): void;
  deleteAllFrom(gte: Buffer, failed: (err: Error) => void): void;
  property(name: string): string;
  close(): Promise<void>;
}

/** The suffix of a store's directory while its files are being removed. The next opening removes what is left. */
export const REMOVED = '.removed';

/** As `limit` or `bytes` of a read. */
export const UNLIMITED = 0x7fff_ffff;
/** All keys lie in [FIRST_KEY, AFTER_LAST_KEY). */
export const FIRST_KEY = Buffer.from([0]);
export const AFTER_LAST_KEY = Buffer.from([0xff]);
