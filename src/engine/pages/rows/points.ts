/**
 * Points are LSNs whose state stays readable however far the horizon advances, because another store reads
 * its pages as of that LSN (origin.ts). They hold back neither the horizon nor the WAL.
 *
 *   points    08 zero:4 name:*          the LSN u64, under the name of the point's user
 *   held      09 zero:4 lsn:8 key:*     empty. `key` is the key prefix of an object with versions that stay
 *                                       only for that point; it is collected once the point is gone
 */
import { readLsn, readLsnBE, writeLsn, writeLsnBE, type Lsn } from '../../lsn.js';
import { spaceKey, KeySpace, LSN_BYTES, prefixEnd } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

export interface Point {
  readonly name: string;
  readonly lsn: Lsn;
}

const NAME_AT = 5;
const HELD_LSN_AT = 5;
const HELD_KEY_AT = HELD_LSN_AT + LSN_BYTES;

export class Points {
  /** Counts released points, which leave work for garbage collection. */
  removals = 0;
  private readonly byName = new Map<string, Lsn>();
  /** The distinct LSNs, newest first. */
  private sorted: readonly Lsn[] = [];

  constructor(private readonly db: Rocks) {
    this.load();
  }

  /** Reloads the points from the store. */
  load(): void {
    this.byName.clear();
    const prefix = spaceKey(KeySpace.points);
    const rows = this.db.range(prefix, prefixEnd(prefix));
    for (let i = 0; i < rows.length; i += 2)
      this.byName.set(rows[i]!.toString('utf8', NAME_AT), readLsn(rows[i + 1]!, 0));
    this.sort();
  }

  /**
   * Forgets the points beyond the applied LSN, so that no other store reads there. Only a store whose emptying was
   * interrupted has such points.
   */
  applied(upTo: Lsn): void {
    for (const [name, at] of this.byName) if (at > upTo) this.byName.delete(name);
    this.sort();
  }

  get all(): Point[] {
    return [...this.byName].map(([name, at]) => ({ name, lsn: at }));
  }

  find(name: string): Lsn | undefined {
    return this.byName.get(name);
  }

  /** Whether the state as of `at` is kept. */
  keep(at: Lsn): boolean {
    return this.sorted.includes(at);
  }

  /** LSNs before `horizon` with a point, the newest first. */
  before(horizon: Lsn): Lsn[] {
    return this.sorted.filter((at) => at < horizon);
  }

  /** Writes `batch` with the point. `isSynced`: durably. */
  add(batch: RocksBatch, { name, lsn: at }: Point, isSynced = true): void {
    const value = Buffer.alloc(LSN_BYTES);
    writeLsn(value, at, 0);
    batch.put(this.key(name), value);
    batch.write(isSynced);
    this.byName.set(name, at);
    this.sort();
  }

  /** `isSynced`: durable on return. */
  remove(name: string, isSynced = true): void {
    if (!this.byName.has(name)) return;
    const batch = this.db.batch();
    batch.delete(this.key(name));
    batch.write(isSynced);
    this.byName.delete(name);
    this.removals++;
    this.sort();
  }

  private sort(): void {
    this.sorted = [...new Set(this.byName.values())].sort((a, b) => b - a);
  }

  private key(name: string): Buffer {
    return Buffer.concat([spaceKey(KeySpace.points), Buffer.from(name)]);
  }
}

/** Records that the object with the key prefix `prefix` has versions that stay only for the point at `at`. */
export function putHeld(db: Rocks, batch: RocksBatch, at: Lsn, prefix: Buffer): void {
  const key = Buffer.concat([heldAt(at), prefix]);
  // A page that changes all the time is recorded once.
  if (db.get(key) === null) batch.put(key, Buffer.alloc(0));
}

/**
 * Returns up to `max` `held` rows of one LSN that is not among `points`, starting at `from` (null for the
 * first). Empty when none are left.
 */
export function abandonedHeldRows(
  db: Rocks,

  points: readonly Lsn[],
  from: Buffer | null,
  max: number,
): Buffer[] {
  const end = prefixEnd(spaceKey(KeySpace.held));
  for (let next = from ?? heldAt(0); ;) {
    const [first] = db.keys(next, end, 1);
    if (!first) return [];
    const at = readLsnBE(first, HELD_LSN_AT);
    next = heldAt(at + 1);
    if (!points.includes(at)) return db.keys(first, next, max);
  }
}

/** The prefix that putHeld() was given. */
export function heldPrefix(heldRow: Buffer): Buffer {
  return heldRow.subarray(HELD_KEY_AT);
}

function heldAt(at: number): Buffer {
  const key = Buffer.alloc(HELD_KEY_AT);
  spaceKey(KeySpace.held).copy(key);
  writeLsnBE(key, at, HELD_LSN_AT);
  return key;
}
