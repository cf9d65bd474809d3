/**
 * Maps times to LSNs and back. A moment has the commits that PostgreSQL's recovery_target_time finds: those
 * before the first commit or abort, in WAL order, whose time is later. Of the records after them it has only those
 * that are known to be earlier (engine/pages/effects/record-times.ts). Clocks differ
 * and are set, so times in the WAL may go back; engine/log-clock.ts says which one counts then.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { endTimeOf } from '../../../engine/control/xact-record.js';
import { DbError, isDbError } from '../../../base/errors.js';
import { clockWarning, newestTime, readTime } from '../../../engine/log-clock.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import { formatMicros, IN_BACKUPS, type Moment } from '../../../engine/moment.js';
import { XLOG_BLCKSZ } from '../../../engine/page/constants.js';
import { StateEnd } from '../../../engine/pages/effects/record-times.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { LsnSamples } from '../../../engine/pages/upkeep/retention.js';
import { pageHeaderSize } from '../../../engine/wal/page-header.js';
import type { WalRecord } from '../../../engine/wal/types.js';
import { orAfter } from '../../../base/time/waiting.js';
import type { CommittedLogReader } from '../log/log-reader.js';
import { firstWithLog } from './start-log.js';
import {
  SAMPLE_BYTES,
  shiftAfter,
  TransactionEnds,
  type RecordEnd,
  type TimeSample,
} from '../../../engine/pages/rows/times.js';

export interface MomentParts {
  readonly pages: PageStore;
  readonly times: LogTimes;
  /** The start of the history that computes can start in. */
  horizon(): Lsn;
  /** Whether history was trimmed for lack of disk space. */
  isShortened(): boolean;
  /** End of the newest WAL, according to enough nodes to include every commit. */
  newestLog(): Promise<Lsn>;
  /** End of the WAL that is known to be committed, and durable here. */
  committed(): Lsn;
  /** Throws NODE_BEHIND, INGEST_STOPPED. */
  waitApplied(at: Lsn, timeoutMs: number): Promise<void>;
  lease(lease: { name: string; lsn: Lsn }): { ttlMs: number };
  /** Microseconds since 1970, by this machine's clock. */
  clock(): number;
}

export interface FoundMoment {
  readonly lsn: Lsn;
  /** The latest time of a commit up to there, in microseconds since 1970; 0: none is known. */
  readonly committedAt: number;
  readonly ttlMs: number;
}

/**
 * A client's clock may be this much ahead of the node's, so the node waits for a time that is so near in the
 * future.
 */
const AHEAD_MS_MAX = 2000;
/** Timeout for WAL to be known as committed. A writer reports its commit LSN once a second. */
const SETTLED_MS = 3000;
/** Timeout for WAL to be applied. Ingest lags for a while after a burst. */
const APPLIED_MS = 20_000;
/** Timeout for WAL to be read again for its times. */
const READY_MS = 10_000;
const TRIES = 3;

export class Moments {
  constructor(private readonly parts: MomentParts) {}

  /** `lease`: '' = none is taken. Throws MOMENT_TOO_OLD, MOMENT_AHEAD, NODE_BEHIND. */
  async find(moment: Moment, lease: string): Promise<FoundMoment> {
    if (this.parts.pages.appliedLsn === INVALID_LSN)
      throw new DbError('NODE_NO_PAGES', 'this node has no pages yet');
    // After a reopening, an earlier commit would pass for the newest.
    const assertSame = this.parts.pages.watchReopening();
    await this.ready();
    const place = moment.kind === 'lsn' ? await this.placeOf(moment.lsn) : await this.placeAt(moment.micros);
    assertSame();
    // No await from here until the lease is taken.
    if (!place || place.lsn < this.parts.horizon()) throw await this.tooOld(moment);
    const { ttlMs } = lease === '' ? { ttlMs: 0 } : this.parts.lease({ name: lease, lsn: place.lsn });
    return { lsn: place.lsn, committedAt: place.time, ttlMs };
  }

