/**
 * The add-on of `@harperfast/rocksdb-js`, which comes in one package for each platform.
 *
 * The JavaScript of the main package is not used: it encodes keys and values, which the page store does
 * itself, and has dependencies with install scripts. These types describe the add-on of the exact version in
 * package.json.
 */
import { createRequire } from 'node:module';
import { DbError, errorMessage } from '../../../base/errors.js';
import { checkPlaces } from '../../../base/held-paths.js';
import { closeAllGatesNow } from './gate.js';

/** If a key or value has `start` and `end`, the add-on uses only that part. */
export type Slice = Buffer & { start?: number; end?: number };

export interface FlushOptions {
  /** If false, the flush first waits for compactions that are behind, without a limit. */
  readonly allowWriteStall: boolean;
}

/** A handle on one column family. Handles with the same path share one RocksDB. */
export interface Database {
  open(dir: string, options: Record<string, unknown>): void;
  /** Flushes first. If that fails, RocksDB stays open and the path is blocked until destroy(). */
  close(): void;
  /** Closes, and removes whatever is at the path. */
  destroy(): void;
  /** Writes the memtables of all column families, atomically. */
  flush(resolve: () => void, reject: (err: Error) => void, options: FlushOptions): void;
  flushSync(options: FlushOptions): void;
  /** `bottommost` also rewrites the last level, and the blob files that it refers to. */
  compact(
    resolve: () => void,
    reject: (err: Error) => void,
    start: Buffer,
    end: Buffer,
    bottommost: boolean,
  ): void;
  getSync(key: Buffer, flags: number): Buffer | undefined;
  getDBProperty(name: string): string | undefined;
  /** Iterators take their bounds from this buffer, and return keys in it. */
  setDefaultKeyBuffer(buffer: Buffer): void;
  setDefaultValueBuffer(buffer: Buffer): void;
  /** Iterators return the lengths of key and value in this buffer, as two 32-bit integers. */
  setIteratorState(buffer: Buffer): void;
}

export interface Transaction {
  putSync(key: Slice, value: Slice): void;
  removeSync(key: Slice): void;
  commitSync(): void;
  abort(): void;
}

export interface RowIterator {
  /** A row is returned as an object only if it does not fit into the shared buffers. */
  next(): number | { key: Buffer; value?: Buffer };
  return(): void;
}

export interface Addon {
  Database: new () => Database;
  Transaction: new (db: Database, options: { disableSnapshot: boolean }) => Transaction;
  Iterator: new (
    db: Database,
    flags: number,
    lowerEnd: number,
    upperStart: number,
    upperEnd: number,
    options: { fillCache: boolean; asyncIO: boolean },
  ) => RowIterator;
  config(settings: { blockCacheSize?: number; occValidation?: 'serial' }): void;
  /** Closes all stores. */
  shutdownOnExit(): boolean;
  /** The stores that are open in this process. */
  registryStatus(): readonly { readonly path: string }[];
  constants: {
    ALWAYS_CREATE_NEW_BUFFER_FLAG: number;
    ITERATOR_INCLUDE_VALUES_FLAG: number;
    ITERATOR_RESULT_FAST: number;
  };
}

const PACKAGE = `@harperfast/rocksdb-js-${process.platform}-${process.arch}-glibc`;
/** How long an exit waits for other threads to let go of the stores. */
const EXIT_MS = 2000;
let loaded: Addon | null = null;
let loadedFile = '';

/** Throws INSTALL_NATIVE. */
export function loadAddon(): Addon {
  if (loaded) return loaded;
  const addon = requireAddon();
  // One thread writes, so the pool of locks for parallel commits would only take memory.
  addon.config({ occValidation: 'serial' });
  // process.exit() runs no cleanup hooks, and RocksDB's threads must end before its static objects do.
  process.once('exit', () => {
    closeAllGatesNow(EXIT_MS);
    checkPlaces();
    addon.shutdownOnExit();
  });
  return (loaded = addon);
}

/** The file of the add-on, for joinAddon(). Throws INSTALL_NATIVE. */
export function addonFile(): string {
  loadAddon();
  return loadedFile;
}

/**
 * For another thread, while a store is open: returns the add-on that the main thread has loaded from `file`. An upgrade
 * may have replaced that file, and a second copy would open the stores a second time.
 */
export function joinAddon(file: string): Addon {
  const module = { exports: {} as Addon };
  process.dlopen(module, file);
  if (module.exports.registryStatus().length === 0)
    throw new Error(`${file} knows none of this node's stores`);
  return module.exports;
}

function requireAddon(): Addon {
  try {
    const require = createRequire(import.meta.url);
    loadedFile = require.resolve(PACKAGE);
    return require(loadedFile) as Addon;
  } catch (cause) {
    const reason = errorMessage(cause).trim().split('\n')[0];
    throw new DbError(
      'INSTALL_NATIVE',
      `RocksDB cannot be loaded on ${process.platform}-${process.arch}: ${reason}`,
      {
        cause,
        hint: 'Install OpenAurora again on this machine, without --omit=optional. See docs/start/INSTALL.md.',
      },
    );
  }
}
