/**
 * The sweeps of garbage collection: over the versions of forks and facts, over the change list, over the
 * `held` rows of released points, and over the whole store.
 */
import { readLsnBE, writeLsnBE, type Lsn } from '../../lsn.js';
import { changeRows, eachChange, LAST_PAGE, removeChangeRows, type ChangedRange } from '../rows/changes.js';
import { spaceKey, KeySpace, LSN_BYTES, PAGENO_BYTES, prefixEnd, readInvertedLsn } from '../rows/keys.js';
import { abandonedHeldRows, heldPrefix } from '../rows/points.js';
import type { PageStore } from '../store.js';
import { keyAfter, KeySweep, pointsOf, type KeyRange, type Pass, type Sweep } from './pass.js';
import { PageSweep, relOf, removePagesOf, SlruSweep } from './version-sweep.js';

/**
 * Removes versions of forks and facts that no read at or after the horizon can see, nor one as of a point.
 * Their keys end in an inverted LSN; a value that begins with 0 marks a drop.
 */
export class RowSweep extends KeySweep {
  private id: Buffer | null = null;
  /** LSN of the current id's last visited version; null before the first one at or before the horizon. */
  private passedAt: Lsn | null = null;
  /** The newest version at or before the horizon, if it marks a drop. */
  private last: Buffer | null = null;
  /**
   * Drop markers, `last` included, that hide nothing that stays. They are removed after the versions behind
   * them.
   */
  private hiding: { readonly key: Buffer; readonly point: Lsn | undefined }[] = [];

  override get position(): Buffer {
    return this.id ?? this.next;
  }

  protected override visit(key: Buffer): Buffer | null {
    const idLength = key.length - LSN_BYTES;
    if (this.id?.compare(key, 0, idLength) !== 0) {
      this.finish();
      this.begin();
      this.id = key.subarray(0, idLength);
    }
    const version = readInvertedLsn(key, idLength);
    if (version > this.pass.horizon) return this.passNewer(key, idLength);
    const { passedAt } = this;
    this.passedAt = version;
    const point =
      passedAt === null ? undefined : pointsOf(this.pass, key).find((at) => version <= at && at < passedAt);
    if (passedAt !== null && point === undefined) {
      this.remove(key);
    } else if (this.pass.parts.db.get(key)?.[0] === 0) {
      if (passedAt === null) this.last = key;
      this.hiding.push({ key, point });
    } else if (point !== undefined) {
      this.hold(point, this.id);
      this.last = null;
      this.hiding = [];
    }
    return null;
  }

  protected override finish(): void {
    const { last, hiding, id } = this;
    this.id = null;
    this.passedAt = null;
    this.last = null;
    this.hiding = [];
    // The pages of a dropped fork are removed by one range deletion, while the row that marks the drop still
    // exists.
    if (last?.[0] === KeySpace.fork) removePagesOf(this.pass, last);
    if (id === null || hiding.length === 0) return;
    if (!this.isInherited(id)) for (const { key } of hiding) this.remove(key);
    else for (const { point } of hiding) if (point !== undefined) this.hold(point, id);
  }

  /** Whether the parent's fork would show through if no row here marked the drop. */
  private isInherited(id: Buffer): boolean {
    return id[0] === KeySpace.fork && this.pass.parts.forks.rows.inherited(relOf(id), id[17]!) !== null;
  }
}

/** A piece of work: some rows of a list, and the sweeps to run for them. */
export interface Work {
  readonly rows: readonly Buffer[];
  readonly sweeps: Sweep[];
}

/**
 * Processes a list that is kept in the store, one piece at a time. A piece is removed from the list when it
 * is done.
 */
abstract class WorkSweep implements Sweep {
  private work: Work | null = null;

  constructor(protected readonly pass: Pass) {}

