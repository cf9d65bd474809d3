/**
 * The rows of forks (forks.ts). A store that shares pages may also share its parent's forks as of the point.
 * It then has rows only for the forks that changed in it, and reads all others from the parent (origin.ts),
 * so a new branch need not copy the list of forks. The row that marks a dropped fork must be kept, or the
 * parent's fork would reappear.
 */
import type { Lsn } from '../../lsn.js';
import type { RelFileLocator } from '../../wal/types.js';
import {
  FORK_KEY,
  KeySpace,
  OLDEST,
  readInvertedLsn,
  REL_PREFIX,
  writeInvertedLsn,
  writeRelPrefix,
} from '../rows/keys.js';
import type { Rocks } from '../rows/rocks.js';
import { newestInSteps } from '../rows/scan.js';

interface ForkRow {
  readonly value: Buffer;
  /** The LSN from which it holds. */
  readonly at: Lsn;
}

type KeptRow = readonly [key: Buffer, value: Buffer];
type UseRow = (key: Buffer, value: Buffer) => void;

/** A database in a tablespace, or all of them. */
export type Directory = [] | [spcOid: number, dbOid: number];

export interface KnownRelations {
  /**
   * Returns the packed forks as of `at` from the relation list of this store or its parent; null if no list
   * has them. Throws PAGE_PARENT_GONE.
   */
  knownInSteps(at: Lsn, directory: Directory): Generator<void, Buffer | null>;
}

/** A parent's forks, which count as of `at`. */
export interface InheritedForks {
  readonly rows: ForkRows;
  readonly relations: KnownRelations;
  readonly at: Lsn;
}

/** The source of forks that have no row in this store; see Origin. */
interface ForkOrigin {
  readonly inheritsForks: boolean;
  forks(): InheritedForks | null;
}

/**
 * Number of relations past a missing fork that a search covers. It does not continue to the next row wherever
 * that is, because deleted rows that RocksDB has not merged away cost time.
 */
const NEAR_RELATIONS = 64;
const LAST_RELATION = 0xffff_ffff;
const LAST_FORK = 3;
/** Rows of one step: less than a millisecond. */
const ROWS_PER_STEP = 1024;

export class ForkRows {
  private readonly key = Buffer.alloc(FORK_KEY);
  private readonly endKey = Buffer.alloc(FORK_KEY);

  constructor(
    private readonly db: Rocks,
    private readonly origin: ForkOrigin,
  ) {}

  /**
   * The parent's rows and list, for forks without a row here; null: all rows are here. Throws
   * PAGE_PARENT_GONE.
   */
  parent(): InheritedForks | null {
    return this.origin.forks();
  }

  /** Whether some forks may be read from a parent. */
  get areInherited(): boolean {
    return this.origin.inheritsForks;
  }

  /**
   * The fork's newest row at or before `at`, which may say that it does not exist. Throws PAGE_PARENT_GONE.
   */
  newest(rel: RelFileLocator, fork: number, at: Lsn): ForkRow | null {
    writeRelPrefix(this.key, KeySpace.fork, rel, fork);
    writeInvertedLsn(this.key, at, REL_PREFIX);
    writeRelPrefix(this.endKey, KeySpace.fork, rel, fork);
    writeInvertedLsn(this.endKey, OLDEST, REL_PREFIX);
    const [key, value] = this.db.range(this.key, this.endKey, 1);
    if (key && value) return { value, at: readInvertedLsn(key, REL_PREFIX) };
    const inherited = this.inherited(rel, fork);
    return inherited !== null && inherited.at <= at ? inherited : null;
  }

  /**
   * Like newest(); or, if there is no row, the position of a fork up to which there are no rows at all
   * (forkOrder()). Throws PAGE_PARENT_GONE.
   */
  nearest(rel: RelFileLocator, fork: number, at: Lsn): ForkRow | number {
    const lastNear = Math.min(rel.relNumber + NEAR_RELATIONS, LAST_RELATION);
    writeRelPrefix(this.key, KeySpace.fork, rel, fork);
    writeInvertedLsn(this.key, at, REL_PREFIX);
    writeRelPrefix(this.endKey, KeySpace.fork, { ...rel, relNumber: lastNear }, LAST_FORK);
    writeInvertedLsn(this.endKey, OLDEST, REL_PREFIX);
    const [key, value] = this.db.range(this.key, this.endKey, 1);
    if (key && value && key.compare(this.key, 0, REL_PREFIX, 0, REL_PREFIX) === 0)
      return { value, at: readInvertedLsn(key, REL_PREFIX) };
    const next = key
      ? forkOrder(key.readUInt32BE(REL_PREFIX - 5), key[REL_PREFIX - 1]!)
      : forkOrder(lastNear, LAST_FORK);
    const parent = this.origin.forks();
    if (parent === null) return next;
    const inherited = parent.rows.nearest(rel, fork, parent.at);
    if (typeof inherited === 'number') return Math.min(next, inherited);
    return exists(inherited.value) ? inherited : forkOrder(rel.relNumber, fork) + 1;
  }

