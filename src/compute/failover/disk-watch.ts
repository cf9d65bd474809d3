/**
 * Watches a compute's own disk. A primary on a full disk fails statements that a replica with free space
 * could serve, so it hands over. A replica on a full disk is not a candidate for promotion.
 */
import { statfsSync } from 'node:fs';
import type { Logger } from 'pino';
import { errorMessage } from '../../engine/errors.js';
import type { Cancel } from '../../net/time/clock.js';
import type { Pace } from '../../net/time/pace.js';

const CHECK_MS = 1000;
/** The interval in idle mode, which a compute enters only while no replica can take over. */
const IDLE_MS = 30_000;
/** One WAL segment. The cache leaves more than that free. */
const FULL_BYTES = 16 * 1024 * 1024;
/** A query's temporary files may fill the disk for a moment, and the cache needs time to evict blocks. */
const FULL_CHECKS = 5;

/** Calls `onFull` every few seconds for as long as the disk of `dir` stays full. */
export class DiskWatch {
  private readonly stopChecks: Cancel;
  private fullChecks = 0;

  constructor(
    private readonly dir: string,
    pace: Pace,
    private readonly log: Logger,
    private readonly onFull: () => void,
  ) {
    this.stopChecks = pace.every(CHECK_MS, IDLE_MS, () => this.check());
  }

  get isFull(): boolean {
    return this.fullChecks > 0;
  }

  close(): void {
    this.stopChecks();
  }

  private check(): void {
    try {
      const { bavail, blocks, bsize } = statfsSync(this.dir);
      // Some file systems report no size at all.
      this.fullChecks = blocks > 0 && bavail * bsize < FULL_BYTES ? this.fullChecks + 1 : 0;
    } catch (err) {
      this.fullChecks = 0;
      this.log.debug({ err: errorMessage(err) }, 'could not measure the free space');
    }
    if (this.isFull && this.fullChecks % FULL_CHECKS === 0) this.onFull();
  }
}
