/**
 * Relation forks: whether they exist, how many blocks they have, and which of their older page versions are
 * hidden. Versioned by LSN.
 *
 * A fork's nblocks is the highest block logged + 1. PostgreSQL extends files in bulk without logging it, so a
 * compute's file may be longer; the surplus holds nothing. Versions become invisible without being touched:
 *   - `since`: the LSN at which this incarnation began; what a dropped relation of the same number left
 *     behind is older.
 *   - floors: a truncation to n blocks at LSN t hides versions at or before t of blocks from n on, also when
 *     the fork has grown again. When only a few blocks are truncated, each gets a 'zero' version instead
 *     (writing/writer.ts), so floors are rare and their list stays short.
 *
 * Value: exists u8, nblocks u32, since u64, then per floor: fromBlock u32, lsn u64. Little-endian.
 */
import { INVALID_LSN, lsn, readLsn, writeLsn, type Lsn } from '../../lsn.js';
import type { RelFileLocator } from '../../wal/types.js';
import { LAST_PAGE, type ChangeList } from '../rows/changes.js';
import {
  FORK_KEY,
  KeySpace,
  PageVersionKey,
  readInvertedLsn,
  REL_PREFIX,
  writeInvertedLsn,
  writeRelPrefix,
} from '../rows/keys.js';
import type { ForkNow } from '../rows/packed-forks.js';
import type { RocksBatch } from '../rows/rocks.js';
import type { DatabaseEntry, RelationFork } from '../types.js';
import { ChainSizes } from './chain-sizes.js';
import { ChainWeights } from './chain-weights.js';
import { ForkGaps, forkOrder, type ForkRows } from './fork-rows.js';
import type { PageState, PageStates } from './pending-versions.js';
import type { PageOwner } from './version-puts.js';

interface Floor {
  readonly fromBlock: number;
  readonly lsn: Lsn;
}

/** A fork at one LSN. */
export interface ForkVersion {
  exists: boolean;
  nblocks: number;
  since: Lsn;
  floors: readonly Floor[];
}

const HEAD = 13;
const FLOOR_BYTES = 12;
const NEWEST = Number.MAX_SAFE_INTEGER as Lsn;
const NO_FLOORS: readonly Floor[] = Object.freeze([]);

/** Versions of a block before this LSN are hidden. */
export function oldestVisible(fork: ForkVersion, blkno: number): Lsn {
  let oldest = fork.since;
  for (const floor of fork.floors)
    if (blkno >= floor.fromBlock && floor.lsn >= oldest) oldest = (floor.lsn + 1) as Lsn;
  return oldest;
}

/** The newest version of a fork, kept in memory by ingest, with ingest's state of its pages. */
export class Fork implements ForkVersion, ChangingFork, PageOwner {
  exists = false;
  nblocks = 0;
  since: Lsn = INVALID_LSN;
  floors: readonly Floor[] = NO_FLOORS;
  /** LSN of this version: from it on, reads may use this object. */
  changedAt: Lsn = INVALID_LSN;
  /** None of its pages has changed after this LSN, stored here or not. Unknown while it is NEWEST. */
  pagesChangedAt = NEWEST;
  /** Changed, but not yet put into the batch. */
  dirty = false;
  /** Ingest's state of its pages. */
  pages: PageStates | null = null;
  readonly touched: PageState[] = [];
  private chainWeights: ChainWeights | null = null;
  private chainSizes: ChainSizes | null = null;
  /** Another fork with the same slot in the table. */
  next: Fork | null = null;
  readonly spcOid: number;
  readonly dbOid: number;
  readonly relNumber: number;
  /** Key of this fork's pages; block, LSN and kind vary. */
  readonly pageKey: PageVersionKey;
  /**
   * See PageOwner: incremented before and after a change that hides versions of its pages, so that no delta
   * run spans the change.
   */
  era = 0;
  /** The change that is not yet in the batch hides versions. */
  private hides = false;
  /** It hides versions of blocks from this one on, without a version of theirs that says so. */
  hiddenFrom = LAST_PAGE + 1;
  /** No fork of this number existed before, and it has never been truncated. */
  private isNew = false;
  /** Blocks of a new fork before the current batch. */
  private flushedBlocks = 0;
  /** ChangeList.row of the last row that lists a change of this fork. */
  listedIn = 0;
  newestChange: ForkChange | null = null;
  /** The older version that was last asked for, which holds at least from one LSN to the other. */
  past: { readonly version: ForkVersion; readonly from: Lsn; readonly to: Lsn } | null = null;
  readonly order: number;

