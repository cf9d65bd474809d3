/**
 * Reads a volume's WAL: decoded, for its last record and the control state at an LSN, and as bytes for
 * replicas.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { advance } from '../../../engine/control/advance.js';
import type { ControlState } from '../../../engine/control/state.js';
import { DbError, isDbError } from '../../../base/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { majorOf } from '../../../engine/majors.js';
import { XLOG_BLCKSZ } from '../../../engine/page/constants.js';
import type { ControlSnapshot } from '../../../engine/pages/types.js';
import { historyUpTo } from '../../../engine/quorum/history.js';
import type { EpochHistory } from '../../../engine/quorum/types.js';
import { isUnusedPage, pageHeaderSize, parsePageHeader } from '../../../engine/wal/page-header.js';
import { WalStreamDecoder } from '../../../engine/wal/stream.js';
import type { WalRecord } from '../../../engine/wal/types.js';
import { LsnWaiters } from '../pages/ingest-loop.js';
import type { PageStore } from '../../../engine/pages/store.js';

const READ_BYTES = 1024 * 1024;
/** Records decoded before other work gets its turn. */
const RECORDS_PER_TURN = 2000;

export interface LogTail {
  /** Start and end of the last complete record. */
  recordStart: Lsn;
  recordEnd: Lsn;
  /** End of the durable WAL, perhaps inside the next record. */
  logEnd: Lsn;
}

/** Answers questions that need WAL decoded beyond, or between, the states that the page store has kept. */
export class CommittedLogReader {
  constructor(
    private readonly log: LogStore,
    private readonly pages: PageStore,
  ) {}

  /**
   * Decodes from the applied position to the WAL's end. Throws WAL_* if the bytes there are not valid WAL,
   * LOG_DAMAGED.
   */
  async tail(): Promise<LogTail> {
    const logEnd = this.log.durableEnd;
    let recordStart = this.pages.lastRecordLsn;
    let recordEnd = this.pages.appliedLsn;
    await this.records(recordEnd, recordStart, logEnd, (rec) => {
      recordStart = rec.startLsn;
      recordEnd = rec.endLsn;
    });
    return { recordStart, recordEnd, logEnd };
  }

  /**
   * The control state exactly at `at`: the newest one kept at or before it, and the records from there on
   * folded over it. Throws USAGE_NOT_RECORD_END when no record ends at `at`, NODE_BEHIND beyond the WAL's
   * end, LOG_GONE before its start, NODE_NO_PAGES during a rebuild.
   */
  async controlState(at: Lsn): Promise<ControlState> {
    if (at > this.log.durableEnd)
      throw new DbError(
        'NODE_BEHIND',
        `the WAL ends at ${formatLsn(this.log.durableEnd)}, before ${formatLsn(at)}`,
      );
    if (this.pages.appliedLsn === 0) throw new DbError('NODE_NO_PAGES', 'this node has no pages yet');
    const snapshot = this.pages.controlSnapshot(lsn(Math.min(at, this.pages.appliedLsn)));
    if (!snapshot)
      throw new DbError('LOG_GONE', `no control state is kept for ${formatLsn(at)}`, { reaction: 'usage' });
    const state = structuredClone(snapshot.state);
    let reached = snapshot.lsn;
    await this.records(snapshot.lsn, state.lastRecordLsn, at, (rec) => {
      advance(state, rec);
      reached = rec.endLsn;
    });
    if (reached !== at)
      throw new DbError(
        'USAGE_NOT_RECORD_END',
        `no WAL record ends at ${formatLsn(at)}; the one before ends at ${formatLsn(reached)}`,
      );
    return state;
  }

  /**
   * Decodes the records that begin at `from`, after the one that began at `lastRecordLsn`, and end at or
   * before `to`. `visit` can stop it by returning false.
   */
  async records(
    from: Lsn,
    lastRecordLsn: Lsn,
    to: Lsn,
    visit: (rec: WalRecord) => boolean | void,
  ): Promise<void> {
    if (from >= to) return;
    const control = this.pages.controlSnapshot(this.pages.appliedLsn);
    if (!control)
      throw new DbError('NODE_NO_PAGES', 'this node has no pages yet, so it cannot tell where records begin');
    const { segmentSize, systemIdentifier } = control.state;
    const decoder = new WalStreamDecoder({
      startLsn: from,
      segmentSize,
      systemId: BigInt(systemIdentifier),
      postgresMajor: majorOf(this.stateBefore(from, control)).postgresMajor,
      lastRecordLsn,
    });
    let visited = 0;
    while (decoder.pushedLsn < to) {
      const begin = decoder.pushedLsn;
      decoder.push(await this.log.readAsync(begin, lsn(Math.min(to, begin + READ_BYTES))));
      for (let rec = decoder.next(); rec; rec = decoder.next()) {
        if (visit(rec) === false) return;
        visited += 1;
        if (visited % RECORDS_PER_TURN === 0) await turn();
      }
    }
  }

