/**
 * Back-pressure: three limits on how fast PostgreSQL's WAL may grow. Two backlogs must stay short: the WAL
 * that no write quorum has yet, because every commit waits behind it, and the WAL that the nodes have not yet
 * applied to pages.
 *
 * BulkLoadLimit acts first. The page-in library holds bulk loads to its window and rate
 * (preload/wal/bulk-load-limit.c), at points where they block no other session. If that is not enough,
 * StreamLimit slows the whole WAL stream. WalGate stops PostgreSQL's writes when it is too far ahead of the
 * stream.
 */
import { closeSync, openSync, writeSync } from 'node:fs';
import { lsn, writeLsn, type Lsn } from '../../engine/lsn.js';
import type { BackPressureOptions } from '../config.js';
import { QuorumWindow } from './quorum-window.js';

/** A limit is published again when it has changed by this share. */
const STEP = 0.05;
/** A rate that is older than this counts as inactive: under a load it is updated far more often. */
const UPDATE_MS_MAX = 500;

/** The two bounds on bulk loads, as the WAL gate takes them. */
export interface BulkLoadBounds {
  /** Bytes per second that all bulk loads together may write; Infinity means no limit. */
  setBulkLoadRate(bytesPerSecond: number): void;
  /** Bytes by which the WAL of a bulk load may be ahead of the write quorum. */
  setBulkLoadWindow(bytes: number): void;
}

/**
 * The bulk load limit: a window based on the quorum's progress with WAL, and a rate based on the nodes'
 * progress with pages.
 */
export class BulkLoadLimit {
  private readonly byPages: RateByLag;
  private readonly window = new QuorumWindow();
  private publishedRate = Infinity;
  private publishedWindow = this.window.bytes;
  private updatedAtMs = -Infinity;
  /** How long bulk loads were slowed because the nodes were behind with their pages. */
  slowedMs = 0;
  /** Whether applications cannot write, so that a load holds up no commit of theirs. */
  isReadOnly = (): boolean => false;

  constructor(
    options: BackPressureOptions,
    private readonly bounds: BulkLoadBounds,
  ) {
    this.byPages = new RateByLag(options);
    bounds.setBulkLoadWindow(this.publishedWindow);
  }

  /** Bytes per second that the nodes' progress with pages allows; Infinity means no limit. */
  get rate(): number {
    return this.byPages.rate;
  }

  /** Bulk loads are slowed because nodes are behind with their pages. */
  isActive(nowMs: number): boolean {
    return this.rate !== Infinity && nowMs - this.updatedAtMs < UPDATE_MS_MAX;
  }

  /** Updates both bounds. Call it for each change of the WAL, or every few milliseconds while it changes. */
  update(pages: Applied | null, quorum: Applied, nowMs: number): void {
    if (this.isActive(nowMs)) this.slowedMs += nowMs - this.updatedAtMs;
    this.updatedAtMs = nowMs;
    const rate = this.byPages.update(pages, nowMs);
    if (hasMoved(this.publishedRate, rate)) this.bounds.setBulkLoadRate((this.publishedRate = rate));
    this.window.isAlone = this.isReadOnly();
    const window = this.window.update(quorum.applied, quorum.lag, nowMs);
    if (hasMoved(this.publishedWindow, window))
      this.bounds.setBulkLoadWindow((this.publishedWindow = window));
  }
}

function hasMoved(published: number, value: number): boolean {
  return value !== published && Math.abs(value - published) >= published * STEP;
}

/** The nodes' progress at one moment. */
export interface Applied {
  /** The LSN up to which WAL has been applied to pages. */
  readonly applied: number;
  /** Bytes of committed WAL after that. */
  readonly lag: number;
}

/** Samples closer together than this say little about a rate. */
const SAMPLE_MS = 100;
/** The rate of application is averaged over about this time. */
const AVERAGING_MS = 2000;
/** The burst that may pass after a pause, as time at the present rate. */
const BURST_MS = 20;
/** The lag is checked again after this at the latest. */
const WAIT_MS_MAX = 100;

/**
 * The rate at which the WAL may grow, given its lag. There is no limit up to half of the target lag. Above
 * that, the WAL may grow at the rate at which it is applied, divided by (2 x lag / target - 1): faster below
 * the target, equally fast at it, and slower above it. So a load that is too much for the nodes settles near
 * the target lag, with no steps to oscillate between. The rate has a minimum, because slow nodes must not
 * stop writers.
 */
class RateByLag {
  lag = 0;
  /** Bytes a second; Infinity: no limit. */
  rate = Infinity;
  private applyRate: number | null = null;
  private sample: { atMs: number; applied: number } | null = null;

  constructor(private readonly options: BackPressureOptions) {}

  /** Updates the rate from the nodes' progress, and returns it. */
  update(now: Applied | null, nowMs: number): number {
    const { lagBytes, bytesPerSecondMin } = this.options;
    this.lag = now?.lag ?? 0;
    if (!now || this.lag < lagBytes / 4) {
      this.sample = null; // they may have been idle, which says nothing about their speed
      return (this.rate = Infinity);
    }
    this.sample ??= { atMs: nowMs, applied: now.applied };
    const tookMs = nowMs - this.sample.atMs;
    if (tookMs >= SAMPLE_MS) {
      const seen = (Math.max(0, now.applied - this.sample.applied) * 1000) / tookMs;
      const weight = 1 - Math.exp(-tookMs / AVERAGING_MS);
      this.applyRate = this.applyRate === null ? seen : this.applyRate + weight * (seen - this.applyRate);
      this.sample = { atMs: nowMs, applied: now.applied };
    }
    const excess = (2 * this.lag) / lagBytes - 1;
    return (this.rate =
      excess <= 0 || this.applyRate === null
        ? Infinity
        : Math.max(bytesPerSecondMin, this.applyRate / excess));
  }
}