  constructor(
    rel: RelFileLocator,
    readonly fork: number,
  ) {
    this.spcOid = rel.spcOid;
    this.dbOid = rel.dbOid;
    this.relNumber = rel.relNumber;
    this.pageKey = PageVersionKey.lasting().setPage(rel, fork, 0);
    this.order = forkOrder(rel.relNumber, fork);
  }

  versionKey(blkno: number): PageVersionKey {
    return this.pageKey.setBlock(blkno);
  }

  /** An LSN after which neither the fork nor any of its pages has changed. */
  lastChange(applied: Lsn): Lsn {
    if (this.pagesChangedAt === NEWEST) this.pagesChangedAt = applied;
    return Math.max(this.changedAt, this.pagesChangedAt) as Lsn;
  }

  /** Made on first use, because most cached forks are only read. */
  get weights(): ChainWeights {
    return (this.chainWeights ??= new ChainWeights());
  }

  get sizes(): ChainSizes {
    return (this.chainSizes ??= new ChainSizes());
  }

  countChain(blkno: number, bytes: number, hasBase: boolean): boolean {
    const { sizes } = this;
    if (blkno < this.nblocks) return hasBase ? sizes.set(blkno, bytes) : sizes.add(blkno, bytes);
    // Garbage collection measures only pages that exist.
    sizes.forget(blkno);
    return false;
  }

  get newFrom(): number {
    return this.isNew ? this.flushedBlocks : Infinity;
  }

  flushed(): void {
    this.flushedBlocks = this.nblocks;
  }

  /** Records that it has pages that were not put one by one. */
  filled(): void {
    this.isNew = false;
  }

  /** Begins a new, empty incarnation. */
  create(at: Lsn): void {
    this.isNew = this.changedAt === INVALID_LSN;
    if (!this.isNew) this.hiddenFrom = 0;
    this.exists = true;
    this.nblocks = 0;
    this.since = at;
    this.floors = NO_FLOORS;
    this.chainSizes = null;
    this.pages = null;
    this.change(at);
  }

  drop(at: Lsn): void {
    this.hiddenFrom = 0;
    this.exists = false;
    this.nblocks = 0;
    this.floors = NO_FLOORS;
    this.pages = null;
    this.change(at);
  }

  /** Adds blocks, which hides nothing. */
  grow(nblocks: number, at: Lsn): void {
    this.nblocks = nblocks;
    this.changedAt = at;
    this.dirty = true;
  }

  /** Truncates the fork to fewer blocks. */
  cut(nblocks: number, at: Lsn): void {
    this.nblocks = nblocks;
    this.isNew = false;
    this.change(at);
  }

  /**
   * Hides the earlier versions of blocks from `fromBlock` on; a floor below makes those above it superfluous.
   */
  addFloor(fromBlock: number, at: Lsn): void {
    this.floors = [...this.floors.filter((floor) => floor.fromBlock < fromBlock), { fromBlock, lsn: at }];
    this.hiddenFrom = Math.min(this.hiddenFrom, fromBlock);
    this.chainSizes = null;
    this.change(at);
  }

  /** Records a change that hides versions, if there are any. */
  private change(at: Lsn): void {
    this.changedAt = at;
    this.dirty = true;
    this.hides = true;
    this.era++;
  }

  /** Call when the change is in the batch. */
  written(): void {
    this.dirty = false;
    if (this.hides) this.era++;
    this.hides = false;
    this.hiddenFrom = LAST_PAGE + 1;
  }
}

