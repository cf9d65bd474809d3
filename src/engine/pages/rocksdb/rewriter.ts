/**
 * Frees space that RocksDB would keep. Page images lie in blob files, and such a file stays as long as one of its
 * pages does, or until it is among the oldest quarter. Only a compaction of the whole store rewrites them all. That is
 * done after the deletion of many short ranges, and when a small store has much garbage.
 */
import { randomInt } from 'node:crypto';
import { statfs } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { AFTER_LAST_KEY, FIRST_KEY } from './binding.js';
import type { Family } from './family.js';

/** A rewrite waits until the store has no more than this many rows for each deleted one, which bounds its cost. */
const ROWS_PER_DELETED = 32;
/** The old files stay until a compaction ends. The free disk space that it needs, in sizes of its output. */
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

interface Attempt {
  readonly deletedRows: number;
  readonly freeBytes: number;
}

/** The compaction that has not ended well in each directory. The store may have been opened again since. */
const unfinished = new Map<string, Attempt>();
/** A smaller change of the free space is no reason to try again. */
const CHANGE_BYTES = 4 * 1024 * 1024;

/** The size of a compaction's output is a guess. One that has filled the disk would do so again, unless something has changed. */
function hasFailed(dir: string, { deletedRows, freeBytes }: Attempt): boolean {
  const last = unfinished.get(dir);
  return last?.deletedRows === deletedRows && Math.abs(freeBytes - last.freeBytes) < CHANGE_BYTES;
}

function isMuchGarbage(live: number, garbage: number): boolean {
  return garbage >= Math.max(live * GARBAGE_SHARE, GARBAGE_BYTES_MIN);
}

export class Rewriter {
  /** Stored in `records` until a rewrite has freed their space. */
  private deletedRows: number;
  /** Whether it is freeing the space of deleted rows. */
  isWorking = false;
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
    if (live <= SMALL_BYTES && isMuchGarbage(live, garbage)) this.shrink(live);
  }

  /**
   * For a store whose writes have ceased. RocksDB finds the garbage behind deleted rows only in a compaction, and would
   * begin none, so that garbage is estimated. Returns false if the caller is to ask again, because another rewrite is running.
   */
  settled(): boolean {
    if (this.isWorking || isShrinking) return false;
    const { live, garbage } = this.rows.bytes;
    if (this.isStopped || live > SMALL_BYTES) return true;
    const hidden = Math.min(this.rows.deletedBytes, live);
    if (isMuchGarbage(live, garbage + hidden)) this.shrink(live);
    return true;
  }

  private shrink(live: number): void {
    isShrinking = true;
    this.rewrite(live)
      .catch(this.failed)
      .finally(() => (isShrinking = false));
  }

  /** A rewrite of a store of any size is worth it when it frees more than it writes. */
  async rewriteIfMostlyGarbage(): Promise<void> {
    const { live, garbage } = this.rows.bytes;
    if (garbage > live) await this.rewrite(live);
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

  private async freeBytes(): Promise<number> {
    const { bavail, frsize } = await statfs(this.dir);
    return bavail * frsize;
  }

  private async hasSpaceFor(bytes: number): Promise<boolean> {
    return (await this.freeBytes()) >= bytes * SPACE_NEEDED;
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
        const { live } = rows.bytes;
        const { deletedRows } = this;
        // The deleted rows may be the small ones, so only `live` bounds what a rewrite needs.
        if (await this.rewrite(live)) {
          if (!this.isStopped) this.count(-deletedRows);
          continue;
        }
        // An ordinary compaction frees the rows that are not in blob files, and the oldest quarter of those. It also
        // finds out how much is garbage, so that a rewrite may fit after all.
        const share = kept / (kept + deletedRows);
        const blobs = live > SMALL_BYTES ? rows.count('live-blob-file-size') / 4 : 0;
        if (!(await this.hasSpaceFor((rows.count('live-sst-files-size') + blobs) * share))) break;
        const attempt = { deletedRows, freeBytes: await this.freeBytes() };
        if (this.isStopped || hasFailed(this.dir, attempt)) break;
        unfinished.set(this.dir, attempt);
        await rows.compact(FIRST_KEY, AFTER_LAST_KEY, false);
        unfinished.delete(this.dir);
        if (this.isStopped) break;
        this.count(-deletedRows);
        const found = rows.bytes;
        if (found.garbage * ROWS_PER_DELETED > found.live) await this.rewrite(found.live);
      }
    } finally {
      this.isWorking = false;
    }
    this.flushed();
  }
}
