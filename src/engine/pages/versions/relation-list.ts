/**
 * All forks that exist as of the applied LSN, in rows of their own: each start of a compute asks for them,
 * and gathering 100,000 from their versions (forks.ts) takes half a second. A row has the forks of GROUP
 * relation numbers, and is written again in the batch that changes one of them, so that the list is kept at a
 * cost proportional to the changes.
 *
 *   relations 0b zero:4 spc:4 db:4 group:4         see packed-forks.ts
 *
 * The marker says whether the rows are complete. They are not if an older release has written to the store;
 * the next request for the list then rebuilds them.
 *
 * A store that reads its parent's forks (fork-rows.ts) begins without rows, and has those of a database from
 * the first request for it.
 *
 *   listed    0c zero:4 spc:4 db:4                 empty: the rows of this database are complete, whatever the marker says
 */
import { isDbError } from '../../../base/errors.js';
import type { Lsn } from '../../lsn.js';
import { spaceKey, KeySpace, prefixEnd } from '../rows/keys.js';
import {
  mergeForks,
  mergeForksInSteps,
  PACKED_FORK,
  packForks,
  packForksInSteps,
  unpackForksInSteps,
  type ForkNow,
} from '../rows/packed-forks.js';
import type { Rocks, RocksBatch } from '../rows/rocks.js';
import { finish } from '../rows/scan.js';
import type { DatabaseEntry, RelationFork } from '../types.js';
import type { Fork, ForkChange, ForkTable } from './forks.js';
import type { Directory, KnownRelations } from './fork-rows.js';

/** Part of the format. */
const GROUP = 1024;
const PREFIX = spaceKey(KeySpace.relations);
const LISTED = spaceKey(KeySpace.listed);
/** Limits of one step: a millisecond or two. */
const STEP_BYTES = 1024 * 1024;
const STEP_ROWS = 256;
const STEP_FORKS = 4096;
const STEP_MERGES = 16;
/** Forks whose version is searched for one by one. */
const STEP_SEARCHES = 64;
/** A search costs as much as this many rows of a scan. */
const SEARCH_ROWS = 4;
/**
 * While the list is being built, it catches up with ingest in this many rounds of steps, then does the rest
 * at once.
 */
const CATCH_UP_ROUNDS = 8;
const NOTHING = Buffer.alloc(0);

export class RelationList implements KnownRelations {
  /** True when the rows list all forks as of the applied LSN. */
  isWhole = false;
  /** Otherwise, the databases whose rows are complete, by their keys in the space `listed`. */
  private readonly listed = new Set<string>();
  private isMaking = false;
  /** Counts how often the store was replaced. */
  private restarts = 0;

  constructor(
    private readonly db: Rocks,
    private readonly forks: ForkTable,
  ) {}

  /** Call when the store was opened, or its content replaced. */
  restart(isWhole: boolean, applied: Lsn): void {
    this.restarts++;
    this.isWhole = isWhole;
    this.isMaking = false;
    this.listed.clear();
    const listed = this.db.range(LISTED, prefixEnd(LISTED));
    for (let i = 0; i < listed.length; i += 2) this.listed.add(listed[i]!.toString('latin1'));
    this.forks.recent.restart(applied);
  }

  /** Adds the changed rows to the batch, which is to be written now. */
  put(batch: RocksBatch): void {
    const { unwritten } = this.forks.recent;
    if (this.isWhole || this.listed.size > 0)
      this.putForks(batch, [...unwritten].filter((fork) => this.has([fork.spcOid, fork.dbOid])).map(newest));
    unwritten.clear();
  }

  /**
   * Makes the list of a store that was just filled, so that a later request for one database need not wait
   * for all.
   */
  *prepareInSteps(applied: () => Lsn): Generator<void, void> {
    if (!this.isWhole && !this.isMaking) yield* this.make(applied, []);
  }

