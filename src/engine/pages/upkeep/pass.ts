/** One pass of garbage collection: the state that its sweeps share, and the walk through keys. */
import type { Lsn } from '../../lsn.js';
import { placeName } from '../rows/deferred-copies.js';
import { KeySpace, LSN_BYTES, writeInvertedLsn } from '../rows/keys.js';
import { putHeld } from '../rows/points.js';
import type { RocksBatch } from '../rows/rocks.js';
import type { StoreParts } from '../parts.js';

/** Counted since the collector was created. */
export class GcCounters {
  passes = 0;
  /** Keys visited. */
  keysVisited = 0;
  /** Versions of pages, forks and facts removed one by one. */
  versionsRemoved = 0;
  /** Dropped forks whose pages were removed by one range deletion. */
  forksRemoved = 0;
  /** Images written to replace the chains of cold pages. */
  imagesWritten = 0;
  /** Images written for deferred copies of databases. */
  pagesCopied = 0;
  /** Cold pages that could not be rebuilt: reading them fails with the reason. They keep their chain. */
  failures = 0;
}

export interface Pass {
  readonly parts: StoreParts;
  readonly horizon: Lsn;
  /** Points before the horizon, newest first. Versions that reads at them see stay, too. */
  readonly points: readonly Lsn[];
  /**
   * Further points of single databases, by placeName(): the LSNs at which deferred copies read them. Each list also has
   * `points`. The first sweep fills this (copy-sweep.ts).
   */
  readonly pointsBySource: Map<string, readonly Lsn[]>;
  readonly batch: RocksBatch;
  readonly counters: GcCounters;
  /** Keys of the next step. */
  stepKeys(): number;
}

/** The points of the database that a key of a page or a fork names, the newest first; for other keys, those of the store. */
export function pointsOf({ points, pointsBySource }: Pass, key: Buffer): readonly Lsn[] {
  if (pointsBySource.size === 0 || (key[0] !== KeySpace.page && key[0] !== KeySpace.fork)) return points;
  return pointsBySource.get(placeName({ spcOid: key.readUInt32BE(5), dbOid: key.readUInt32BE(9) })) ?? points;
}

export interface Sweep {
  /** Takes one step and writes its removals; false when nothing is left to do. */
  step(): boolean;
}

/** Keys with from <= key < end. */
export interface KeyRange {
  readonly from: Buffer;
  readonly end: Buffer;
}

/** A search costs about as much as reading this many consecutive keys. */
const SEARCH_KEYS = 8;
/** Images per step, which take about two milliseconds. */
const IMAGES_PER_STEP = 4;
/**
 * How many of an object's versions after the horizon are skipped one by one. Beyond that, a seek is cheaper.
 */
const NEWER_KEYS = 12;
const AFTER = Buffer.from([0]);

/** Walks ascending ranges of keys and visits all versions of each object in them, newest first. */
export abstract class KeySweep implements Sweep {
  /** Images written in this step. */
  protected images = 0;
  /** The key to continue at in the current range; null between two ranges. */
  private from: Buffer | null = null;
  private end: Buffer = AFTER;
  /** All keys before this one are done. */
  private past: Buffer = AFTER;
  private newer = 0;

  constructor(
    protected readonly pass: Pass,
    private readonly ranges: Iterator<KeyRange, void>,
  ) {}

  step(): boolean {
    const { parts } = this.pass;
    const stepKeys = this.pass.stepKeys();
    let more = true;
    this.images = 0;
    for (let spent = 0; spent < stepKeys && this.images < IMAGES_PER_STEP;) {
      more = this.enterRange();
      if (!more) break;
      const most = stepKeys - spent;
      const keys = parts.db.keys(this.from!, this.end, most);
      this.goOn(this.visitAll(keys) ?? (keys.length === most ? keyAfter(keys.at(-1)!) : this.end));
      spent += SEARCH_KEYS + keys.length;
    }
    if (!more) this.finish();
    this.write();
    return more;
  }

  /** Writes the changes of a step. */
  protected write(): void {
    if (this.pass.batch.length > 0) this.pass.batch.write(false);
  }

  /** The key at which a resumed sweep must begin: that of the current object. */
  abstract get position(): Buffer;

  /** Returns the key to continue at; null: the next one. */
  protected abstract visit(key: Buffer): Buffer | null;
  /** Called after the last version of an object. */
  protected abstract finish(): void;

  /** A lower bound of the next key to be visited. */
  protected get next(): Buffer {
    return this.from ?? this.past;
  }

  /** Call at the first version of each object. */
  protected begin(): void {
    this.newer = 0;
  }

  /**
   * Call for a version after the horizon; the first `nameLength` bytes of `key` name its object. All such
   * versions stay, so after a few this returns the key at which those at or before the horizon begin.
   */
  protected passNewer(key: Buffer, nameLength: number): Buffer | null {
    if (++this.newer !== NEWER_KEYS) return null;
    const next = Buffer.from(key.subarray(0, nameLength + LSN_BYTES));
    writeInvertedLsn(next, this.pass.horizon, nameLength);
    return next;
  }

  /** Records that the object with the key prefix `prefix` has versions that stay only for `point`. */
  protected hold(point: Lsn, prefix: Buffer): void {
    const { parts, batch } = this.pass;
    putHeld(parts.db, batch, point, prefix);
  }

  protected remove(key: Buffer): void {
    this.pass.batch.delete(key);
    this.pass.counters.versionsRemoved++;
  }

  private visitAll(keys: readonly Buffer[]): Buffer | null {
    let next: Buffer | null = null;
    for (const key of keys) {
      if (next !== null && key.compare(next) < 0) continue;
      if (this.images >= IMAGES_PER_STEP) return key;
      this.pass.counters.keysVisited++;
      next = this.visit(key);
    }
    return next;
  }

  private enterRange(): boolean {
    while (this.from === null) {
      const range = this.ranges.next();
      if (range.done) return false;
      this.end = range.value.end;
      this.goOn(range.value.from.compare(this.past) < 0 ? this.past : range.value.from);
    }
    return true;
  }

  private goOn(at: Buffer): void {
    this.past = at;
    this.from = at.compare(this.end) < 0 ? at : null;
  }
}

/** The first key after this one. */
export function keyAfter(key: Buffer): Buffer {
  return Buffer.concat([key, AFTER]);
}
