/**
 * Puts fast-path records (redo/fast-path.ts) into the batch as the decoder finds them, a stretch of
 * consecutive ones at a time. The versions are those that PageWriter.blocks() would put.
 */
import type { Lsn } from '../../lsn.js';
import { NO_BLOCK, FastPathRecord } from '../../redo/fast-path.js';
import type { RecordTaker } from '../../wal/stream.js';
import { ForkNumber } from '../../wal/types.js';
import type { StoreParts } from '../parts.js';
import { Kind } from '../rows/keys.js';
import type { Fork } from '../versions/forks.js';
import type { BatchBytes, PageState } from '../versions/pending-versions.js';
import type { VersionPuts } from '../versions/version-puts.js';
import type { CoalesceQueue } from './image-queue.js';

export class FastPathWriter implements RecordTaker {
  private readonly record = new FastPathRecord();
  /** The fork and the pages of the record that was last wanted. */
  private fork: Fork | null = null;
  private page: PageState | null = null;
  private oldPage: PageState | null = null;
  private xid = 0;

  /** `sawXid` is called with each record's transaction id, unless the previous record had the same one. */
  constructor(
    private readonly parts: StoreParts,
    private readonly puts: VersionPuts,
    private readonly bytes: BatchBytes,
    private readonly queue: CoalesceQueue,
    private readonly sawXid: (xid: number) => void,
  ) {}

  /** A record that adds a block, or changes a page that is kept in memory, needs the general path. */
  wants(log: DataView, at: number, length: number): boolean {
    const { record, queue } = this;
    if (!record.read(log, at, length)) return false;
    const { blkno, oldBlkno } = record;
    const fork = (this.fork = this.parts.forks.current(record, ForkNumber.main));
    if (!fork.exists || blkno >= fork.nblocks || oldBlkno >= fork.nblocks) return false;
    const page = (this.page = queue.page(fork, blkno));
    const oldPage = (this.oldPage = oldBlkno === NO_BLOCK ? null : queue.page(fork, oldBlkno));
    return page.page === null && (oldPage === null || oldPage.page === null);
  }

  take(offset: number, length: number, xid: number, endLsn: Lsn): void {
    const value = this.bytes.length + offset; // where taken() will copy it
    this.delta(this.page!, endLsn, value, length);
    if (this.oldPage !== null) this.delta(this.oldPage, endLsn, value, length);
    if (xid !== this.xid && xid !== 0) this.sawXid((this.xid = xid));
  }

  taken(stretch: Uint8Array): void {
    this.bytes.put(stretch);
    this.xid = 0;
  }

  forget(): void {
    this.xid = 0;
  }

  private delta(page: PageState, at: Lsn, value: number, length: number): void {
    this.puts.page(this.fork!, page, at, Kind.delta, value, length);
    this.queue.fastPathDelta(this.fork!, page);
    this.parts.counters.versionsWritten++;
  }
}