  /**
   * Packed forks as of `at`, which must be applied and kept: all, or those of one database in one tablespace.
   * `applied()`: the applied LSN at the time of the call.
   */
  *listInSteps(at: Lsn, applied: () => Lsn, ...directory: Directory): Generator<void, Buffer> {
    // A request for one database of a branch must not wait for a scan of all its parent's forks.
    const wanted: Directory = this.forks.rows.areInherited ? directory : [];
    const known = wanted.length > 0 ? yield* this.knownInSteps(at, directory) : null;
    if (known) return known;
    if (!this.has(directory) && !this.isMaking) yield* this.make(applied, wanted);
    const listed = this.has(directory) ? yield* this.read(at, directory) : null;
    return listed ?? (yield* packForksInSteps(yield* this.forks.listInSteps(at, ...directory)));
  }

  *knownInSteps(at: Lsn, directory: Directory): Generator<void, Buffer | null> {
    if (this.has(directory)) return yield* this.read(at, directory);
    const parent = this.forks.rows.parent();
    const [spcOid, dbOid] = directory;
    if (parent === null || spcOid === undefined) return null;
    const inherited = yield* parent.relations.knownInSteps(parent.at, directory);
    return (
      inherited && (yield* mergeForksInSteps(inherited, yield* this.forks.ownInSteps(at, spcOid, dbOid!)))
    );
  }

  /** Existing forks of one database in one tablespace. Makes no rows. */
  *ofDatabaseInSteps(at: Lsn, { spcOid, dbOid }: DatabaseEntry): Generator<void, RelationFork[]> {
    const listed = this.has([spcOid, dbOid]) ? yield* this.read(at, [spcOid, dbOid]) : null;
    return yield* listed ? unpackForksInSteps(listed) : this.forks.listInSteps(at, spcOid, dbOid);
  }

  /**
   * Prepares the rows for one record that ends at `at` and makes these changes, in this order. Returns the
   * function that adds them to the record's batch. The changes are too many to remember, so earlier lists
   * need a scan then.
   */
  *changeInSteps(
    changes: readonly (readonly ForkNow[])[],
    at: Lsn,
  ): Generator<void, (batch: RocksBatch) => void> {
    const state = (): string => `${this.restarts} ${this.isWhole} ${this.listed.size}`;
    const begun = state();
    const groups = new Map<string, Buffer>();
    const has = ({ spcOid, dbOid }: ForkNow): boolean => this.has([spcOid, dbOid]);
    for (const forks of changes) yield* mergeInSteps(groups, forks, (name) => this.row(name), has);
    return (batch) => {
      // A request may have made rows meanwhile.
      if (state() !== begun) return finish(this.changeInSteps(changes, at))(batch);
      putRows(batch, groups);
      this.forks.recent.restart(at);
    };
  }

  /** Whether the rows of a directory are complete. */
  private has(directory: Directory): boolean {
    return (
      this.isWhole || (this.listed.size > 0 && this.listed.has(keyOf(LISTED, directory).toString('latin1')))
    );
  }

  /** Returns null when a scan must answer, because of too many changes since `at`. */
  private *read(at: Lsn, directory: Directory): Generator<void, Buffer | null> {
    const { recent } = this.forks;
    const { restarts } = this;
    const groups = new Map<string, Buffer>();
    const prefix = keyOf(PREFIX, directory);
    const end = prefixEnd(prefix);
    for (let from = prefix; ;) {
      const rows = this.db.range(from, end, STEP_ROWS, STEP_BYTES);
      for (let i = 0; i < rows.length; i += 2) groups.set(rows[i]!.toString('latin1'), rows[i + 1]!);
      if (rows.length === 0) break;
      from = Buffer.concat([rows.at(-2)!, Buffer.from([0])]);
      yield;
    }
    if (restarts !== this.restarts || !this.has(directory) || at < recent.since) return null;
    // Rows are as of the batches that were written before each step, and `at` may be earlier than all of
    // them.
    const changed = this.changedAfter(at, directory);
    const listed = [...groups.values()].reduce((sum, row) => sum + row.length / PACKED_FORK, 0);
    if (changed.length > Math.max(GROUP, listed / SEARCH_ROWS)) return null;
    const before = yield* this.versionsInSteps(changed, at);
    yield* mergeInSteps(groups, before, () => NOTHING);
    if (restarts !== this.restarts) return null;
    if (before.length === 0) return Buffer.concat([...groups.values()]);
    return Buffer.concat([...groups.keys()].sort().map((name) => groups.get(name)!));
  }

