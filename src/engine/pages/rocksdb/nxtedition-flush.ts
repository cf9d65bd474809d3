/**
 * Makes RocksDB flush its memtables, for the binding nxtedition, which has no call for that.
 *
 * A range deletion frees space only after it has been flushed, and a store without writes never flushes. So
 * the memtables are filled with a row that each batch also deletes. No read sees that row, and the flush
 * discards it. Reopening the store would flush too, but reads would fail meanwhile.
 */
import { statfs } from 'node:fs/promises';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { AFTER_LAST_KEY, type NativeStore } from './binding.js';

/** Writing this much takes well under a millisecond. */
const FILLER_BYTES_MAX = 256 * 1024;
/** RocksDB flushes two full memtables together, and a flush that is already running may take one of them. */
const MEMTABLES_MAX = 3;
/** The free disk space that the filler and the flush need, with a margin, in budgets of the memtables. */
const SPACE_NEEDED = 1.5;
const POLL_MS = 20;

export class Flusher {
  private deletedBytes = 0;
  private isWorking = false;
  private isStopped = false;

  constructor(
    private readonly store: Pick<NativeStore, 'batch' | 'property'>,
    private readonly dir: string,
    private readonly memtableBytes: number,
    private readonly onError: (err: unknown) => void,
  ) {}

  /** Counts deleted bytes, and flushes once they are at least as many as the filler. */
  deleted(bytes: number): void {
    this.deletedBytes += bytes;
    if (this.isWorking) return;
    this.isWorking = true;
    this.work().catch((err: unknown) => {
      if (!this.isStopped) this.onError(err);
    });
  }

  stop(): void {
    this.isStopped = true;
  }

  private async work(): Promise<void> {
    try {
      while (!this.isStopped && this.deletedBytes >= this.memtableBytes / 2 && (await this.hasSpace())) {
        this.deletedBytes = 0;
        await this.flush();
      }
    } finally {
      this.isWorking = false;
    }
  }

  private async hasSpace(): Promise<boolean> {
    const { bavail, bsize } = await statfs(this.dir);
    return bavail * bsize >= this.memtableBytes * SPACE_NEEDED;
  }

  private async flush(): Promise<void> {
    for (let filled = 0; filled < MEMTABLES_MAX; filled++) {
      await this.fillMemtable();
      while (this.count('mem-table-flush-pending') + this.count('num-running-flushes') > 0)
        await sleep(POLL_MS);
      if (this.count('num-immutable-mem-table') === 0) return;
    }
  }

  /** Writes until RocksDB begins a new memtable, which shows in the size of the active one. */
  private async fillMemtable(): Promise<void> {
    if (this.isStopped) return;
    const filler = Buffer.alloc(Math.min(FILLER_BYTES_MAX, Math.ceil(this.memtableBytes / 32)));
    const batch = this.store.batch();
    batch.put(AFTER_LAST_KEY, filler);
    batch.delete(AFTER_LAST_KEY);
    for (let before = 0; !this.isStopped; await nextTurn()) {
      batch.write(false);
      const size = this.count('cur-size-active-mem-table');
      // The size grows in blocks, so it may stay the same.
      if (size < before) return;
      before = size;
    }
  }

  /** A numeric property; 0 once the store is closed. */
  private count(name: string): number {
    return this.isStopped ? 0 : Number(this.store.property(`rocksdb.${name}`));
  }
}