  /** Returns a warning if a wrong clock affects a time that was found; else null. */
  clockWarning(time: number, doubtsOnly: boolean): string | null {
    return this.parts.times.warning(time, doubtsOnly);
  }

  private async ready(): Promise<void> {
    if ((await orAfter(this.parts.times.ready(), READY_MS, 'late')) !== 'late') return;
    throw new DbError('NODE_BEHIND', 'this node is still scanning its WAL for commit times', {
      hint: 'Another node may be further ahead.',
    });
  }

  private async placeOf(wanted: Lsn): Promise<TimedPosition | null> {
    const { pages } = this.parts;
    const at = this.withoutPageHeader(wanted);
    if (at > pages.appliedLsn) {
      const newest = await this.parts.newestLog();
      if (at > newest)
        throw new DbError(
          'MOMENT_AHEAD',
          `${formatLsn(wanted)} is not written yet: the WAL ends at ${formatLsn(newest)}`,
        );
      await this.settled(at);
    }
    return at < this.parts.horizon() ? null : this.parts.times.upTo(at);
  }

  private async placeAt(micros: bigint): Promise<TimedPosition | null> {
    const { times } = this.parts;
    if (micros < 0n) return null;
    // A number can hold any time that a clock could plausibly show.
    const time = micros > BigInt(Number.MAX_SAFE_INTEGER) ? Infinity : Number(micros);
    const aheadMs = (time - this.parts.clock()) / 1000;
    if (aheadMs > AHEAD_MS_MAX) throw await this.inFuture(micros);
    if (aheadMs > 0) await sleep(aheadMs);
    // Another node may know of a later commit, or of more of them before that.
    if ((await times.before(time))?.isLast) await this.settled(await this.parts.newestLog());
    for (let tries = 1; ; tries++) {
      const horizon = this.parts.horizon();
      // Garbage collection may pass the last commit meanwhile, although the time is still in the history.
      const isOvertaken = (at: Lsn): boolean => tries < TRIES && at < this.parts.horizon();
      try {
        const place = await times.stateAt(time, horizon);
        if (!place || !isOvertaken(place.lsn)) return place;
      } catch (err) {
        if (!isDbError(err, 'LOG_OUT_OF_RANGE') || !isOvertaken(horizon)) throw err;
      }
    }
  }

  /**
   * Waits until all of the WAL up to `newest` is known to be committed, and applied. Throws MOMENT_AHEAD,
   * NODE_BEHIND.
   */
  private async settled(newest: Lsn): Promise<void> {
    try {
      await this.parts.waitApplied(newest, SETTLED_MS);
    } catch (err) {
      if (!isDbError(err, 'NODE_BEHIND')) throw err;
      if (this.parts.committed() >= newest) return this.parts.waitApplied(newest, APPLIED_MS);
      const applied = formatLsn(this.parts.pages.appliedLsn);
      throw new DbError(
        'MOMENT_AHEAD',
        `what was written after ${applied} is not known to be committed yet`,
        {
          hint: `A primary resolves this when it starts. Until then the newest state is that of ${applied}.`,
        },
      );
    }
  }

  /**
   * PostgreSQL's functions return the position where the next record will begin, perhaps after a page's
   * header.
   */
  private withoutPageHeader(at: Lsn): Lsn {
    const { state } = this.parts.pages.controlSnapshot(this.parts.pages.appliedLsn)!;
    const page = Math.floor(at / XLOG_BLCKSZ) * XLOG_BLCKSZ;
    return lsn(at - page <= pageHeaderSize(page, state.segmentSize) ? page : at);
  }

  private async inFuture(micros: bigint): Promise<DbError> {
    const { time } = (await this.parts.times.before(this.parts.clock())) ?? { time: 0 };
    const newest = time === 0 ? '' : `; the newest commit is of ${formatMicros(BigInt(time))}`;
    return new DbError('MOMENT_AHEAD', `${formatMicros(micros)} is in the future${newest}`);
  }

