/**
 * A store on the binding `@harperfast/rocksdb-js`, with RocksDB 11.
 *
 * RocksDB's own WAL is off, since it would repeat ours. So writes become durable by a flush, and a crash leaves those
 * up to the last flush. Logged writes must never be mixed in: recovery would add them, but not the writes between them.
 *
 * It reads the stores of RocksDB 9, which earlier releases used, and their WAL.
 */
import { existsSync, lstatSync, readlinkSync, realpathSync, renameSync, rmSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import path from 'node:path';
import { FIRST_KEY, REMOVED, UNLIMITED, type IsLastRow, type ReadMode, type ReadResult } from './binding.js';
import { closeGate, closeGateNow, openGate, type SharedStore } from './gate.js';
import { loadAddon, type Addon, type Database } from './addon.js';
import { CollectedBatch, Family, type LiveFile } from './family.js';
import { HiddenRanges } from './hidden-ranges.js';
import { Rewriter } from './rewriter.js';
import { blobFilesIn, findLeftovers, newerThanManifest, removeFiles, unusedOf } from './leftovers.js';
import type { RowMemory } from './row-memory.js';
import { makeWithParents } from '../../../base/absent-files.js';
import { guard } from '../../../base/guards.js';
import { checkPlaces } from '../../../base/held-paths.js';
import { syncPathNow } from '../../../base/sync-path.js';

/** The column family of HiddenRanges. Existing stores have data under this name. */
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

/** A memtable grows in blocks, and an idle store keeps one. */
const ARENA_BLOCK_MAX = 1024 * 1024;
/** How long this thread blocks until the others have let go of a store. */
const LET_GO_MS = 5000;
const NEVER_SET = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
let openings = 0;
const AT_ONCE = { allowWriteStall: true };

interface StoreOptions {
  readonly blockCacheBytes: number;
  /** The caller flushes a memtable when it has reached this size at the latest. */
  readonly memtableBytes: number;
  /** Receives errors from background work that outlives the call that started it. */
  onError(err: unknown): void;
}

/** An open store. It throws RocksDB's errors as they are; the methods of `Rocks` with the same names state the contract. */
export type NativeStore = Pick<RocksDbStore, keyof RocksDbStore>;
export type NativeBatch = Pick<CollectedBatch, 'put' | 'delete' | 'clear' | 'write' | 'length'>;

/** An object, so that tests can make its calls fail. */
export const binding = {
  /** Opens or creates. */
  open: (dir: string, options: StoreOptions): NativeStore =>
    new RocksDbStore(loadAddon(), path.resolve(dir), options),
};

/**
 * If close() has left RocksDB open, as after a failed write, only destroy() ends it. So the files are moved out of its
 * reach meanwhile. The memtables are lost, as in a crash. A call that was interrupted is completed by the next.
 */
function forceClose(dir: string): void {
  // destroy() follows symbolic links, so it would not be enough to move one.
  const real = followLinks(dir);
  const db = stuck.get(dir);
  if (db) {
    if (existsSync(real)) renameSync(real, real + CLOSING);
    db.destroy();
    stuck.delete(dir);
  }
  if (!existsSync(real + CLOSING)) return;
  renameSync(real + CLOSING, real);
  syncPathNow(path.dirname(real));
}

/** Unlike realpath(), it also follows a link whose target is missing. */
function followLinks(file: string): string {
  // This throws for links that form a loop.
  if (statSync(file, { throwIfNoEntry: false })) return realpathSync.native(file);
  if (!lstatSync(file, { throwIfNoEntry: false })) return file;
  return followLinks(path.resolve(realpathSync.native(path.dirname(file)), readlinkSync(file)));
}

function familyOptions(name: string, { memtableBytes }: StoreOptions): Record<string, unknown> {
  return {
    name,
    mode: 'optimistic',
    disableWAL: true,
    // The add-on refuses a second handle whose compression differs from the stored one.
    ...(name === SECOND_FAMILY ? { compression: 'zstd', compressionLevel: 1 } : { compression: 'lz4' }),
    // A flush of RocksDB's own just before the caller's would leave that one almost nothing to write.
    writeBufferSize: Math.floor(memtableBytes * 1.25),
    arenaBlockSize: Math.min(Math.floor(memtableBytes / 32), ARENA_BLOCK_MAX),
    maxWriteBufferNumber: 6,
    // Page images go to blob files, so that compactions seldom copy them.
    minBlobSize: 2048,
    // The minimum history for conflict checks; 0 would mean the maximum.
    maxWriteBufferSizeToMaintain: 1,
    // Pages are found by range reads, which use no Bloom filter. Nor would a scrub find damage in one.
    bloomFilterBitsPerKey: 0,
    parallelismThreads: 2,
    infoLogLevel: 5,
  };
}

interface Opened {
  readonly rows: Family;
  readonly records: Family;
  readonly hidden: HiddenRanges;
  readonly rewriter: Rewriter;
  readonly shared: SharedStore;
}

class RocksDbStore {
  private opened: Opened | null = null;
  /** RocksDB's count of its failed background work, when that was last looked at. */
  private errors = 0;

  constructor(
    private readonly addon: Addon,
    private readonly dir: string,
    private readonly options: StoreOptions,
  ) {
    // The add-on would share an open store, whereas RocksDB itself refuses to open it twice.
    if (openStores.has(dir)) throw new Error(`IO error: lock held by this process: ${dir}/LOCK`);
    this.openNow();
  }

  get shared(): SharedStore {
    return this.parts.shared;
  }

  batch(): NativeBatch {
    return new CollectedBatch((batch, sync) => {
      const { rows, hidden } = this.parts;
      if (!hidden.isEmpty) for (const key of batch.keysPut()) hidden.uncover(key);
      rows.write((transaction) => batch.addTo(transaction, rows));
      if (!sync) return;
      checkPlaces();
      rows.db.flushSync(AT_ONCE);
    });
  }

  get(key: Buffer): Buffer | null {
    const { rows, hidden } = this.parts;
    return hidden.hides(key) ? null : rows.get(key);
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
    const { rows, hidden } = this.parts;
    return (hidden.isEmpty ? rows : hidden).read(gte, lt, limit, bytes, mode, memory, isLast);
  }

  async flush(): Promise<void> {
    const { parts, dir } = this;
    const { rows, records, rewriter } = parts;
    checkPlaces();
    // RocksDB does not report the failure of a compaction that it has begun by itself.
    const leftovers = findLeftovers(dir, [rows, records]);
    await new Promise<void>((resolve, reject) => rows.db.flush(resolve, reject, AT_ONCE));
    if (this.opened === parts) removeFiles(dir, leftovers);
    rewriter.flushed();
  }

  /** Frees what a failed flush or compaction has written. That needs no space, and works after a failed write. */
  removeLeftovers(): void {
    const { rows, records } = this.parts;
    removeFiles(this.dir, newerThanManifest(this.dir, findLeftovers(this.dir, [rows, records])));
  }

  deleteRange(gte: Buffer, lt: Buffer): void {
    this.parts.hidden.delete(gte, lt);
  }

  purgeInSteps(gte: Buffer, lt: Buffer): Generator<void, number> {
    return this.parts.hidden.deleteInSteps(gte, lt);
  }

  reclaimPurged(rows: number): void {
    this.removeLeftovers();
    if (this.keepsFailing()) this.options.onError(new Error('Compaction too large for the free space'));
    else this.parts.rewriter.deleted(rows);
  }

  reclaimWhenQuiet(): boolean {
    return this.parts.rewriter.settled();
  }

  isReclaiming(): boolean {
    return this.opened?.rewriter.isWorking ?? false;
  }

  /**
   * RocksDB silently repeats a compaction of its own that lacks the space. It counts as running all that time, so what
   * it has written can be removed only after the store has stopped.
   */
  private keepsFailing(): boolean {
    const { rows } = this.parts;
    const before = this.errors;
    this.errors = rows.count('background-errors');
    return before > 0 && this.errors > before && blobFilesIn(this.dir).length > rows.count('num-blob-files');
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
      // Before that ends, the next store may take the place of this one.
      rm(removed, { recursive: true, force: true, maxRetries: 3 }).catch(failed);
    } catch (err) {
      process.nextTick(failed, err);
    }
  }

  liveFiles(): LiveFile[] {
    return this.opened ? [...this.opened.rows.files, ...this.opened.records.files] : [];
  }

  property(name: string): string {
    return this.opened?.rows.db.getDBProperty(name) ?? '';
  }

  async close(): Promise<void> {
    const { hidden, rewriter, shared } = this.parts;
    hidden.stop();
    rewriter.stop();
    const letGo = closeGate(shared.gate);
    try {
      // Otherwise closing would flush on this thread.
      await this.flush();
    } finally {
      await letGo;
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
    checkPlaces();
    forceClose(dir);
    makeWithParents(dir, 0o777);
    const families: Family[] = [];
    const blobs = blobFilesIn(dir);
    try {
      openStores.set(dir, options.blockCacheBytes);
      this.resizeCache();
      for (const name of ['default', SECOND_FAMILY])
        families.push(new Family(addon, dir, familyOptions(name, options)));
      const [rows, records] = families as [Family, Family];
      removeFiles(dir, unusedOf(blobs, families));
      const onError = (err: unknown): void => options.onError(err);
      const rewriter = new Rewriter(rows, records, dir, onError);
      const hidden = new HiddenRanges(rows, records, () => rewriter.rewriteIfMostlyGarbage(), onError);
      this.opened = {
        rows,
        records,
        hidden,
        rewriter,
        shared: { dir, opening: ++openings, gate: openGate() },
      };
    } catch (err) {
      this.release(families);
      throw err;
    }
  }

  private closeNow(): void {
    const { rows, records, hidden, rewriter, shared } = this.parts;
    if (!closeGateNow(shared.gate, LET_GO_MS))
      throw new Error(`IO error: a read of ${this.dir} has not ended within ${LET_GO_MS} ms`);
    this.opened = null;
    hidden.stop();
    rewriter.stop();
    this.release([rows, records]);
  }

  private release(families: Family[]): void {
    checkPlaces();
    openStores.delete(this.dir);
    this.resizeCache();
    for (const family of families) this.closeHandle(family);
    if (families[0]) this.finishClosing(families[0]);
    forceClose(this.dir);
  }

  private closeHandle({ db }: Family): void {
    try {
      db.close();
    } catch {
      stuck.set(this.dir, db); // its error is that of an earlier write
    }
  }

  /**
   * The add-on skips the close, without an error, while a thread of RocksDB reports the end of a flush. The next
   * opening would then get the old store, whatever the directory has by then. Closing a new handle makes it try again.
   */
  private finishClosing(closed: Family): void {
    const { addon, dir, options } = this;
    const isOpen = (): boolean =>
      !stuck.has(dir) && addon.registryStatus().some((store) => store.path === dir);
    const endMs = performance.now() + LET_GO_MS;
    while (guard('RocksDB stays open after its last handle', isOpen())) {
      Atomics.wait(NEVER_SET, 0, 0, 1);
      if (performance.now() < endMs)
        this.closeHandle(new Family(addon, dir, familyOptions('default', options)));
      else stuck.set(dir, closed.db);
    }
  }

  private resizeCache(): void {
    const blockCacheSize = [...openStores.values()].reduce((sum, bytes) => sum + bytes, 0);
    if (blockCacheSize > 0) this.addon.config({ blockCacheSize });
  }
}
