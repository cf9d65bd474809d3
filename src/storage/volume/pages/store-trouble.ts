/**
 * Handles the faults of RocksDB. After a failed write the page store refuses all others, and ingest pauses, until the
 * store works again and has read its state from the disk. All other work then continues from that state, too.
 */
import type { Logger } from 'pino';
import { errorMessage, isDbError, type DbError } from '../../../base/errors.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { StoreFault } from '../../../engine/pages/types.js';
import { pause } from '../../../base/timers.js';
import { pauseSeconds } from '../../../base/daemon/restart-policy.js';
import type { Disk } from '../disk.js';
import type { IngestLoop } from './ingest-loop.js';

export interface StoreTroubleParts {
  readonly pages: Pick<PageStore, 'isWritable' | 'resume' | 'openAgain'>;
  readonly ingest: Pick<IngestLoop, 'suspend' | 'reset'>;
  readonly disk: Pick<Disk, 'full' | 'hasReserve' | 'refused'>;
  readonly stop: AbortSignal;
  readonly logger: Pick<Logger, 'warn'>;
  onDamage(why: string): void;
}

/** A store that has worked for this long since its last opening has got over the lack of space. */
const RELAPSE_MS = 120_000;

export class StoreTrouble {
  /** The reason why the store cannot use its files; null when it can. */
  refusal: string | null = null;
  /** Resolves when no attempt to open the store again is in progress. */
  reopened: Promise<void> = Promise.resolve();
  private isRecovering = false;
  private lacksSpace = false;
  /** The openings on a full disk that have followed each other closely, and the time of the last. */
  private opened = { times: 0, atMs: -Infinity };

  constructor(private readonly parts: StoreTroubleParts) {}

  fault(fault: StoreFault, err: DbError): void {
    const { pages, ingest, disk, logger } = this.parts;
    ingest.suspend();
    this.lacksSpace = fault === 'space';
    if (fault === 'damage') this.parts.onDamage(err.message);
    else if (fault === 'space') disk.refused(err);
    else {
      if (this.refusal === null) logger.warn({ err }, `pages wait: ${err.message}`);
      this.refusal = err.message;
    }
    if (pages.isWritable || this.isRecovering) return;
    this.isRecovering = true;
    this.reopened = this.recover();
  }

  /** Each opening repeats the compaction that has failed, which may fill the disk for a moment. So the pauses grow. */
  private takeTurn(): boolean {
    const atMs = performance.now();
    const sinceMs = atMs - this.opened.atMs;
    const times = sinceMs > RELAPSE_MS ? 0 : this.opened.times;
    if (sinceMs < pauseSeconds(times + 1) * 1000) return false;
    this.opened = { times: times + 1, atMs };
    return true;
  }

  /**
   * Tries until the system allows it: RocksDB repeats most errors until it is reopened, and no event signals that
   * the cause is gone.
   */
  private async recover(): Promise<void> {
    const { pages, ingest, disk, stop, logger } = this.parts;
    for (let attempt = 1; await pause(pauseSeconds(attempt) * 1000, stop);) {
      try {
        const works = pages.isWritable || (this.lacksSpace && pages.resume());
        // Opening needs space, and a store that fails to open serves no reads. But only an open one can free its garbage.
        if (!works && disk.full && !(disk.hasReserve && this.takeTurn())) continue;
        ingest.suspend();
        if (!works) await pages.openAgain();
      } catch (err) {
        if (isDbError(err, 'PAGE_STORE_DAMAGED')) this.parts.onDamage(errorMessage(err));
        if (!this.lacksSpace) attempt++;
      }
      if (!pages.isWritable) continue;
      this.isRecovering = false;
      this.refusal = null;
      ingest.reset();
      logger.warn('the page store is open again');
      return;
    }
  }
}
