/**
 * An index from time to LSN, just dense enough to find the first transaction that ended after a given time.
 * Clocks differ and get adjusted, so times in the WAL can go backwards. But the latest time seen so far only
 * increases, and it passes the given time at exactly that transaction. So the index stores samples of this
 * maximum, which are ordered by both time and LSN. Ingest writes a sample when the maximum increases and the
 * last sample is SAMPLE_BYTES of WAL behind. Between two samples, it can therefore increase only within that
 * many bytes of the first. All of this is derived from the WAL, and is the same on every node.
 *
 * After a step back of the clock (engine/log-clock.ts) all times here are shifted, so that they keep
 * increasing, and there is a sample at the step. The head has another key from the first step on: a release
 * that does not support steps finds no head, and rebuilds its samples.
 *
 *   head      07 zero:4 [00]          how far the WAL is indexed, and the last sample: see Head; u64 each
 *   steps     07 zero:4 00 00         ShiftedStep[] as JSON
 *   distant   07 zero:4 00 00 00      the head's LSN, and its `distant`; u64 each. Void if that LSN differs
 *   sample    07 zero:4 time:8        see TimeSample; u64 each
 *
 * A release that keeps no samples leaves the head behind the applied LSN; the WAL in between is indexed later
 * (storage/volume/history/moments.ts).
 */
import { endTimeOf } from '../../control/xact-record.js';
import { LogClock, type ClockJump, type ClockStep, type Micros } from '../../log-clock.js';
import { readLsn, writeLsn, type Lsn } from '../../lsn.js';
import type { WalRecord } from '../../wal/types.js';
import { otherTimeOf } from '../effects/record-times.js';
import { spaceKey, KeySpace, prefixEnd } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

export interface ShiftedStep extends ClockStep {
  /** Added to the times from this step on. */
  readonly shift: Micros;
}

/** The latest time grows to `time` by the record after `lsn`. */
export interface TimeSample extends RecordEnd {
  readonly time: Micros;
  /** The latest time before that record; `time` itself if no earlier one is known. */
  readonly before: Micros;
  /** Time of the sample before this one; 0: there was none. */
  readonly previous: Micros;
  /**
   * The earliest time, not shifted, of the records between that sample and this one that lie SAMPLE_BYTES or more after
   * it. A search for an earlier time need not read so far. 0: one is a commit or an abort, or it is not known.
   */
  readonly distant: Micros;
}

/** The end of a record, and where it began. */
export interface RecordEnd {
  readonly lsn: Lsn;
  readonly lastRecordLsn: Lsn;
}

/** Samples are complete up to `lsn`. */
interface Head extends RecordEnd {
  readonly latest: Micros;
  /** Time of the newest sample. */
  readonly sampled: Micros;
  readonly sampledLsn: Lsn;
  /** That of the next sample, so far. */
  readonly distant: Micros;
  readonly leaps: readonly ClockJump[];
  readonly steps: readonly ShiftedStep[];
}

/** The most WAL that is read to find a time. */
export const SAMPLE_BYTES = 256 * 1024;
const TIME_AT = 5;
const PREFIX = spaceKey(KeySpace.times);
const END = prefixEnd(PREFIX);
const SHIFTED_HEAD = Buffer.concat([PREFIX, Buffer.alloc(1)]);
const STEPS = Buffer.concat([PREFIX, Buffer.alloc(2)]);
const DISTANT = Buffer.concat([PREFIX, Buffer.alloc(3)]);
const NEVER = Number.MAX_SAFE_INTEGER;
/**
 * How many clock steps from before the retained history are kept, since their times may still lie in the
 * future.
 */
const OLD_STEPS = 16;
/** 150 years: beyond that, shifted times would not be exact numbers. A larger step is not recorded. */
const SHIFT_MAX = 150 * 365 * 86_400_000_000;

/** Returns the shift of times after the first `passed` steps. */
export function shiftAfter(steps: readonly ShiftedStep[], passed: number): Micros {
  if (passed > 0) return steps[passed - 1]!.shift;
  return steps[0] ? steps[0].shift - shiftBy(steps[0]) : 0;
}

function shiftBy({ from, to }: ClockJump): Micros {
  return from - to + 1;
}

/** The ends of transactions in a stretch of WAL, and its other records with a time. */
export class TransactionEnds {
  /**
   * Four numbers for each: its time, the LSN before its record, the start of the record that ends there, and 1 for the
   * end of a transaction.
   */
  readonly ends: number[] = [];