/** Forks of dropped relations that one trim() evicts: less than a millisecond. */
const RELEASED_PER_TRIM = 4096;

/** All forks of the store: the newest versions cached, older ones read from the store. */
export class ForkTable {
  /** True while the table has changes of a batch that is not written. */
  unwritten = false;
  readonly recent = new ForkChanges<Fork>();
  /** Forks by slot. Those not used since the last trim() are in `older`, and are evicted by the next one. */
  private slots = new Map<number, Fork>();
  private older = new Map<number, Fork>();
  private count = 0;
  private released: Fork[] = [];
  private readonly gaps = new ForkGaps();
  private readonly key = Buffer.alloc(FORK_KEY);

  constructor(
    readonly rows: ForkRows,
    private readonly changes: ChangeList,
    private readonly maxEntries: number,
  ) {}

  /** The fork's newest version. It may not exist. */
  current(rel: RelFileLocator, fork: number): Fork {
    const slot = forkOrder(rel.relNumber, fork);
    const first = this.slots.get(slot) ?? null;
    for (let found = first; found; found = found.next)
      if (found.dbOid === rel.dbOid && found.spcOid === rel.spcOid) return found;
    const known = takeFrom(this.older, slot, rel) ?? this.load(rel, fork);
    known.next = first;
    this.slots.set(slot, known);
    this.count++;
    return known;
  }

  /** Lets trim() evict a fork of a dropped relation, so that short-lived relations do not fill the table. */
  release(fork: Fork): void {
    this.released.push(fork);
  }

  /** The fork as of `at`, which must be applied; null if it does not exist then. */
  asOf(rel: RelFileLocator, fork: number, at: Lsn): ForkVersion | null {
    const newest = this.current(rel, fork);
    if (newest.changedAt <= at) return newest.exists ? newest : null;
    // A compute reads most blocks as of its start, however the relation has grown since.
    let { past } = newest;
    if (past === null || at < past.from || at > past.to) {
      const row = this.rows.newest(rel, fork, at);
      if (row === null) return null;
      past = newest.past = { version: decodeFork(row.value), from: row.at, to: at };
    }
    return past.version.exists ? past.version : null;
  }

  /**
   * The fork's newest version at or before `at` as it is in the store, existing or not, with the LSN from
   * which it holds.
   */
  rowAt(rel: RelFileLocator, fork: number, at: Lsn): { version: ForkVersion; changedAt: Lsn } | null {
    const row = this.rows.newest(rel, fork, at);
    return row && { version: decodeFork(row.value), changedAt: row.at };
  }

  put(batch: RocksBatch, fork: Fork): void {
    writeRelPrefix(this.key, KeySpace.fork, fork, fork.fork);
    writeInvertedLsn(this.key, fork.changedAt, REL_PREFIX);
    batch.put(this.key, encodeFork(fork));
    // A fork that grows has a version for each record that adds a block.
    if (fork.listedIn !== this.changes.row) this.changes.thing(this.key.subarray(0, REL_PREFIX));
    fork.listedIn = this.changes.row;
    if (fork.hiddenFrom <= LAST_PAGE)
      this.changes.pages(fork.pageKey.bytes, REL_PREFIX, fork.hiddenFrom, LAST_PAGE);
    this.recent.record(fork);
    fork.written();
  }

  /** Puts a version without updating the table: forget() must follow when it is applied. */
  putAhead(batch: RocksBatch, rel: ForkNow, version: ForkVersion, at: Lsn): void {
    writeRelPrefix(this.key, KeySpace.fork, rel, rel.fork);
    writeInvertedLsn(this.key, at, REL_PREFIX);
    batch.put(this.key, encodeFork(version));
  }

  /** Tells garbage collection of a drop that was put ahead. */
  listDrop(rel: ForkNow): void {
    writeRelPrefix(this.key, KeySpace.page, rel, rel.fork);
    this.changes.pages(this.key, REL_PREFIX, 0, LAST_PAGE);
    writeRelPrefix(this.key, KeySpace.fork, rel, rel.fork);
    this.changes.thing(this.key.subarray(0, REL_PREFIX));
  }

