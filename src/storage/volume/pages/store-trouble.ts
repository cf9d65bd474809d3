/** Handles the faults of RocksDB: ingest pauses until the page store works again. */
import type { Logger } from 'pino';
import { errorMessage, isDbError, type DbError } from '../../../engine/errors.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { StoreFault } from '../../../engine/pages/types.js';
import { pause } from '../../../engine/timers.js';
import { pauseSeconds } from '../../../net/daemon/restart-policy.js';
import type { Disk } from '../disk.js';
import type { IngestLoop } from './ingest-loop.js';

export interface StoreTroubleParts {
  readonly pages: Pick<PageStore, 'sync' | 'openAgain'>;
  readonly ingest: Pick<IngestLoop, 'suspend' | 'reset'>;
  readonly disk: Pick<Disk, 'full' | 'refused'>;
  readonly stop: AbortSignal;
  readonly logger: Pick<Logger, 'warn'>;
  onDamage(why: string): void;
}

export class StoreTrouble {
  /** The reason why the store cannot use its files; null when it can. */
  refusal: string | null = null;
  /** Resolves when no attempt to open the store again is in progress. */
  reopened: Promise<void> = Promise.resolve();
  private isStuck = false;

  constructor(private readonly parts: StoreTroubleParts) {}

  fault(fault: StoreFault, err: DbError): void {
    this.parts.ingest.suspend();
    if (fault === 'damage') this.parts.onDamage(err.message);
    else if (fault === 'refused') {
      if (this.refusal !== null) return;
      this.refusal = err.message;
      this.parts.logger.warn({ err }, `pages wait: ${err.message}`);
      this.reopened = this.reopen();
    } else {
      this.isStuck = true;
      this.parts.disk.refused(err);
    }
  }

  /**
   * Reopens the store until the system allows it: RocksDB repeats an error until it is reopened, and no event
   * signals that the cause is gone.
   */
  private async reopen(): Promise<void> {
    const { pages, ingest, stop, logger } = this.parts;
    for (let attempt = 1; await pause(pauseSeconds(attempt) * 1000, stop); attempt++) {
      try {
        await pages.openAgain();
        ingest.reset();
        logger.warn('the page store is open again');
      } catch (err) {
        this.refusal = errorMessage(err);
        if (!isDbError(err, 'PAGE_STORE_DAMAGED')) continue;
        this.parts.onDamage(this.refusal);
      }
      this.refusal = null;
      return;
    }
  }

  /**
   * Called when the disk has space again. After a write that failed for lack of space RocksDB must be
   * reopened.
   */
  async hasSpace(): Promise<void> {
    if (!this.isStuck) return;
    const { pages, ingest, disk } = this.parts;
    this.isStuck = false;
    try {
      pages.sync();
    } catch {
      ingest.suspend();
      if (disk.full || this.refusal !== null) return; // refused again: retry next time
      await pages.openAgain();
    }
    ingest.reset();
  }
}