  observe(rec: WalRecord, before: Lsn, lastRecordLsn: Lsn): void {
    const end = endTimeOf(rec);
    const time = end ?? otherTimeOf(rec);
    if (time !== null) this.ends.push(time, before, lastRecordLsn, end === null ? 0 : 1);
  }

  clear(): void {
    this.ends.length = 0;
  }
}

export class CommitTimes {
  /** The head as stored; undefined: not yet read. */
  private known: Head | null | undefined;
  /** The head in the batch that is not yet written. */
  private next: Head | null = null;
  /**
   * Samples before this time are removed. A search for the oldest sample starts here, to skip the deleted
   * rows.
   */
  private oldest: Micros = 0;
  private oldestLsn = 0;

  constructor(private readonly db: Rocks) {}

  /** How far the WAL is indexed; null: not at all. */
  get head(): Head | null {
    if (this.known === undefined) {
      const shifted = this.db.get(SHIFTED_HEAD);
      const value = shifted ?? this.db.get(PREFIX);
      const steps = shifted ? (JSON.parse(this.db.get(STEPS)!.toString()) as ShiftedStep[]) : [];
      this.known = value && decodeHead(value, steps, this.db.get(DISTANT));
    }
    return this.known;
  }

  /** Removes up to `max` rows of the index. False if it was empty. */
  clear(max: number): boolean {
    this.forget();
    return this.remove(this.db.keys(PREFIX, END, max));
  }

  /**
   * Starts an empty index at the end of a record, before which no transaction ended later than `time`; 0:
   * unknown, the next end of a transaction sets it.
   */
  begin(batch: RocksBatch, time: Micros, { lsn, lastRecordLsn }: RecordEnd): void {
    if (time > 0) putSample(batch, { lsn, lastRecordLsn, time, before: time, previous: 0, distant: 0 });
    this.putHead(batch, {
      lsn,
      lastRecordLsn,
      latest: time,
      sampled: time,
      sampledLsn: lsn,
      distant: NEVER,
      leaps: [],
      steps: [],
    });
  }

  /** Puts the stretch of WAL from `from` to `to`, if all before it is indexed. */
  put(batch: RocksBatch, from: Lsn, to: RecordEnd, { ends }: TransactionEnds): void {
    const { head } = this;
    if (head?.lsn !== from) return;
    let { latest, sampled, sampledLsn, distant, steps } = head;
    let shift = shiftAfter(steps, steps.length);
    const clock = new LogClock(latest - shift, head.leaps, steps);
    for (let i = 0; i < ends.length; i += 4) {
      const [stamp, lsn, lastRecordLsn, isEnd] = ends.slice(i, i + 4) as [Micros, Lsn, Lsn, number];
      const isDistant = lsn - sampledLsn >= SAMPLE_BYTES;
      if (!isEnd) {
        if (isDistant) distant = Math.max(0, Math.min(distant, stamp));
        continue;
      }
      const step = latest - stamp > SHIFT_MAX ? null : clock.observe(stamp, lsn);
      if (step) {
        shift += shiftBy(step);
        steps = this.putSteps(batch, [...steps, { ...step, shift }]);
      }
      const time = stamp + shift;
      if (time <= latest) {
        if (isDistant) distant = 0;
        continue;
      }
      if (step || sampled === 0 || isDistant) {
        putSample(batch, { time, lsn, lastRecordLsn, before: latest || time, previous: sampled, distant });
        [sampled, sampledLsn, distant] = [time, lsn, NEVER];
      }
      latest = time;
    }
    this.putHead(batch, {
      lsn: to.lsn,
      lastRecordLsn: to.lastRecordLsn,
      latest,
      sampled,
      sampledLsn,
      distant,
      leaps: clock.leaps,
      steps,
    });
  }

  private putSteps(batch: RocksBatch, all: readonly ShiftedStep[]): ShiftedStep[] {
    const old = all.filter(({ lsn }) => lsn < this.oldestLsn).length;
    const steps = all.slice(Math.max(0, old - OLD_STEPS));
    batch.delete(PREFIX);
    batch.put(STEPS, Buffer.from(JSON.stringify(steps)));
    return steps;
  }

  /** Call after the batch of put() or begin() is written. */
  written(): void {
    if (this.next) this.known = this.next;
    this.next = null;
  }

