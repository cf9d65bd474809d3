/**
 * The binding `@harperfast/rocksdb-js`, with RocksDB 11. It has binaries for x64 and arm64.
 *
 * It reads the stores of RocksDB 9, but writes tables in a format that RocksDB 9 considers corrupt, and has
 * no option for that. So a store is marked before this binding opens it, and must use this binding from then
 * on.
 */
import { closeSync, existsSync, mkdirSync, openSync, renameSync, rmSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import path from 'node:path';
import {
  FIRST_KEY,
  REMOVED,
  UNLIMITED,
  type Binding,
  type NativeBatch,
  type NativeStore,
  type ReadMode,
  type ReadResult,
  type StoreOptions,
} from './binding.js';
import { loadAddon, type Addon, type Database } from './harper-addon.js';
import { CollectedBatch, Family } from './harper-family.js';
import { HiddenRanges } from './harper-ranges.js';
import { Rewriter } from './harper-rewrite.js';
import { syncPathNow } from '../../sync-path.js';

const MARK_FILE = 'ROCKSDB-11';
/**
 * The column family of HiddenRanges. Releases without this binding do not know the marker, but they refuse a
 * store with a second family before they read a table, and their message shows this name.
 */
const SECOND_FAMILY = 'needs-a-later-release-of-openaurora';
/** The suffix of the store's directory while RocksDB is forced to close. */
const CLOSING = '.closing';

/**
 * The size of the block cache that each open store has asked for, by directory. The process has one cache for
 * all.
 */
const openStores = new Map<string, number>();
/** Handles whose RocksDB has refused to close, by directory. */
const stuck = new Map<string, Database>();

/** Whether only this binding can open the store. */
export const needsHarper = (dir: string): boolean =>
  [dir, dir + CLOSING].some((place) => existsSync(path.join(place, MARK_FILE)));

/** Throws if the package is not installed, or its binary cannot be loaded. */
export function loadHarper(): Binding {
  const addon = loadAddon();
  return {
    name: 'harper',
    open: async (dir, options) => new HarperStore(addon, path.resolve(dir), options),
  };
}

function mark(dir: string): void {
  const file = path.join(dir, MARK_FILE);
  if (existsSync(file)) return;
  mkdirSync(dir, { recursive: true });
  closeSync(openSync(file, 'w'));
  syncPathNow(dir);
}

/**
 * After a failed write the add-on closes RocksDB only by destroy(), so the files are moved out of its reach
 * meanwhile. RocksDB's WAL has all that was written, as after a crash. A call that was interrupted is
 * completed by the next.
 */
function forceClose(dir: string): void {
  const db = stuck.get(dir);
  if (db) {
    if (existsSync(dir) && !existsSync(dir + CLOSING)) renameSync(dir, dir + CLOSING);
    db.destroy();
    stuck.delete(dir);
  }
  if (!existsSync(dir + CLOSING)) return;
  renameSync(dir + CLOSING, dir);
  syncPathNow(path.dirname(dir));
}

function familyOptions(name: string, { memtableBytes }: StoreOptions): Record<string, unknown> {
  return {
    name,
    mode: 'optimistic',
    compression: 'zstd',
    compressionLevel: 1,
    // The sizes that the other binding derives from its budget.
    writeBufferSize: Math.floor(memtableBytes / 4),
    maxWriteBufferNumber: 6,
    // The minimum history for conflict checks; 0 would mean the maximum.
    maxWriteBufferSizeToMaintain: 1,
    parallelismThreads: 2,
    infoLogLevel: 5,
  };
}

interface Opened {
  readonly rows: Family;
  readonly records: Family;
  readonly hidden: HiddenRanges;
  readonly rewriter: Rewriter;
}

class HarperStore implements NativeStore {
  private opened: Opened | null = null;

  constructor(
    private readonly addon: Addon,
    private readonly dir: string,
    private readonly options: StoreOptions,
  ) {
    // The add-on would share an open store, whereas RocksDB itself refuses to open it twice.
    if (openStores.has(dir)) throw new Error(`IO error: lock held by this process: ${dir}/LOCK`);
    this.openNow();
  }

  batch(): NativeBatch {
    return new CollectedBatch((batch, sync) => {
      const { rows, hidden } = this.parts;
      if (!hidden.isEmpty) for (const key of batch.keysPut()) hidden.uncover(key);
      rows.write((transaction) => batch.addTo(transaction));
      if (sync) rows.db.syncWalSync();
    });
  }

  get(key: Buffer): Buffer | null {
    const { rows, hidden } = this.parts;
    return hidden.hides(key) ? null : rows.get(key);
  }

  read(gte: Buffer, lt: Buffer, limit: number, bytes: number, mode: ReadMode): ReadResult {
    const { rows, hidden } = this.parts;
    return (hidden.isEmpty ? rows : hidden).read(gte, lt, limit, bytes, mode);
  }

  deleteRange(gte: Buffer, lt: Buffer, failed: (err: Error) => void): void {
    try {
      this.parts.hidden.delete(gte, lt);
    } catch (err) {
      process.nextTick(failed, err);
    }
  }

  /** HiddenRanges counts the rows that it deletes, and compacts by itself. */
  reclaim(): void {}

  purgeInSteps(gte: Buffer, lt: Buffer): Generator<void, void> {
    return this.parts.hidden.deleteInSteps(gte, lt);
  }

  reclaimPurged(rows: number): void {
    this.parts.rewriter.deleted(rows);
  }

  /** Begins a new store, since deleting row by row would read all of the old one. */
  deleteAllFrom(gte: Buffer, failed: (err: Error) => void): void {
    const removed = this.dir + REMOVED;
    try {
      const kept = this.read(FIRST_KEY, gte, UNLIMITED, UNLIMITED, 'check').rows;
      rmSync(removed, { recursive: true, force: true });
      this.closeNow();
      renameSync(this.dir, removed);
      this.openNow();
      syncPathNow(path.dirname(this.dir));
      const batch = this.batch();
      for (let i = 0; i < kept.length; i += 2) batch.put(kept[i]!, kept[i + 1]!);
      batch.write(true);
      rm(removed, { recursive: true, force: true }).catch(failed);
    } catch (err) {
      process.nextTick(failed, err);
    }
  }

  property(name: string): string {
    return this.opened?.rows.db.getDBProperty(name) ?? '';
  }

  async close(): Promise<void> {
    const { rows, hidden, rewriter } = this.parts;
    hidden.stop();
    rewriter.stop();
    try {
      // Otherwise closing would flush on this thread.
      await new Promise<void>((resolve, reject) => rows.db.flush(resolve, reject));
    } finally {
      this.closeNow();
    }
  }

  private get parts(): Opened {
    if (this.opened) return this.opened;
    // Worded like RocksDB's own error, so that the node reopens the store.
    throw new Error(`IO error: ${this.dir} could not be opened after it was emptied`);
  }

  private openNow(): void {
    const { addon, dir, options } = this;
    forceClose(dir);
    mark(dir);
    const families: Family[] = [];
    try {
      openStores.set(dir, options.blockCacheBytes);
      this.resizeCache();
      for (const name of ['default', SECOND_FAMILY])
        families.push(new Family(addon, dir, familyOptions(name, options)));
      const [rows, records] = families as [Family, Family];
      const onError = (err: unknown): void => options.onError(err);
      const hidden = new HiddenRanges(rows, records, onError);
      this.opened = { rows, records, hidden, rewriter: new Rewriter(rows, dir, onError) };
    } catch (err) {
      this.release(families);
      throw err;
    }
  }

  private closeNow(): void {
    const { rows, records, hidden, rewriter } = this.parts;
    this.opened = null;
    hidden.stop();
    rewriter.stop();
    this.release([rows, records]);
  }

  private release(families: Family[]): void {
    openStores.delete(this.dir);
    this.resizeCache();
    for (const { db } of families)
      try {
        db.close();
      } catch {
        stuck.set(this.dir, db); // its error is that of an earlier write
      }
    forceClose(this.dir);
  }

  private resizeCache(): void {
    const blockCacheSize = [...openStores.values()].reduce((sum, bytes) => sum + bytes, 0);
    if (blockCacheSize > 0) this.addon.config({ blockCacheSize });
  }
}