  /** Forks of a directory that have changed after an LSN. */
  private changedAfter(at: Lsn, [spcOid, dbOid]: Directory): ForkChange[] {
    const changed = this.forks.recent.after(at);
    return spcOid === undefined
      ? changed
      : changed.filter((fork) => fork.spcOid === spcOid && fork.dbOid === dbOid);
  }

  /** Rebuilds all rows of a directory, while ingest may continue. */
  private *make(applied: () => Lsn, directory: Directory): Generator<void, void> {
    const { recent } = this.forks;
    const isOfAll = directory.length === 0;
    // A running read of a database's rows must not return rows that are about to be removed.
    if (isOfAll) this.restarts++;
    const { restarts } = this;
    let at = applied();
    this.isMaking = true;
    try {
      const batch = this.db.batch();
      if (isOfAll) this.unlist(batch);
      const forks = yield* this.forks.listInSteps(at, ...directory);
      // A client may ask for a database that does not exist.
      if (!isOfAll && forks.length === 0) return;
      const prefix = keyOf(PREFIX, directory);
      for (let left = true; left && restarts === this.restarts;) {
        const keys = this.db.keys(prefix, prefixEnd(prefix), STEP_ROWS);
        for (const key of keys) batch.delete(key);
        batch.write(false);
        left = keys.length > 0;
        yield;
      }
      let put = 0;
      for (const [name, group] of eachGroup(forks)) {
        if (restarts !== this.restarts) return;
        batch.put(Buffer.from(name, 'latin1'), packForks(group));
        put += group.length;
        if (put < STEP_FORKS) continue;
        put = 0;
        batch.write(false);
        yield;
      }
      if (restarts !== this.restarts) return;
      // Write those rows first: the ones that have changed since are read again.
      batch.write(false);
      for (let round = 0; at < applied() && round < CATCH_UP_ROUNDS; round++) {
        if (at < recent.since) return;
        const [changed, now] = [this.changedAfter(at, directory), applied()];
        if (changed.length <= STEP_ROWS) break;
        const groups = new Map<string, Buffer>();
        yield* mergeInSteps(groups, yield* this.versionsInSteps(changed, now), (name) => this.row(name));
        if (restarts !== this.restarts) return;
        putRows(batch, groups);
        batch.write(false);
        at = now;
      }
      if (at < recent.since) return;
      this.putForks(batch, finish(this.versionsInSteps(this.changedAfter(at, directory), applied())));
      const name = keyOf(LISTED, directory);
      if (!isOfAll) batch.put(name, NOTHING);
      batch.write(false);
      if (isOfAll) this.isWhole = true;
      else this.listed.add(name.toString('latin1'));
    } catch (err) {
      // A disk that refuses writes must not make the read fail.
      if (!isDbError(err, 'NODE_DISK_FULL') && !isDbError(err, 'NODE_STORE_REFUSED')) throw err;
    } finally {
      if (restarts === this.restarts) this.isMaking = false;
    }
  }

  /** Marks the rows of all databases as incomplete. */
  private unlist(batch: RocksBatch): void {
    for (const name of this.listed) batch.delete(Buffer.from(name, 'latin1'));
    batch.write(false);
    this.listed.clear();
  }