  /** Call when that batch is discarded, or the store's content was replaced. */
  forget(): void {
    this.known = undefined;
    this.next = null;
    this.oldest = 0;
    this.oldestLsn = 0;
  }

  private putHead(batch: RocksBatch, head: Head): void {
    this.next = head;
    const { lsn, lastRecordLsn, latest, sampled, sampledLsn } = head;
    const leaps = head.leaps.flatMap((leap) => [leap.lsn, leap.from, leap.to]);
    const key = head.steps.length > 0 ? SHIFTED_HEAD : PREFIX;
    batch.put(key, encode([lsn, lastRecordLsn, latest, sampled, sampledLsn, ...leaps]));
    batch.put(DISTANT, encode([lsn, head.distant]));
  }

  /** The newest sample of `time` or before, and the oldest later one. */
  around(time: Micros): { from: TimeSample | null; to: TimeSample | null } {
    const to = this.first(time + 1);
    return { from: this.sample(to ? to.previous : (this.head?.sampled ?? 0)), to };
  }

  /** The newest sample that lies at or before an LSN. */
  upTo(lsn: Lsn): TimeSample | null {
    let found: TimeSample | null = null;
    // Samples are in the order of LSNs, too.
    for (let low = this.oldest - 1, high = (this.head?.sampled ?? 0) + 1; high - low > 1;) {
      const middle = low + Math.floor((high - low) / 2);
      const sample = this.first(middle);
      if (sample && sample.lsn <= lsn) {
        found = sample;
        low = sample.time;
      } else high = middle;
    }
    return found;
  }

  /** Removes up to `max` samples before the newest one at or before `horizon`. */
  trim(horizon: Lsn, max: number): void {
    const oldest = this.upTo(horizon);
    if (!oldest || oldest.time <= this.oldest) return;
    this.oldestLsn = oldest.lsn;
    const keys = this.db.keys(sampleKey(this.oldest), sampleKey(oldest.time), max);
    this.remove(keys);
    if (keys.length < max) this.oldest = oldest.time;
  }

  private remove(keys: readonly Buffer[]): boolean {
    if (keys.length === 0) return false;
    const batch = this.db.batch();
    for (const key of keys) batch.delete(key);
    batch.write(false);
    return true;
  }

  private sample(time: Micros): TimeSample | null {
    const key = sampleKey(time);
    const value = time === 0 ? null : this.db.get(key);
    return value && decodeSample(key, value);
  }

  /** The oldest sample of `time` or later. */
  private first(time: Micros): TimeSample | null {
    const [key, value] = this.db.range(sampleKey(time), END, 1);
    return key && value ? decodeSample(key, value) : null;
  }
}

function sampleKey(time: Micros): Buffer {
  const key = Buffer.alloc(TIME_AT + 8);
  PREFIX.copy(key);
  key.writeBigUInt64BE(BigInt(time), TIME_AT);
  return key;
}

function putSample(
  batch: RocksBatch,
  { time, lsn, lastRecordLsn, before, previous, distant }: TimeSample,
): void {
  batch.put(sampleKey(time), encode([lsn, lastRecordLsn, before, previous, distant]));
}

function decodeSample(key: Buffer, value: Buffer): TimeSample {
  return {
    time: Number(key.readBigUInt64BE(TIME_AT)),
    lsn: readLsn(value, 0),
    lastRecordLsn: readLsn(value, 8),
    before: readLsn(value, 16),
    previous: readLsn(value, 24),
    distant: value.length > 32 ? readLsn(value, 32) : 0,
  };
}

function decodeHead(value: Buffer, steps: readonly ShiftedStep[], distant: Buffer | null): Head {
  const leaps: ClockJump[] = [];
  for (let at = 40; at < value.length; at += 24)
    leaps.push({ lsn: readLsn(value, at), from: readLsn(value, at + 8), to: readLsn(value, at + 16) });
  return {
    lsn: readLsn(value, 0),
    lastRecordLsn: readLsn(value, 8),
    latest: readLsn(value, 16),
    sampled: readLsn(value, 24),
    sampledLsn: readLsn(value, 32),
    distant: distant && readLsn(distant, 0) === readLsn(value, 0) ? readLsn(distant, 8) : 0,
    leaps,
    steps,
  };
}

function encode(numbers: readonly number[]): Buffer {
  const value = Buffer.allocUnsafe(8 * numbers.length);
  numbers.forEach((number, i) => writeLsn(value, number, 8 * i));
  return value;
}