  step(): boolean {
    const { work } = this;
    if (work === null) {
      this.work = this.nextWork();
      return this.work !== null;
    }
    const [sweep] = work.sweeps;
    if (sweep) {
      if (!sweep.step()) work.sweeps.shift();
      return true;
    }
    this.done(work.rows);
    this.pass.batch.write(false);
    this.work = null;
    return true;
  }

  protected abstract nextWork(): Work | null;
  /** Adds the removal of these rows to the batch. */
  protected abstract done(rows: readonly Buffer[]): void;
}

/** Makes the sweeps for the ranges that `keysOf` gives in each key space. */
function sweepsOf(pass: Pass, keysOf: (space: number) => Iterator<KeyRange, void>): KeySweep[] {
  // Pages before forks, SLRU pages before facts: a page sweep needs the rows that say whether the page
  // exists.
  return [
    new PageSweep(pass, keysOf(KeySpace.page)),
    new SlruSweep(pass, keysOf(KeySpace.slru)),
    new RowSweep(pass, keysOf(KeySpace.fork)),
    new RowSweep(pass, keysOf(KeySpace.fact)),
  ];
}

/** `held` rows per piece of work. */
const HELD_ROWS_MAX = 256;

/**
 * Visits the objects again whose versions stayed only for a point (rows/points.ts), once that point is gone.
 */
export class HeldSweep extends WorkSweep {
  /** The key at which to look for the next rows, so that the deleted ones are skipped. */
  private from: Buffer | null = null;

  protected override nextWork(): Work | null {
    const { parts, points, pointsBySource } = this.pass;
    const kept = [...points, ...[...pointsBySource.values()].flat()];
    const rows = abandonedHeldRows(parts.db, kept, this.from, HELD_ROWS_MAX);
    if (rows.length === 0) return null;
    this.from = keyAfter(rows.at(-1)!);
    // The rows are ordered by their prefixes.
    const keysOf = (space: number) => rangesOf(rows.map(heldPrefix).filter((prefix) => prefix[0] === space));
    return { rows, sweeps: sweepsOf(this.pass, keysOf) };
  }

  protected override done(rows: readonly Buffer[]): void {
    for (const heldRow of rows) this.pass.batch.delete(heldRow);
  }
}

function* rangesOf(prefixes: readonly Buffer[]): Generator<KeyRange, void> {
  for (const prefix of prefixes) yield { from: prefix, end: prefixEnd(prefix) };
}

/** Rows of one piece of work: decoding and sorting them takes a millisecond or two. */
const ROWS_BYTES = 16 * 1024;
const ROWS_MAX = 1000;

/** Ranges by name; names as latin1 strings. */
type Changes = Map<string, ChangedRange[]>;

/**
 * Processes the change list (changes.ts) up to the horizon, and removes the versions of the listed objects
 * that no read at or after the horizon can see. So the work is proportional to the writes, whatever the size
 * of the store.
 *
 * Several rows make one piece of work, so that a page that is changed again and again is visited once for all
 * of them. They are removed when it is done: after a crash, the next pass repeats an unfinished piece.
 */
export class ListedSweep extends WorkSweep {
  /** Rows that were read, and what is left of them: a single row may list 100,000s of forks. */
  private begun: { readonly keys: Buffer[]; readonly values: Buffer[] } | null = null;

  protected override nextWork(): Work | null {
    const { parts, horizon } = this.pass;
    const { keys, values } = this.begun ?? changeRows(parts.db, horizon, ROWS_MAX, ROWS_BYTES);
    if (keys.length === 0) return null;
    const bySpace = new Map<number, Changes>();
    const add = (name: Buffer, ranges: readonly ChangedRange[]): void => {
      const space = name[0]!;
      let changes = bySpace.get(space);
      if (!changes) bySpace.set(space, (changes = new Map()));
      const text = name.toString('latin1');
      const known = changes.get(text);
      if (known) for (const range of ranges) known.push(range);
      else changes.set(text, [...ranges]);
    };
    const left = values.map((row) => eachChange(row, add, ROWS_BYTES)).filter((row) => row.length > 0);
    this.begun = left.length > 0 ? { keys, values: left } : null;
    const keysOf = (space: number) => keyRanges(bySpace.get(space) ?? new Map<string, ChangedRange[]>());
    return { rows: this.begun ? [] : keys, sweeps: sweepsOf(this.pass, keysOf) };
  }