  /**
   * A state with the major version of the WAL at `from`, which an upgrade may have changed since. It changes only
   * at the beginning of a segment, so the state of an earlier segment does not tell.
   */
  private stateBefore(from: Lsn, newest: ControlSnapshot): ControlState {
    const at = lsn(Math.max(from, this.pages.horizon));
    const earlier = at < newest.lsn ? this.pages.controlSnapshot(at) : null;
    const { segmentSize } = newest.state;
    const isInSegment = earlier && from <= Math.ceil(earlier.lsn / segmentSize) * segmentSize;
    return (isInSegment ? earlier : newest).state;
  }
}

/**
 * A cheap check that the bytes are WAL for this position: every page header that lies entirely in [begin,
 * begin + bytes.length) must contain its own address, unless it is in the unused rest of a
 * switched segment. Throws WAL_BAD_PAGE, WAL_WRONG_SYSTEM.
 */
export function checkWalPages(bytes: Buffer, begin: Lsn, segmentSize: number | null): void {
  if (segmentSize === null) return;
  for (let at = (XLOG_BLCKSZ - (begin % XLOG_BLCKSZ)) % XLOG_BLCKSZ; ; at += XLOG_BLCKSZ) {
    const pageLsn = (begin + at) as Lsn;
    const size = pageHeaderSize(pageLsn, segmentSize);
    if (at + size > bytes.length) return;
    const header = bytes.subarray(at, at + size);
    if (isUnusedPage(header, pageLsn, segmentSize)) continue;
    parsePageHeader(header, pageLsn, { segmentSize, timeline: 0 });
  }
}

/** Maximum WAL in one answer. For a standby, latency matters more than batch size. */
const BYTES_MAX = 1024 * 1024;
/** Longest wait of a reader, so that it notices when another node has more WAL. */
const WAIT_MS_MAX = 10_000;

export interface CommittedPiece {
  begin: Lsn;
  commitLsn: Lsn;
  history: EpochHistory;
  bytes: Buffer;
}

/**
 * Serves WAL to replicas as soon as this node knows it to be committed. A request waits until there is more.
 */
export class CommittedLog {
  private readonly waiters = new LsnWaiters();

  constructor(
    private readonly log: LogStore,
    /** End of the WAL that is committed, and durable here. */
    private readonly readable: () => Lsn,
  ) {}

  get isAwaited(): boolean {
    return this.waiters.size > 0;
  }

  /** Called when the commit LSN or the durable end has moved. */
  moved(): void {
    if (this.waiters.size > 0) this.waiters.applied(this.readable());
  }

  /** Throws LOG_GONE, LOG_DAMAGED. */
  async read(begin: Lsn, maxBytes: number, waitMs: number): Promise<CommittedPiece> {
    if (begin < this.log.startLsn)
      throw new DbError(
        'LOG_GONE',
        `this node's WAL begins at ${formatLsn(this.log.startLsn)}, after ${formatLsn(begin)}`,
        { reaction: 'retry' },
      );
    if (this.readable() <= begin && waitMs > 0)
      await this.waiters
        .wait(lsn(begin + 1), Math.min(waitMs, WAIT_MS_MAX), this.readable)
        .catch((err: unknown) => {
          if (!isDbError(err, 'NODE_BEHIND')) throw err; // an empty answer is valid too
        });
    const commitLsn = this.readable();
    const end = pieceEnd(begin, commitLsn, begin + Math.min(maxBytes, BYTES_MAX));
    // Committed WAL is never truncated, so no epoch that begins meanwhile can change these bytes.
    const bytes = end > begin ? await this.log.readAsync(begin, end) : Buffer.alloc(0);
    return { begin, commitLsn, history: historyUpTo(this.log.history, commitLsn), bytes };
  }
}

/**
 * Ends a piece with the readable WAL or with a page, so that a replica seldom has to hold bytes back. The
 * readable WAL of a node that is behind may end inside a record. A reader of less than a page gets what it
 * asked for, up to the page's end at most: to get a whole record it must ask for one page more.
 */
function pieceEnd(begin: Lsn, commitLsn: Lsn, limit: number): Lsn {
  if (limit >= commitLsn) return lsn(Math.max(begin, commitLsn));
  const pageEnd = limit - (limit % XLOG_BLCKSZ);
  return lsn(pageEnd > begin ? pageEnd : limit);
}