  private async tooOld(moment: Moment): Promise<DbError> {
    const { lsn: begin, time } = await this.parts.times.from(this.parts.horizon());
    const since = time === 0 ? '' : `${formatMicros(BigInt(time))}, `;
    const what = moment.kind === 'lsn' ? formatLsn(moment.lsn) : formatMicros(moment.micros);
    const clock = moment.kind === 'time' ? this.clockWarning(Number(moment.micros), true) : null;
    const why = this.parts.isShortened() ? ', because older history was trimmed for lack of disk space' : '';
    return new DbError(
      'MOMENT_TOO_OLD',
      `there is no history of ${what}: it begins at ${since}${formatLsn(begin)}${why}`,
      { hint: clock ? `Note that ${clock}.` : IN_BACKUPS },
    );
  }
}

export interface LogTimesParts {
  readonly pages: PageStore;
  readonly log: Pick<LogStore, 'startLsn'>;
  readonly logReader: Pick<CommittedLogReader, 'records'>;
  /** Asks the peers for the latest commit time up to an LSN, in microseconds since 1970; 0: none knows it. */
  askPeers(at: Lsn): Promise<number>;
  /** Microseconds since 1970, by this machine's clock. */
  clock(): number;
}

/**
 * The end of a record, and the latest time of a commit or abort up to there in microseconds since 1970; 0:
 * none is known.
 */
export interface TimedPosition {
  readonly lsn: Lsn;
  readonly time: number;
}

/** The WAL that is scanned in one go, and the pause after it as a multiple of the time that it took. */
const PASS_BYTES = 4 * 1024 * 1024;
const PAUSE_FACTOR = 3;

/**
 * The times of commits in a volume's WAL: the last LSN before a time, and the reverse. Samples narrow the
 * search (engine/pages/rows/times.ts), and reading the WAL from there completes it. WAL that was ingested
 * without samples, by an older release or before a rebuild, is read again in the background.
 */
export class LogTimes {
  private readonly past: LsnSamples;
  private takingUp: Promise<void> | null = null;
  private readonly stopping = new AbortController();

  constructor(private readonly parts: LogTimesParts) {
    this.past = new LsnSamples(parts.pages);
  }

  /** Resolves when all applied WAL has samples. Throws the errors of reading the WAL, NODE_STOPPING. */
  async ready(): Promise<void> {
    while (!this.past.isWhole) {
      if (this.stopping.signal.aborted) throw new DbError('NODE_STOPPING', 'this node is stopping');
      await (this.takingUp ??= this.takeUp().finally(() => (this.takingUp = null)));
    }
  }

  /** Ends after the range of WAL in progress. */
  async stop(): Promise<void> {
    this.stopping.abort();
    await this.takingUp?.catch(() => undefined); // the callers of ready() get the error
  }

  /** The start of the oldest history, if none was ever removed. */
  get begun(): Lsn {
    return this.past.oldestControlLsn();
  }

  /** Removes the samples that history from `horizon` on does not need. */
  trim(horizon: Lsn): void {
    this.past.trim(horizon);
  }

  /** The oldest WAL that questions about history from `horizon` on need. */
  neededFrom(horizon: Lsn): Lsn {
    return this.past.neededFrom(horizon);
  }

  /**
   * The end of the last record before the first end of a transaction that is later than `time`, as readTime()
   * has it; null when that is too long ago. `isLast`: there is no such end yet, and the position is where the
   * applied WAL ends.
   */
  async before(time: number): Promise<(TimedPosition & { isLast: boolean }) | null> {
    await this.ready();
    const { steps } = this.past.samples.head!;
    const { passed, stamp } = readTime(steps, time, this.parts.clock());
    const place = await this.beforeShifted(stamp + shiftAfter(steps, passed));
    return place && { ...place, time: this.unshifted(place) };
  }