  /** The parent's row of a fork; null if the fork does not exist there. Throws PAGE_PARENT_GONE. */
  inherited(rel: RelFileLocator, fork: number): ForkRow | null {
    const parent = this.origin.forks();
    const row = parent === null ? null : parent.rows.newest(rel, fork, parent.at);
    return row !== null && exists(row.value) ? row : null;
  }

  /** Like newestInSteps(), without the parent's rows. */
  *ownInSteps(prefix: Buffer, at: Lsn, use: UseRow): Generator<void, void> {
    yield* newestInSteps(this.db, prefix, at, use);
  }

  /** Like newestInSteps() in scan.ts, for forks under `prefix`. Throws PAGE_PARENT_GONE. */
  *newestInSteps(prefix: Buffer, at: Lsn, use: UseRow): Generator<void, void> {
    const parent = this.origin.forks();
    if (parent === null) return yield* newestInSteps(this.db, prefix, at, use);
    const own: KeptRow[] = [];
    yield* newestInSteps(this.db, prefix, at, (key, value) => own.push([key, value]));
    let next = 0;
    /** Uses this store's rows that sort before a key; all remaining ones for null. */
    const useOwn = function* (before: Buffer | null): Generator<void, void> {
      for (; next < own.length; next++) {
        const [key, value] = own[next]!;
        if (before !== null && key.compare(before, 0, REL_PREFIX, 0, REL_PREFIX) >= 0) return;
        use(key, value);
        if (next % ROWS_PER_STEP === 0) yield;
      }
    };
    let inherited: KeptRow[] = [];
    const steps = parent.rows.newestInSteps(prefix, parent.at, (key, value) => inherited.push([key, value]));
    for (let more = true; more;) {
      this.origin.forks(); // the parent may have been emptied between the steps
      more = steps.next().done !== true;
      for (const [key, value] of inherited) {
        if (next < own.length) yield* useOwn(key);
        const isOwn = own[next]?.[0].compare(key, 0, REL_PREFIX, 0, REL_PREFIX) === 0;
        if (!isOwn && exists(value) && readInvertedLsn(key, REL_PREFIX) <= at) use(key, value);
      }
      inherited = [];
      yield;
    }
    yield* useOwn(null);
  }
}

function exists(value: Buffer): boolean {
  return value[0] !== 0;
}

/** A range of one database's forks without any row, in the order of their keys; see forkOrder(). */
interface Gap {
  readonly spcOid: number;
  readonly from: number;
  /** Exclusive. */
  readonly to: number;
}

/** Databases whose gap is kept. */
const GAPS_MAX = 1024;

/** A fork's position among those of its database. */
export const forkOrder = (relNumber: number, fork: number): number => relNumber * 4 + fork;

/**
 * Remembers the last gap found in each database. A new relation has no rows yet, and a dropped one often has
 * only a main fork: without this, fruitless searches are most of the cost of a transaction that changes the
 * schema. A gap describes the store as it was then: a caller that forgets forks created since must clear()
 * it.
 */
export class ForkGaps {
  private readonly byDatabase = new Map<number, Gap>();

  record({ spcOid, dbOid }: RelFileLocator, from: number, to: number): void {
    if (this.byDatabase.size >= GAPS_MAX) this.byDatabase.clear();
    this.byDatabase.set(dbOid, { spcOid, from, to });
  }

  includes({ spcOid, dbOid, relNumber }: RelFileLocator, fork: number): boolean {
    const gap = this.byDatabase.get(dbOid);
    if (gap?.spcOid !== spcOid) return false;
    const order = forkOrder(relNumber, fork);
    return order >= gap.from && order < gap.to;
  }

  clear(): void {
    this.byDatabase.clear();
  }
}
