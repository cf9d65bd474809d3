/**
 * Frees space that RocksDB would keep. Page images lie in blob files, and such a file stays as long as one of its
 * pages does, or until it is among the oldest quarter. Only a compaction of the whole store rewrites them all. That is
 * done after the deletion of many short ranges, and when a small store has much garbage.
 */
import { randomInt } from 'node:crypto';
import { statfs } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { AFTER_LAST_KEY, FIRST_KEY } from './binding.js';
import type { Family } from './harper-family.js';
import { availableBytes } from '../../block-units.js';

/** A rewrite waits until the store has no more than this many rows for each deleted one, which bounds its cost. */
const ROWS_PER_DELETED = 32;
/** The old files stay until the rewrite ends. The free disk space that it needs, in sizes of the live rows. */
const SPACE_NEEDED = 1.25;
/**
 * Nodes on one disk find their garbage at the same moment, and each counts on the same free space. So unless that suffices
 * for this many rewrites, each waits for a random time of up to STAGGER_MS, and looks again.
 */
const NODES_ON_DISK = 3;
const STAGGER_MS = 5000;
/**
 * RocksDB keeps the garbage of about 16 flushes. That matters only for a store with fewer live bytes than this, whose
 * rewrite also ends before new tables pile up behind it.
 */
const SMALL_BYTES = 1024 * 1024 * 1024;
/** Such a store is rewritten when it has this share of its live bytes in garbage, and at least this many bytes. */
const GARBAGE_SHARE = 1 / 2;
const GARBAGE_BYTES_MIN = 16 * 1024 * 1024;

/** The count of deleted rows, in the second family. It lies beyond the keys that HiddenRanges reads there. */
const DELETED_KEY = Buffer.concat([AFTER_LAST_KEY, Buffer.from('deleted')]);

/** A rewrite occupies a thread of libuv's pool, which the WAL needs too. So the small stores of a process take turns. */
let isShrinking = false;

export class Rewriter {
  /** Stored in `records` until a rewrite has freed their space. */
  private deletedRows: number;
  private isWorking = false;
  private isStopped = false;

  constructor(
    private readonly rows: Family,
    private readonly records: Family,
    private readonly dir: string,
    private readonly onError: (err: unknown) => void,
  ) {
    this.deletedRows = records.get(DELETED_KEY)?.readDoubleLE() ?? 0;
    if (this.deletedRows > 0) this.start();
  }

  /** Counts deleted rows, and rewrites the store once they are enough. With 0, it retries what lacked the space. */
  deleted(rows: number): void {
    try {
      if (rows > 0) this.count(rows);
      this.start();
    } catch (err) {
      this.failed(err);
    }
  }

  /** Rewrites a small store with much garbage. If that is not possible now, the next flush tries again. */
  flushed(): void {
    if (this.isStopped || this.isWorking || isShrinking) return;
    const { live, garbage } = this.rows.bytes;
    if (live > SMALL_BYTES || garbage < Math.max(live * GARBAGE_SHARE, GARBAGE_BYTES_MIN)) return;
    isShrinking = true;
    this.rewrite(live)
      .catch(this.failed)
      .finally(() => (isShrinking = false));
  }

  stop(): void {
    this.isStopped = true;
  }

  private count(rows: number): void {
    const value = Buffer.alloc(8);
    value.writeDoubleLE(this.deletedRows + rows);
    this.records.write((transaction) => transaction.putSync(DELETED_KEY, value));
    this.deletedRows += rows;
  }

  private start(): void {
    if (this.isWorking) return;
    this.isWorking = true;
    this.work().catch(this.failed);
  }

  private readonly failed = (err: unknown): void => {
    if (!this.isStopped) this.onError(err); // closing cancels a compaction
  };

  private async hasSpaceFor(bytes: number): Promise<boolean> {
    return availableBytes(await statfs(this.dir)) >= bytes * SPACE_NEEDED;
  }

  /** Returns false if the disk lacks the space. */
  private async rewrite(liveBytes: number): Promise<boolean> {
    if (!(await this.hasSpaceFor(liveBytes))) return false;
    if (!(await this.hasSpaceFor(NODES_ON_DISK * liveBytes))) {
      await sleep(randomInt(STAGGER_MS), undefined, { ref: false });
      if (!this.isStopped && !(await this.hasSpaceFor(liveBytes))) return false;
    }
    if (!this.isStopped) await this.rows.rewrite(() => this.isStopped);
    return true;
  }

  private async work(): Promise<void> {
    const { rows } = this;
    try {
      while (!this.isStopped && this.deletedRows * ROWS_PER_DELETED > rows.count('estimate-num-keys')) {
        const kept = rows.count('estimate-num-keys');
        const { live, garbage } = rows.bytes;
        const { deletedRows } = this;
        const share = kept / (kept + deletedRows);
        if (await this.rewrite((live + garbage) * share)) {
          if (!this.isStopped) this.count(-deletedRows);
          continue;
        }
        // An ordinary compaction frees the rows that are not in blob files, and the oldest quarter of those. It also
        // finds out how much is garbage: often far more than the share of keys, so that a rewrite fits after all.
        const blobs = live > SMALL_BYTES ? rows.count('live-blob-file-size') / 4 : 0;
        if (!(await this.hasSpaceFor((rows.count('live-sst-files-size') + blobs) * share)) || this.isStopped)
          break;
        // Beforehand, so that a compaction that fills the disk is not repeated at the next opening.
        this.count(-deletedRows);
        await rows.compact(FIRST_KEY, AFTER_LAST_KEY, false);
      }
    } finally {
      this.isWorking = false;
    }
    this.flushed();
  }
}