  protected override done(rows: readonly Buffer[]): void {
    if (rows.length > 0) removeChangeRows(this.pass.batch, rows);
  }
}

/** The key ranges of all listed objects, in order. */
function* keyRanges(changes: Changes): Generator<KeyRange, void> {
  for (const text of [...changes.keys()].sort()) {
    const name = Buffer.from(text, 'latin1');
    const ranges = changes.get(text)!;
    if (ranges.length === 0) yield { from: name, end: prefixEnd(name) };
    ranges.sort((a, b) => a[0] - b[0]);
    for (let i = 0; i < ranges.length;) {
      const first = ranges[i]![0];
      let last = first;
      for (; i < ranges.length && ranges[i]![0] <= last + 1; i++) last = Math.max(last, ranges[i]![1]);
      yield { from: pageKey(name, first), end: last < LAST_PAGE ? pageKey(name, last + 1) : prefixEnd(name) };
    }
  }
}

/** The prefix of all keys of a page. */
function pageKey(name: Buffer, pageno: number): Buffer {
  const key = Buffer.allocUnsafe(name.length + PAGENO_BYTES);
  name.copy(key);
  key.writeUInt32BE(pageno, name.length);
  return key;
}

/** Up to this many keys are visited again after a crash. */
const KEYS_PER_SAVE = 1024;

/**
 * Sweeps the whole store for versions ingested by a release that lists fewer changes, or none: once, when the
 * horizon has passed all of them. Its position is stored, so that it continues there after a crash.
 *
 *   sweep     06 zero:4     LSN up to which changes are not listed u64 (big-endian), the key to continue at
 */
export class WholeSweep implements Sweep {
  private readonly sweeps: KeySweep[];
  private readonly key: Buffer;
  private savedAt: number;

  constructor(
    private readonly store: PageStore,
    private readonly pass: Pass,
  ) {
    this.key = spaceKey(KeySpace.sweep);
    this.savedAt = pass.counters.keysVisited;
    const from = this.saved();
    const keysOf = (space: number) => rest(spaceKey(space), from);
    this.sweeps = sweepsOf(pass, keysOf);
  }

  step(): boolean {
    const { batch, counters } = this.pass;
    const [sweep] = this.sweeps;
    if (!sweep!.step()) this.sweeps.shift();
    if (this.sweeps.length === 0) {
      batch.delete(this.key);
      this.store.sweptUnlisted(batch);
      return false;
    }
    if (counters.keysVisited - this.savedAt >= KEYS_PER_SAVE) this.save(this.sweeps[0]!.position);
    return true;
  }

  /** The saved position; null if there is none, or if it belongs to a sweep up to another LSN. */
  private saved(): Buffer | null {
    const value = this.pass.parts.db.get(this.key);
    return value && readLsnBE(value, 0) === this.store.unlistedLsn ? value.subarray(LSN_BYTES) : null;
  }

  private save(position: Buffer): void {
    const { batch, counters } = this.pass;
    const value = Buffer.alloc(LSN_BYTES + position.length);
    writeLsnBE(value, this.store.unlistedLsn, 0);
    position.copy(value, LSN_BYTES);
    batch.put(this.key, value);
    batch.write(false);
    this.savedAt = counters.keysVisited;
  }
}

/** The keys under `prefix`, from `from` on. */
function* rest(prefix: Buffer, from: Buffer | null): Generator<KeyRange, void> {
  const end = prefixEnd(prefix);
  if (!from || from.compare(prefix) <= 0) yield { from: prefix, end };
  else if (from.compare(end) < 0) yield { from, end };
}
