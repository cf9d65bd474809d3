/**
 * Frees the space of many short ranges. Page images lie in blob files, and such a file stays
 * as long as one of its pages does. So the ranges free nothing until the pages between them are rewritten, which
 * only a compaction of the whole store does.
 */
import { statfs } from 'node:fs/promises';
import { AFTER_LAST_KEY, FIRST_KEY } from './binding.js';
import type { Family } from './harper-family.js';

/** A rewrite waits until the store has no more than this many rows for each deleted one, which bounds its cost. */
const ROWS_PER_DELETED = 32;
/** The old files stay until the rewrite ends. The free disk space that it needs, in sizes of the live rows. */
const SPACE_NEEDED = 1.25;

export class Rewriter {
  private deletedRows = 0;
  private isWorking = false;
  private isStopped = false;

  constructor(
    private readonly rows: Family,
    private readonly dir: string,
    private readonly onError: (err: unknown) => void,
  ) {}

  /** Counts deleted rows, and rewrites the store once they are enough. */
  deleted(rows: number): void {
    this.deletedRows += rows;
    if (this.isWorking) return;
    this.isWorking = true;
    this.work().catch((err: unknown) => {
      if (!this.isStopped) this.onError(err); // closing cancels a compaction
    });
  }

  stop(): void {
    this.isStopped = true;
  }

  private async work(): Promise<void> {
    const { rows } = this;
    try {
      while (!this.isStopped && this.deletedRows * ROWS_PER_DELETED > rows.count('estimate-num-keys')) {
        const kept = rows.count('estimate-num-keys');
        const stored = rows.count('live-blob-file-size') + rows.count('live-sst-files-size');
        const liveBytes = (stored * kept) / (kept + this.deletedRows);
        this.deletedRows = 0;
        const { bavail, bsize } = await statfs(this.dir);
        if (this.isStopped) return;
        if (bavail * bsize >= liveBytes * SPACE_NEEDED) await rows.rewrite(() => this.isStopped);
        // Without space for a rewrite, an ordinary compaction still frees the rows that are not in blob files.
        else await rows.compact(FIRST_KEY, AFTER_LAST_KEY, false);
      }
    } finally {
      this.isWorking = false;
    }
  }
}