  /**
   * Like before(), but without the last records that may be later than `time`, as far as they lie after `horizon`.
   */
  async stateAt(time: number, horizon: Lsn): Promise<TimedPosition | null> {
    const stop = await this.before(time);
    if (!stop || stop.lsn < horizon) return null;
    const { samples } = this.past;
    const head = samples.head!;
    const { passed, stamp } = readTime(head.steps, time, this.parts.clock());
    const { from, to } = samples.around(stamp + shiftAfter(head.steps, passed));
    const start = from && from.lsn >= horizon ? from : await this.endFrom(horizon);
    const reach = from && stamp < (to ?? head).distant ? from.lsn + SAMPLE_BYTES : Infinity;
    const end = new StateEnd(stamp, start.lsn);
    await this.parts.logReader.records(start.lsn, start.lastRecordLsn, stop.lsn, (rec) => {
      end.observe(rec);
      return rec.endLsn < reach;
    });
    return { lsn: end.lsn, time: stop.time };
  }

  /** Returns a warning if a wrong clock affects a time, judged by the WAL that has samples; else null. */
  warning(time: number, doubtsOnly = false): string | null {
    const { head } = this.past.samples;
    if (!head) return null;
    const { steps } = head;
    const latest = head.latest - shiftAfter(steps, steps.length);
    return clockWarning({ steps, latest }, time, this.parts.clock(), doubtsOnly);
  }

  /** Converts the time that the samples have for a position into the time of its newest commit. */
  private unshifted({ lsn, time }: TimedPosition): number {
    if (time === 0) return 0;
    const steps = this.past.samples.head?.steps ?? [];
    const passed = steps.filter((step) => step.lsn < lsn);
    return newestTime(passed, time - shiftAfter(steps, passed.length), this.parts.clock());
  }

  private async beforeShifted(time: number): Promise<(TimedPosition & { isLast: boolean }) | null> {
    const { from, to } = this.past.samples.around(time);
    if (to && time >= to.before) return { lsn: to.lsn, time: to.before, isLast: false };
    if (!from) return null;
    const { latest } = this.past.samples.head!;
    if (time >= latest) return { lsn: this.parts.pages.appliedLsn, time: latest, isLast: true };
    if (from.lsn < this.parts.log.startLsn) return null;
    return { ...(await this.scan(from, (_, end) => end <= time)), isLast: false };
  }

  /** The end of the last record at or before `at`; null when that is too long ago. */
  async upTo(at: Lsn): Promise<TimedPosition | null> {
    const control = this.parts.pages.controlSnapshot(at);
    if (!control) return null;
    let end = control.lsn;
    await this.parts.logReader.records(
      end,
      control.state.lastRecordLsn,
      at,
      ({ endLsn }) => void (end = endLsn),
    );
    return this.timed(end);
  }

  /** The first end of a record at or after `horizon`. */
  async from(horizon: Lsn): Promise<TimedPosition> {
    return this.timed((await this.endFrom(horizon)).lsn);
  }

  private async endFrom(horizon: Lsn): Promise<RecordEnd> {
    const { pages, logReader } = this.parts;
    const control = pages.controlSnapshot(horizon)!;
    let end = { lsn: control.lsn, lastRecordLsn: control.state.lastRecordLsn };
    await logReader.records(end.lsn, end.lastRecordLsn, pages.appliedLsn, ({ startLsn, endLsn }) => {
      if (end.lsn >= horizon) return false;
      end = { lsn: endLsn, lastRecordLsn: startLsn };
      return true;
    });
    return end;
  }

  private async timed(lsn: Lsn): Promise<TimedPosition> {
    return { lsn, time: this.unshifted({ lsn, time: await this.latestShifted(lsn) }) };
  }

  private async latestShifted(at: Lsn): Promise<number> {
    await this.ready();
    const { samples } = this.past;
    const sample = samples.upTo(at);
    if (!sample) return 0;
    // This far after a sample, the latest time does not grow again before the next sample.
    if (at - sample.lsn > SAMPLE_BYTES) return samples.around(sample.time).to?.before ?? samples.head!.latest;
    if (sample.lsn < this.parts.log.startLsn) return 0;
    return (await this.scan(sample, ({ endLsn }) => endLsn <= at)).time;
  }

