/**
 * The sizes by which the balancer weighs groups: those of main's relations. Branches share most of their pages with
 * main, and history grows with the writes, which the stripes spread evenly. Counting visits every relation, so it is
 * repeated only after WAL was applied, and rarely.
 */
import type { Logger } from 'pino';
import { errorMessage } from '../../../base/errors.js';
import { BLCKSZ } from '../../../engine/page/constants.js';
import type { Lsn } from '../../../engine/lsn.js';
import { groupBlocksInSteps } from '../../../engine/pages/upkeep/group-sizes.js';
import type { Striping } from '../../../engine/placement/striping.js';
import type { Clock } from '../../../base/time/clock.js';
import { takeSteps } from '../../volume/take-steps.js';
import type { Volume } from '../../volume/volume.js';

const PAUSE_MS_MIN = 10_000;
/** The pause between two counts is at least this many times as long as a count. */
const PAUSE_FACTOR = 200;

export class GroupWeights {
  /** Null until main's pages could be counted. */
  bytes: readonly number[] | null = null;
  private counted: { readonly volumeId: string; readonly lsn: Lsn } | null = null;
  private dueMs = -Infinity;

  /** `main`: null while it is not open. */
  constructor(
    private readonly main: () => Volume | null,
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {}

  /** Whether the sizes may have changed, and it is time to count again. */
  get isDue(): boolean {
    return this.clock.now() >= this.dueMs && this.changedMain() !== null;
  }

  /** Counts again if the sizes may have changed. After a failure the old ones stay: repairs must go on. */
  async update(striping: Striping): Promise<void> {
    const main = this.changedMain();
    if (!main) return;
    const { clock } = this;
    const [begunMs, lsn] = [clock.now(), main.pages.appliedLsn];
    try {
      const blocks = await takeSteps(groupBlocksInSteps(main.pages, striping));
      this.bytes = blocks.map((count) => count * BLCKSZ);
      this.counted = { volumeId: main.id, lsn };
    } catch (err) {
      if (!main.isStopping)
        this.logger.warn({ err }, `balancer: cannot count the pages: ${errorMessage(err)}`);
    }
    this.dueMs = clock.now() + Math.max(PAUSE_MS_MIN, PAUSE_FACTOR * (clock.now() - begunMs));
  }

  private changedMain(): Volume | null {
    const main = this.main();
    if (!main || main.isStopping || main.pages.appliedLsn === 0) return null;
    return main.id === this.counted?.volumeId && main.pages.appliedLsn === this.counted.lsn ? null : main;
  }
}
