/**
 * Watches a compute's own disk. A primary on a full disk fails statements that a replica with free space
 * could serve, so it hands over. A replica on a full disk is not a candidate for promotion.
 */
import type { Cancel } from '../../base/time/clock.js';
import type { Pace } from '../../base/time/pace.js';
import { diskShortage } from '../run/disk-shortage.js';

const CHECK_MS = 1000;
/** The interval in idle mode, which a compute enters only while no replica can take over. */
const IDLE_MS = 30_000;
/** A query's temporary files may fill the disk for a moment, and the cache needs time to evict blocks. */
const FULL_CHECKS = 5;

/** Calls `onFull` every few seconds for as long as the disk of `dir` stays full. */
export class DiskWatch {
  private readonly stopChecks: Cancel;
  private fullChecks = 0;
  /** See diskShortage(). */
  shortage: string | null = null;

  constructor(
    private readonly dir: string,
    pace: Pace,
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
    this.shortage = diskShortage(this.dir);
    this.fullChecks = this.shortage === null ? 0 : this.fullChecks + 1;
    if (this.isFull && this.fullChecks % FULL_CHECKS === 0) this.onFull();
  }
}