  /** Follows the WAL from a sample on, for as long as the latest time can grow before the next one. */
  private async scan(
    from: TimeSample,
    goesOn: (rec: WalRecord, endOfTransaction: number) => boolean,
  ): Promise<TimedPosition> {
    const { pages, logReader } = this.parts;
    const { steps } = this.past.samples.head!;
    const shift = shiftAfter(steps, steps.filter(({ lsn }) => lsn <= from.lsn).length);
    let place: TimedPosition = { lsn: from.lsn, time: from.before };
    await logReader.records(from.lsn, from.lastRecordLsn, pages.appliedLsn, (rec) => {
      const stamp = endTimeOf(rec);
      const time = stamp === null ? 0 : stamp + shift;
      if (place.lsn - from.lsn >= SAMPLE_BYTES || !goesOn(rec, time)) return false;
      place = { lsn: rec.endLsn, time: Math.max(place.time, time) };
      return true;
    });
    return place;
  }

  private async takeUp(): Promise<void> {
    const { pages, log } = this.parts;
    const { samples } = this.past;
    if (!samples.head || samples.head.lsn < log.startLsn) await this.begin();
    for (let { head } = samples; head && head.lsn !== pages.appliedLsn; { head } = samples) {
      const begun = performance.now();
      await this.takeUpSome(head);
      const pauseMs = (performance.now() - begun) * PAUSE_FACTOR;
      if (!this.past.isWhole) await sleep(pauseMs, undefined, { signal: this.stopping.signal });
    }
    // No transaction has ended since the beginning, so any earlier one is over by now.
    if (this.past.isWhole && samples.head?.latest === 0) {
      this.past.begin(this.parts.clock(), { lsn: pages.appliedLsn, lastRecordLsn: pages.lastRecordLsn });
      await pages.flush();
    }
  }

  private async takeUpSome(from: RecordEnd): Promise<void> {
    const { pages, logReader } = this.parts;
    const ends = new TransactionEnds();
    let to = from;
    await logReader.records(from.lsn, from.lastRecordLsn, pages.appliedLsn, (rec) => {
      ends.observe(rec, to.lsn, to.lastRecordLsn);
      to = { lsn: rec.endLsn, lastRecordLsn: rec.startLsn };
      return to.lsn - from.lsn < PASS_BYTES;
    });
    if (to === from)
      throw new DbError('NODE_LOG_TIMES', `no record follows ${formatLsn(from.lsn)} in the WAL`, {
        reaction: 'bug',
      });
    this.past.takeUp(from.lsn, to, ends);
  }

  /** Begins at the oldest control state whose WAL the node has, like a compute that starts as of the oldest moment. */
  private async begin(): Promise<void> {
    const { pages, log } = this.parts;
    const oldest = pages.horizon || this.past.oldestControlLsn();
    const hasLog = (pages.controlSnapshot(oldest)?.lsn ?? 0) >= log.startLsn;
    const control = pages.controlSnapshot(hasLog ? oldest : firstWithLog(pages, log.startLsn, oldest));
    if (!control) throw new DbError('NODE_NO_PAGES', 'this node has no pages yet');
    const { lastCheckpoint, lastRecordLsn, checkpoint } = control.state;
    const isStopped = lastCheckpoint?.online === false && lastCheckpoint.lsn === lastRecordLsn;
    const time = isStopped ? checkpoint.time * 1_000_000 : await this.parts.askPeers(control.lsn);
    while (this.past.clear()) await turn();
    this.past.begin(time, { lsn: control.lsn, lastRecordLsn });
    // After a crash the WAL cannot give this time again, and the peer may have been replaced by this node.
    if (!isStopped && time > 0) await pages.flush();
  }
}
