/**
 * When page nodes get the WAL. No commit waits for them, and a small append costs the writer and the node as much as
 * a large one. So they get it in batches, each with the commit LSN, unless a reader needs it sooner.
 */
import type { Lsn } from '../../engine/lsn.js';

const BATCH_MS = 50;
/** A batch leaves early when it is this long, so that bulk loads reach all nodes at the same pace. */
const BATCH_BYTES = 256 * 1024;

interface Positions {
  readonly endLsn: Lsn;
  readonly commitLsn: Lsn;
}

export class PageNodeBatches {
  private timer: NodeJS.Timeout | null = null;
  /** The writer's positions at the last batch. */
  private sentEnd = 0;
  private sentCommit = 0;
  private wantedLsn = 0;
  private isClosed = false;

  /** `send` sends all page nodes the WAL that they lack, and the commit LSN. */
  constructor(
    private readonly writer: Positions,
    private readonly send: () => void,
  ) {}

  /** The WAL has grown, or more of it is committed. */
  moved(): void {
    if (this.isClosed) return;
    if (this.isAwaited || this.writer.endLsn - this.sentEnd >= BATCH_BYTES) this.flush();
    else this.timer ??= setTimeout(this.flush, BATCH_MS);
  }

  /** A reader needs pages as of this LSN, so the batch leaves as soon as that is committed. */
  readonly want = (lsn: number): void => {
    if (lsn <= this.sentCommit) return;
    this.wantedLsn = this.wantedLsn > this.sentCommit ? Math.min(this.wantedLsn, lsn) : lsn;
    if (this.isAwaited) this.flush();
  };

  close(): void {
    this.isClosed = true;
    if (this.timer) clearTimeout(this.timer);
  }

  private get isAwaited(): boolean {
    return this.wantedLsn > this.sentCommit && this.wantedLsn <= this.writer.commitLsn;
  }

  private readonly flush = (): void => {
    if (this.timer) clearTimeout(this.timer);
    this.timer = null;
    this.sentEnd = this.writer.endLsn;
    this.sentCommit = this.writer.commitLsn;
    this.send();
  };
}