  /** Bypasses the table of forks, which has only the newest versions. */
  private *versionsInSteps(changed: readonly ForkChange[], at: Lsn): Generator<void, ForkNow[]> {
    const forks: ForkNow[] = [];
    for (const change of changed) {
      const { spcOid, dbOid, relNumber, fork } = change;
      const version = this.forks.rowAt(change, fork, at)?.version;
      const nblocks = version?.exists ? version.nblocks : null;
      if (forks.push({ spcOid, dbOid, relNumber, fork, nblocks }) % STEP_SEARCHES === 0) yield;
    }
    return forks;
  }

  private row(name: string): Buffer {
    return this.db.get(Buffer.from(name, 'latin1')) ?? NOTHING;
  }

  private putForks(batch: RocksBatch, forks: readonly ForkNow[]): void {
    if (forks.length === 0) return;
    const groups = new Map<string, Buffer>();
    finish(mergeInSteps(groups, forks, (name) => this.row(name)));
    putRows(batch, groups);
  }
}

/**
 * Updates the forks in `rows`. `stored` gives a row that is not in there yet. Rows of databases that are not
 * `wanted` are left out.
 */
function* mergeInSteps(
  rows: Map<string, Buffer>,
  forks: readonly ForkNow[],
  stored: (name: string) => Buffer,
  wanted: (fork: ForkNow) => boolean = () => true,
): Generator<void, void> {
  for (let from = 0; from < forks.length; from += GROUP) {
    let merged = 0;
    for (const [name, some] of byGroup(forks.slice(from, from + GROUP))) {
      if (wanted(some[0]!)) rows.set(name, mergeForks(rows.get(name) ?? stored(name), some));
      if (++merged % STEP_MERGES === 0) yield;
    }
    yield;
  }
}

function putRows(batch: RocksBatch, rows: ReadonlyMap<string, Buffer>): void {
  for (const [name, row] of rows) {
    const key = Buffer.from(name, 'latin1');
    if (row.length > 0) batch.put(key, row);
    else batch.delete(key);
  }
}

function keyOf(space: Buffer, directory: Directory): Buffer {
  const oids = Buffer.alloc(4 * directory.length);
  directory.forEach((oid, i) => oids.writeUInt32BE(oid, 4 * i));
  return Buffer.concat([space, oids]);
}

function newest({ spcOid, dbOid, relNumber, fork, exists, nblocks }: Fork): ForkNow {
  return { spcOid, dbOid, relNumber, fork, nblocks: exists ? nblocks : null };
}

/** Groups forks by the names of their rows. */
function byGroup<F extends ForkNow | RelationFork>(forks: Iterable<F>): Map<string, F[]> {
  const groups = new Map<string, F[]>();
  for (const [name, some] of eachGroup(forks)) {
    const known = groups.get(name);
    if (known) for (const fork of some) known.push(fork);
    else groups.set(name, some);
  }
  return groups;
}

/** Forks of one row that follow one another, with its name. */
function* eachGroup<F extends ForkNow | RelationFork>(forks: Iterable<F>): Generator<[string, F[]], void> {
  const key = Buffer.alloc(PREFIX.length + 12);
  PREFIX.copy(key);
  let [spcOid, dbOid, group] = [-1, -1, -1];
  let current: F[] = [];
  for (const fork of forks) {
    const number = Math.floor(fork.relNumber / GROUP);
    if (fork.spcOid !== spcOid || fork.dbOid !== dbOid || number !== group) {
      if (current.length > 0) yield [key.toString('latin1'), current];
      [spcOid, dbOid, group] = [fork.spcOid, fork.dbOid, number];
      key.writeUInt32BE(spcOid, PREFIX.length);
      key.writeUInt32BE(dbOid, PREFIX.length + 4);
      key.writeUInt32BE(group, PREFIX.length + 8);
      current = [];
    }
    current.push(fork);
  }
  if (current.length > 0) yield [key.toString('latin1'), current];
}