  /**
   * Existing forks as of `at` whose key starts with the given leading oids (none: all; tablespace; tablespace
   * and database). See newestInSteps().
   */
  *listInSteps(
    at: Lsn,
    ...oids: [] | [spcOid: number] | [spcOid: number, dbOid: number]
  ): Generator<void, RelationFork[]> {
    const found: RelationFork[] = [];
    yield* this.rows.newestInSteps(forkPrefix(oids), at, (key, value) => {
      if (value[0] !== 0) found.push(forkOf(key, value.readUInt32LE(1)));
    });
    return found;
  }

  /** Like listInSteps(), of one database. `use` also gets the LSN of each fork's last change. */
  *eachInSteps(
    at: Lsn,
    database: DatabaseEntry,
    use: (fork: RelationFork, changedAt: Lsn) => void,
  ): Generator<void, void> {
    yield* this.rows.newestInSteps(databasePrefix(KeySpace.fork, database), at, (key, value) => {
      if (value[0] !== 0) use(forkOf(key, value.readUInt32LE(1)), readInvertedLsn(key, REL_PREFIX));
    });
  }

  /** Lists this store's own forks of a database in a tablespace as of `at`, without a parent's. */
  *ownInSteps(at: Lsn, spcOid: number, dbOid: number): Generator<void, ForkNow[]> {
    const found: ForkNow[] = [];
    yield* this.rows.ownInSteps(forkPrefix([spcOid, dbOid]), at, (key, value) => {
      found.push(forkOf(key, value[0] === 0 ? null : value.readUInt32LE(1)));
    });
    return found;
  }

  /** Evicts released forks, and unused ones when the table is large, unless it has unwritten changes. */
  trim(): void {
    if (this.unwritten) return;
    if (this.released.length > 0) this.evictReleased();
    if (this.count <= this.maxEntries / 2) return;
    this.gaps.clear();
    this.older = this.slots;
    this.slots = new Map();
    this.count = 0;
  }

  private evictReleased(): void {
    this.gaps.clear();
    for (const fork of this.released.splice(-RELEASED_PER_TRIM)) {
      // Its relation's number may be in use again.
      if (fork.exists) continue;
      if (takeFrom(this.slots, fork.order, fork)) this.count--;
      else takeFrom(this.older, fork.order, fork);
    }
  }

  /** Drops all that is in memory, changes that were not written included. */
  forget(): void {
    this.slots.clear();
    this.older.clear();
    this.released = [];
    this.gaps.clear();
    this.recent.unwritten.clear();
    this.count = 0;
    this.unwritten = false;
  }

  private load(rel: RelFileLocator, fork: number): Fork {
    const loaded = new Fork(rel, fork);
    if (this.gaps.includes(rel, fork)) return loaded;
    const row = this.rows.nearest(rel, fork, NEWEST);
    if (typeof row === 'number') this.gaps.record(rel, forkOrder(rel.relNumber, fork), row);
    else Object.assign(loaded, decodeFork(row.value), { changedAt: row.at });
    return loaded;
  }
}

/** Removes a relation's fork from its slot, and returns it. */
function takeFrom(slots: Map<number, Fork>, slot: number, rel: RelFileLocator): Fork | null {
  let before: Fork | null = null;
  for (let found = slots.get(slot) ?? null; found; before = found, found = found.next) {
    if (found.dbOid !== rel.dbOid || found.spcOid !== rel.spcOid) continue;
    if (before) before.next = found.next;
    else if (found.next) slots.set(slot, found.next);
    else slots.delete(slot);
    return found;
  }
  return null;
}

function forkPrefix(oids: readonly number[]): Buffer {
  const prefix = Buffer.alloc(5 + 4 * oids.length);
  prefix[0] = KeySpace.fork;
  oids.forEach((oid, i) => prefix.writeUInt32BE(oid, 5 + 4 * i));
  return prefix;
}

