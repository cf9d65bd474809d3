/**
 * Puts the changes of records into one RocksDB batch: page versions from block references, everything else
 * from effects. Nothing is read back from the store except newest fork sizes (cached), so a record costs a
 * few puts.
 */
import type { Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import { vmBlockOf } from '../../page/vm.js';
import { applyReplayable, changesBlock } from '../../redo/index.js';
import type { ChangedBlock, PlainRecord } from '../../redo/plain-record.js';
import { ForkNumber, type BlockRef, type RelFileLocator, type WalRecord } from '../../wal/types.js';
import type { BatchBytes, PageState } from '../versions/pending-versions.js';
import type { ImageQueue } from './image-queue.js';
import type { Fork } from '../versions/forks.js';
import { Kind } from '../rows/keys.js';
import type { StoreParts } from '../parts.js';
import type { RocksBatch } from '../rows/rocks.js';
import { SlruWriter } from './slru-writer.js';
import { decodeStored } from '../rows/record-major.js';
import { hasSeparateData, recordLength, withDataOf } from './stored-record.js';
import { VersionPuts } from '../versions/version-puts.js';
import {
  appendVmClear,
  EMPTY_VALUE,
  encodeImage,
  hasCheckImages,
  isZeroPage,
  withoutCheckImages,
} from '../rows/values.js';

const FORKS = Object.values(ForkNumber);
/**
 * Up to this many blocks, a truncation writes a 'zero' version for each removed block; beyond it, one floor
 * (see forks.ts).
 */
const MAX_CUT_BLOCKS = 1024;
const MAX_FLOORS = 16;
/** Only a hash index skips more blocks at once, and vacuum never truncates one. */
const MAX_GAP_BLOCKS = 1024;

interface VmClears {
  readonly fork: Fork;
  readonly blkno: number;
  value: Buffer;
}

export class PageWriter {
  readonly slru: SlruWriter;
  private readonly puts: VersionPuts;
  private readonly dirty: Fork[] = [];
  private readonly vmClears: VmClears[] = [];
  /** The current image, and its stored form. */
  private readonly restored = Buffer.alloc(BLCKSZ);
  private readonly encoded = Buffer.alloc(BLCKSZ);

  constructor(
    private readonly parts: StoreParts,
    private readonly batch: RocksBatch,
    private readonly queue: ImageQueue,

    private readonly bytes: BatchBytes,
  ) {
    this.puts = new VersionPuts(bytes, parts.changes, (owner, page, weight) =>
      queue.heavy(owner as Fork, page, weight),
    );
    this.slru = new SlruWriter(parts, batch, this.puts, bytes, queue);
  }

  /** Puts a record's changes of the pages that it references. It lies at `record` in the batch's bytes. */
  blocks(rec: WalRecord, record: number): void {
    const { blocks } = rec;
    const { bytes } = this;
    const whole = hasCheckImages(rec) ? bytes.put(withoutCheckImages(rec)) : record;
    const isSeparate = hasSeparateData(rec);
    for (let i = 0; i < blocks.length; i++) {
      if (!changesBlock(rec, blocks[i]!)) continue;
      const value = isSeparate ? withDataOf(bytes, record, blocks.length, rec.mainData.length, i) : whole;
      this.change(blocks[i]!, rec.endLsn, value, rec, i);
    }
  }

  /** Like blocks() and endRecord(), for a plain record that ends at `at`. */
  plainBlocks({ blocks, blockCount, mainLength }: PlainRecord, record: number, at: Lsn): void {
    for (let i = 0; i < blockCount; i++) {
      // Only the first block has data.
      const value = i === 0 ? record : withDataOf(this.bytes, record, blockCount, mainLength, i);
      this.change(blocks[i]!, at, value, null, i);
    }
    if (this.dirty.length > 0) this.putForks();
  }

  vmClear(rel: RelFileLocator, heapBlk: number, bits: number): void {
    const fork = this.fork(rel, ForkNumber.vm);
    const blkno = vmBlockOf(heapBlk);
    // PostgreSQL would create the map page here, only to find its bits clear.
    if (!fork.exists || blkno >= fork.nblocks) return;
    const before = this.vmClears.find((entry) => entry.fork === fork && entry.blkno === blkno);
    if (before) before.value = appendVmClear(before.value, heapBlk, bits);
    else this.vmClears.push({ fork, blkno, value: appendVmClear(undefined, heapBlk, bits) });
  }

  vmTruncate(rel: RelFileLocator, nHeapBlocks: number, at: Lsn): void {
    const fork = this.fork(rel, ForkNumber.vm);
    const blkno = vmBlockOf(nHeapBlocks);
    if (!fork.exists || blkno >= fork.nblocks) return;
    const value = Buffer.allocUnsafe(4);
    value.writeUInt32LE(nHeapBlocks, 0);
    this.mapChange(fork, blkno, at, Kind.vmTruncate, value);
  }

  relCreate(rel: RelFileLocator, forkNumber: number, at: Lsn): void {
    const fork = this.fork(rel, forkNumber);
    if (fork.exists) return;
    fork.create(at);
    this.dirty.push(fork);
  }

  relDrop(rel: RelFileLocator, at: Lsn): void {
    for (const forkNumber of FORKS) {
      const fork = this.fork(rel, forkNumber);
      this.parts.forks.release(fork);
      if (!fork.exists) continue;
      fork.drop(at);
      this.dirty.push(fork);
    }
  }

  relTruncate(rel: RelFileLocator, forkNumber: number, nblocks: number, at: Lsn): void {
    const fork = this.fork(rel, forkNumber);
    if (!fork.exists || nblocks >= fork.nblocks) return;
    if (fork.nblocks - nblocks <= MAX_CUT_BLOCKS || fork.floors.length >= MAX_FLOORS) {
      for (let blkno = nblocks; blkno < fork.nblocks; blkno++) {
        this.changed(fork, blkno, at);
        if (!this.stores(fork, blkno)) continue;
        const page = this.queue.page(fork, blkno);
        this.put(fork, page, at, Kind.zero, 0, 0);
        this.queue.base(page);
      }
    } else {
      fork.addFloor(nblocks, at);
      fork.pages = null;
    }
    fork.cut(nblocks, at);
    this.dirty.push(fork);
  }

  /**
   * Puts a whole page (imports, copies of databases), in a buffer that may be used again. All zeros: only the
   * size counts.
   */
  page(rel: RelFileLocator, forkNumber: number, blkno: number, image: Readonly<Buffer>, at: Lsn): void {
    const fork = this.grown(rel, forkNumber, blkno, at);
    if (!this.stores(fork, blkno) || isZeroPage(image)) return;
    this.batch.put(fork.pageKey.setBlock(blkno).set(at, Kind.image), encodeImage(image, this.encoded));
    this.parts.counters.versionsWritten++;
  }

  /**
   * Puts a block that a compute wrote without logging it. It may arrive after the relation was dropped, and
   * must not recreate it. Only an unlogged relation, which has an init fork, gets such blocks in its main fork
   * and its visibility map.
   */
  unloggedBlock(rel: RelFileLocator, forkNumber: number, blkno: number, page: Buffer, at: Lsn): void {
    const owner = forkNumber === ForkNumber.fsm ? ForkNumber.main : ForkNumber.init;
    if (!this.fork(rel, owner).exists) return;
    const fork = this.grown(rel, forkNumber, blkno, at);
    if (this.stores(fork, blkno)) this.wholePage(fork, blkno, page, at);
  }

  /** Gives a fork of an unlogged relation its length. The blocks that this adds follow by unloggedBlock(). */
  unloggedLength(rel: RelFileLocator, forkNumber: number, nblocks: number, at: Lsn): void {
    if (!this.fork(rel, ForkNumber.init).exists) return;
    if (forkNumber === ForkNumber.main) this.relCreate(rel, forkNumber, at);
    this.relTruncate(rel, forkNumber, nblocks, at);
  }

  /** Makes the fork exist from `at` on, with at least `nblocks` blocks. */
  sized(rel: RelFileLocator, forkNumber: number, nblocks: number, at: Lsn): void {
    this.relCreate(rel, forkNumber, at);
    if (nblocks > 0) this.grown(rel, forkNumber, nblocks - 1, at).filled();
  }

  /** To be called after each record: puts the changes that were collected by page or fork. */
  endRecord(at: Lsn): void {
    if (this.vmClears.length > 0) this.putVmClears(at);
    if (this.dirty.length > 0) this.putForks();
    this.slru.endRecord(at);
  }

  /** Moves all pending versions into the batch. */
  flush(): void {
    this.puts.flush(this.batch);
  }

  /** Drops everything that is not written. */
  forget(): void {
    this.puts.forget();
    this.vmClears.length = 0;
    this.dirty.length = 0;
    this.slru.forget();
  }

  private putVmClears(at: Lsn): void {
    for (const { fork, blkno, value } of this.vmClears) this.mapChange(fork, blkno, at, Kind.vmClear, value);
    this.vmClears.length = 0;
  }

  private putForks(): void {
    for (const fork of this.dirty) if (fork.dirty) this.parts.forks.put(this.batch, fork);
    this.dirty.length = 0;
  }

  private fork(rel: RelFileLocator, fork: number): Fork {
    return this.parts.forks.current(rel, fork);
  }

  /** False for a block of a group that is not here. Its fork has the same size in all stores nevertheless. */
  private stores(fork: Fork, blkno: number): boolean {
    return this.parts.holdings.stores(fork.relNumber, fork.fork, blkno);
  }

  /** Records a change of a block, stored here or not, so that no cache answers with an older page. */
  private changed(fork: Fork, blkno: number, at: Lsn): void {
    fork.pagesChangedAt = at;
    if (fork.fork === ForkNumber.main) this.parts.names?.changes.note(fork, blkno, at);
  }

  /**
   * Returns the fork of a block that changes, first creating or extending it to include the block, as PostgreSQL's
   * recovery does.
   */
  private grown(rel: RelFileLocator, forkNumber: number, blkno: number, at: Lsn): Fork {
    const fork = this.parts.forks.current(rel, forkNumber);
    this.changed(fork, blkno, at);
    if (fork.exists && blkno < fork.nblocks) return fork;
    if (!fork.exists) fork.create(at);
    else if (blkno > fork.nblocks) this.markGap(fork, blkno, at);
    if (blkno >= fork.nblocks) fork.grow(blkno + 1, at);
    this.dirty.push(fork);
    return fork;
  }

  /**
   * Gives a 'zero' version to the blocks that a fork skips when it grows to include `end`, in groups that were
   * copied from another node. The copy lacks the versions of blocks that were truncated then. Without any, such a
   * block would look as if it had always been zeros to a read before the horizon (before-horizon.ts). The
   * versions lie just before the record, which may write these blocks too.
   */
  private markGap(fork: Fork, end: number, at: Lsn): void {
    const { holdings } = this.parts;
    if (holdings.striping === null) return;
    for (let blkno = fork.nblocks; blkno < Math.min(end, fork.nblocks + MAX_GAP_BLOCKS); blkno++)
      if (holdings.isCopiedSince(fork.relNumber, fork.fork, blkno, fork.since))
        this.batch.put(fork.versionKey(blkno).set(at - 1, Kind.zero), EMPTY_VALUE);
  }

  /**
   * Every change of a block that a record references is stored here. `value`: the position of the record to
   * store, in which the block is at `index`. `rec` is null unless the record has been decoded.
   */
  private change(block: ChangedBlock, at: Lsn, value: number, rec: WalRecord | null, index: number): void {
    const fork = this.grown(block, block.fork, block.blkno, at);
    if (!this.stores(fork, block.blkno)) return;
    if (block.applyImage) return this.image(fork, rec!, rec!.blocks[index]!);
    const page = this.queue.page(fork, block.blkno);
    const length = recordLength(this.bytes, value);
    this.put(fork, page, at, block.willInit ? Kind.init : Kind.delta, value, length);
    this.queue.recordDelta(fork, page, block.willInit, length);
    if (page.page !== null) this.queue.replay(page, rec ?? this.decoded(value, at), index);
  }

  private decoded(record: number, at: Lsn): WalRecord {
    return decodeStored(this.bytes.view(record, recordLength(this.bytes, record)), at);
  }

  private image(fork: Fork, rec: WalRecord, block: BlockRef): void {
    applyReplayable(this.restored, rec, block, this.parts.redo);
    this.wholePage(fork, block.blkno, this.restored, rec.endLsn);
  }

  private wholePage(fork: Fork, blkno: number, image: Readonly<Buffer>, at: Lsn): void {
    const stored = encodeImage(image, this.encoded);
    const page = this.queue.page(fork, blkno);
    this.put(fork, page, at, Kind.image, this.bytes.put(stored), stored.length);
    this.queue.pageImage(page, image, stored.length, at);
  }

  private mapChange(fork: Fork, blkno: number, at: Lsn, kind: number, value: Buffer): void {
    fork.pagesChangedAt = at;
    const page = this.queue.page(fork, blkno);
    this.put(fork, page, at, kind, this.bytes.put(value), value.length);
    this.queue.mapDelta(fork, page, at, kind, value);
  }

  private put(fork: Fork, page: PageState, at: Lsn, kind: number, value: number, length: number): void {
    this.puts.page(fork, page, at, kind, value, length);
    this.parts.counters.versionsWritten++;
  }
}