/** The limit on PostgreSQL's whole WAL stream, which the shipper enforces by pausing. */
export class StreamLimit extends RateByLag {
  throttledMs = 0;
  private debt = 0;
  private paidAtMs = 0;
  private waitedAtMs = -Infinity;

  /** Whether it held up the stream a moment ago. */
  isActive(nowMs: number): boolean {
    return nowMs - this.waitedAtMs < 2 * SAMPLE_MS + WAIT_MS_MAX;
  }

  /** Counts bytes of WAL received. */
  passed(bytes: number): void {
    if (this.rate !== Infinity) this.debt += bytes;
  }

  /** Returns how long to pause the stream, or 0. `now` is null while nothing is known about the nodes. */
  waitMs(now: Applied | null, nowMs: number): number {
    this.update(now, nowMs);
    const elapsedMs = Math.max(0, nowMs - this.paidAtMs);
    this.paidAtMs = nowMs;
    if (this.rate === Infinity) {
      this.debt = 0;
      return 0;
    }
    const perMs = this.rate / 1000;
    this.debt = Math.max(-BURST_MS * perMs, this.debt - elapsedMs * perMs);
    if (this.debt <= 0) return 0;
    this.waitedAtMs = nowMs;
    return Math.min(WAIT_MS_MAX, Math.max(1, this.debt / perMs));
  }
}

/** Bytes that PostgreSQL may be ahead in addition to two WAL segments: a generous bound on one write. */
const AHEAD_BYTES = 16 * 1024 * 1024;
/** The limit is written again when it has moved by one part in this many of the allowed distance. */
const STEPS = 16;
const NO_LIMIT = 0;
const BYTES = 72;
const RATE_AT = 16;
const WINDOW_AT = 24;
const DURABLE_AT = 32;
const IMAGES_AT = 48;
const STANDBYS_AT = 56;
const SLOTS_AT = 64;

/**
 * The WAL gate: a small file with the LSN up to which PostgreSQL may write WAL, some distance ahead of the
 * received stream. The page-in library waits at that limit (preload/wal/walgate.c). It bounds the
 * local WAL of a bulk load that no commit holds up.
 *
 * Only flushed WAL can be received, and that reaches at least to the beginning of the segment being written.
 * So the limit must be more than a segment ahead, or each side would wait for the other.
 */
export class WalGate implements BulkLoadBounds {
  private readonly field = Buffer.alloc(16);
  private published = 0;
  private durableEnd = 0;
  private readonly aheadBytes: number;
  private lifted = false;
  private closed = false;

  private constructor(
    private readonly fd: number,
    segmentSize: number,
  ) {
    this.aheadBytes = 2 * segmentSize + AHEAD_BYTES;
  }

  /**
   * Creates the file named by `AURORA_PAGEIN_WALGATE`. It is world-readable, because PostgreSQL may run as
   * another user.
   */
  static create(file: string, segmentSize: number, received: Lsn): WalGate {
    const gate = new WalGate(openSync(file, 'w', 0o644), segmentSize);
    const bytes = Buffer.alloc(BYTES);
    bytes.writeBigUInt64LE(BigInt(segmentSize), 8);
    writeSync(gate.fd, bytes, 0, bytes.length, 0);
    gate.durable(received);
    gate.received(received);
    return gate;
  }

  /** Records that all WAL up to `end` has been received. */
  received(end: Lsn): void {
    if (this.lifted || end - this.published < this.aheadBytes / STEPS) return;
    this.published = end;
    this.write(lsn(end + this.aheadBytes));
  }

  /**
   * Records that a write quorum has all records that end at or before `end`. WAL senders to other clients may
   * send that far (preload/wal/senders.c), and the window of bulk loads starts there.
   */
  durable(end: Lsn): void {
    if (this.closed || end <= this.durableEnd) return;
    this.durableEnd = end;
    // Written twice, so that a reader can detect a half-written value.
    writeLsn(this.field, end, 0);
    writeLsn(this.field, end, 8);
    writeSync(this.fd, this.field, 0, 16, DURABLE_AT);
  }

  /** See SlotKeeper.orders. */
  setOrders(orders: { wantsImages: boolean; standbysFrom: number; slotsFrom: number }): void {
    if (this.closed) return;
    this.write(Number(orders.wantsImages), IMAGES_AT);
    this.write(orders.standbysFrom, STANDBYS_AT);
    this.write(orders.slotsFrom, SLOTS_AT);
  }

  setBulkLoadWindow(bytes: number): void {
    if (!this.lifted) this.write(Math.ceil(bytes), WINDOW_AT);
  }

  setBulkLoadRate(bytesPerSecond: number): void {
    if (!this.lifted) this.write(bytesPerSecond === Infinity ? NO_LIMIT : Math.ceil(bytesPerSecond), RATE_AT);
  }

  /**
   * Removes the limit, because PostgreSQL is stopping. Its WAL senders still need the durable LSN, or it
   * would wait for them.
   */
  lift(): void {
    if (this.lifted) return;
    this.lifted = true;
    this.write(NO_LIMIT);
    this.write(NO_LIMIT, RATE_AT);
    this.write(NO_LIMIT, WINDOW_AT);
  }

  /** Safe to repeat. */
  close(): void {
    if (this.closed) return;
    this.lift();
    this.closed = true;
    closeSync(this.fd);
  }

  private write(value: number, at = 0): void {
    writeLsn(this.field, value, 0);
    writeSync(this.fd, this.field, 0, 8, at);
  }
}