/** The prefix of the keys of all pages, or all forks, of a database in a tablespace. */
export function databasePrefix(space: number, { spcOid, dbOid }: DatabaseEntry): Buffer {
  return forkPrefix([spcOid, dbOid]).fill(space, 0, 1);
}

export function forkOf<N>(key: Buffer, nblocks: N): Omit<RelationFork, 'nblocks'> & { nblocks: N } {
  return {
    spcOid: key.readUInt32BE(5),
    dbOid: key.readUInt32BE(9),
    relNumber: key.readUInt32BE(13),
    fork: key[17]!,
    nblocks,
  };
}

function encodeFork(fork: ForkVersion): Buffer {
  const value = Buffer.allocUnsafe(HEAD + FLOOR_BYTES * fork.floors.length);
  value[0] = fork.exists ? 1 : 0;
  value.writeUInt32LE(fork.nblocks, 1);
  writeLsn(value, fork.since, 5);
  fork.floors.forEach((floor, i) => {
    value.writeUInt32LE(floor.fromBlock, HEAD + FLOOR_BYTES * i);
    writeLsn(value, floor.lsn, HEAD + FLOOR_BYTES * i + 4);
  });
  return value;
}

export function decodeFork(value: Buffer): ForkVersion {
  const floors: Floor[] = [];
  for (let at = HEAD; at < value.length; at += FLOOR_BYTES)
    floors.push({ fromBlock: value.readUInt32LE(at), lsn: lsn(readLsn(value, at + 4)) });
  return {
    exists: value[0] === 1,
    nblocks: value.readUInt32LE(1),
    since: readLsn(value, 5),
    floors: floors.length > 0 ? floors : NO_FLOORS,
  };
}

/** The newest change of a fork. */
export interface ForkChange extends RelFileLocator {
  readonly fork: number;
  /** 0 once the change has been forgotten. */
  lsn: Lsn;
}

interface ChangingFork extends RelFileLocator {
  readonly fork: number;
  readonly changedAt: Lsn;
  /** Its entry in ForkChanges. */
  newestChange: ForkChange | null;
}

/** Limits the memory to a few megabytes. */
const CHANGES_MAX = 65_536;

/** The forks that have changed recently, to turn a list of the current forks into one of a moment ago. */
class ForkChanges<F extends ChangingFork> {
  /** Changes of the batch that is not written yet. */
  readonly unwritten = new Set<F>();
  private changes: ForkChange[] = [];
  private begin = INVALID_LSN;

  /** All changes after this LSN are known. */
  get since(): Lsn {
    return this.begin;
  }

  record(fork: F): void {
    this.unwritten.add(fork);
    if (fork.newestChange && fork.newestChange.lsn !== INVALID_LSN) {
      fork.newestChange.lsn = fork.changedAt;
      return;
    }
    const { spcOid, dbOid, relNumber } = fork;
    fork.newestChange = { spcOid, dbOid, relNumber, fork: fork.fork, lsn: fork.changedAt };
    this.changes.push(fork.newestChange);
    if (this.changes.length > CHANGES_MAX) this.dropOldest();
  }

  /**
   * Each fork that has changed after an LSN, perhaps in the batch that is not written yet. Some may come
   * twice.
   */
  after(lsn: Lsn): ForkChange[] {
    return this.changes.filter((change) => change.lsn > lsn);
  }

  /** Starts over at the applied LSN. */
  restart(applied: Lsn): void {
    this.unwritten.clear();
    for (const change of this.changes) change.lsn = INVALID_LSN;
    this.changes = [];
    this.begin = applied;
  }

  private dropOldest(): void {
    this.changes.sort((a, b) => a.lsn - b.lsn);
    const dropped = this.changes.splice(0, CHANGES_MAX / 2);
    this.begin = dropped.at(-1)!.lsn;
    for (const change of dropped) change.lsn = INVALID_LSN;
  }
}
