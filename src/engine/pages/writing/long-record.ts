/**
 * A record whose work grows with a database: it creates, copies or drops one, or drops many relations. The
 * work is done in steps before the record is put, and while no other record is.
 *
 * A few forks are changed in the record's batch, like any others. Many would make that batch take seconds, so
 * their versions are written ahead, as a copy's pages are (database-copy.ts): they lie at the record's end
 * LSN, where no reader sees them before the record is applied. After a crash the record is ingested again,
 * reads only what lies before it, and writes the same rows.
 */
import type { Lsn } from '../../lsn.js';
import { ForkNumber, Rmgr, type RelFileLocator, type WalRecord } from '../../wal/types.js';
import type { Effect } from '../effects/types.js';
import type { StoreParts } from '../parts.js';
import type { DeferredCopy } from '../rows/deferred-copies.js';
import { putCopiedDatabase } from '../rows/fill-rows.js';
import { readHorizon } from '../rows/header.js';
import { KeySpace } from '../rows/keys.js';
import type { ForkNow } from '../rows/packed-forks.js';
import type { RocksBatch } from '../rows/rocks.js';
import type { NotFetched } from '../rows/unfetched.js';
import type { DatabaseEntry, RelationFork } from '../types.js';
import { databasePrefix } from '../versions/forks.js';
import { copyPagesInSteps, isBehind, mayDefer, writeDeferredInSteps } from './database-copy.js';
import type { PageWriter } from './writer.js';

/** How many forks one batch can change in a few milliseconds. A new database has fewer. */
const FEW_FORKS = 1024;
/** Each relation that a transaction drops takes 12 bytes of its last record. */
const FEW_DROPS_BYTES = 12 * FEW_FORKS;
/** About a millisecond. */
const FORKS_PER_STEP = 64;
/** The limit of a batch, in rows: 4 MiB of pages. */
const ROWS_PER_WRITE = 512;
const FORKS = Object.values(ForkNumber);

/** Whether the record may be a long one. It is then of a database, or larger than a WAL page. */
export function mayBeLong(rec: WalRecord): boolean {
  return (
    rec.rmid === Rmgr.Database || (rec.rmid === Rmgr.Transaction && rec.mainData.length > FEW_DROPS_BYTES)
  );
}

export class LongRecord {
  /** All steps are taken. */
  done = false;
  /** The last step has ended at a page that must be fetched before the next. */
  lacks: NotFetched | null = null;
  private readonly batch: RocksBatch;
  private readonly steps: Generator<NotFetched | void, void>;
  private readonly dropped: (RelFileLocator & { fork: number })[] = [];
  private readonly created: RelationFork[] = [];
  private readonly copies: DatabaseEntry[] = [];
  private readonly deferred: DeferredCopy[] = [];
  private readonly droppedDatabases: DatabaseEntry[] = [];
  /** Prefixes of the keys of whole databases that garbage collection must visit. */
  private readonly changed: Buffer[] = [];
  /** Set when the forks were written ahead. */
  private putList: ((batch: RocksBatch) => void) | null = null;

  /** `applied`: the store's LSN, where the record begins. `at`: where it ends. */
  constructor(
    private readonly parts: StoreParts,
    effects: readonly Effect[],
    private readonly applied: Lsn,
    readonly at: Lsn,
  ) {
    this.batch = parts.db.batch();
    this.steps = this.work(effects);
  }

  /** Whether a step now would be stalled by the writes of earlier ones. */
  get mustWait(): boolean {
    return isBehind(this.parts.db);
  }

  /**
   * Whether the forks were written ahead, so that those in memory are out of date once the record is written.
   */
  get bypassesMemory(): boolean {
    return this.putList !== null;
  }

  /** Works until `over` returns true, a batch is full, or it `lacks` a page. */
  step(over: () => boolean): void {
    do {
      const { done = false, value } = this.steps.next();
      this.done = done;
      this.lacks = value ?? null;
    } while (!this.done && !this.lacks && this.batch.length < ROWS_PER_WRITE && !over());
    if (this.batch.length > 0) this.batch.write(false);
  }

  /** Takes the remaining steps, and puts the record's changes of forks into its batch. */
  put(batch: RocksBatch, pages: PageWriter): void {
    while (!this.done) {
      this.step(() => false);
      if (this.lacks) throw this.lacks;
    }
    if (this.copies.length > 0) this.parts.holdings.markParentDrops();
    if (this.parts.holdings.fillLsn !== null)
      for (const copy of this.copies) putCopiedDatabase(batch, { ...copy, lsn: this.at });
    const { copies } = this.parts;
    // The rows are read only now, because garbage collection changes them.
    for (const place of this.droppedDatabases) {
      const copy = copies.current(place);
      if (copy) copies.put(batch, { ...copy, droppedAt: this.at });
    }
    for (const copy of this.deferred) copies.put(batch, copy);
    if (this.putList) {
      this.putList(batch);
      for (const prefix of this.changed) this.parts.changes.thing(prefix);
      return;
    }
    for (const rel of this.dropped) pages.relDrop(rel, this.at);
    for (const rel of this.created) pages.sized(rel, rel.fork, rel.nblocks, this.at);
  }

  private *work(effects: readonly Effect[]): Generator<NotFetched | void, void> {
    let relations = 0;
    for (const effect of effects) {
      if (effect.kind === 'relDrop') {
        this.dropRelation(effect.rel);
        if (++relations % (FORKS_PER_STEP / FORKS.length) === 0) yield;
      } else if (effect.kind === 'dbDrop') {
        for (const spcOid of effect.spcOids) yield* this.dropDatabase({ spcOid, dbOid: effect.dbOid });
      } else if (effect.kind === 'dbCreate') {
        yield* this.dropDatabase(effect);
        if (effect.copyFrom) yield* this.copyDatabase(effect.copyFrom, effect);
      }
    }
    if (this.dropped.length + this.created.length > FEW_FORKS) yield* this.writeForks(relations > 0);
  }

  private dropRelation({ spcOid, dbOid, relNumber }: RelFileLocator): void {
    for (const fork of FORKS) {
      const rel = { spcOid, dbOid, relNumber, fork };
      if (this.parts.forks.rowAt(rel, fork, this.applied)?.version.exists) this.dropped.push(rel);
    }
  }

  private *dropDatabase(database: DatabaseEntry): Generator<void, void> {
    const forks = yield* this.parts.relations.ofDatabaseInSteps(this.applied, database);
    for (const fork of forks) this.dropped.push(fork);
    this.droppedDatabases.push(database);
    if (forks.length > 0)
      this.changed.push(databasePrefix(KeySpace.page, database), databasePrefix(KeySpace.fork, database));
  }

  private *copyDatabase(source: DatabaseEntry, target: DatabaseEntry): Generator<NotFetched | void, void> {
    const { parts, batch, applied, at } = this;
    const forks = yield* parts.relations.ofDatabaseInSteps(applied, source);
    const { spcOid, dbOid } = target;
    const link = parts.copies.current(source);
    // The source may be the template of many more copies, so the chain is cut there. Garbage collection does so at the horizon.
    if (link && link.depth >= parts.copies.depthMax && mayDefer(parts) && link.at > readHorizon(parts.db))
      yield* writeDeferredInSteps(parts, batch, link);
    const depth = (parts.copies.current(source)?.depth ?? 0) + 1;
    const isDeferred = depth <= parts.copies.depthMax && mayDefer(parts);
    const places = { target: { spcOid, dbOid }, source: { spcOid: source.spcOid, dbOid: source.dbOid } };
    if (isDeferred) this.deferred.push({ ...places, from: applied, at, depth });
    for (const from of forks) {
      const to = { spcOid, dbOid, relNumber: from.relNumber, fork: from.fork, nblocks: from.nblocks };
      if (!isDeferred) yield* copyPagesInSteps(parts, batch, { from, to, applied, at });
      this.created.push(to);
    }
    this.copies.push({ spcOid, dbOid });
    this.changed.push(databasePrefix(KeySpace.fork, target));
  }

  /** `listsEach`: the forks are not all of their databases, so garbage collection is told of each. */
  private *writeForks(listsEach: boolean): Generator<void, void> {
    const { parts, batch, applied, at } = this;
    const gone: ForkNow[] = [];
    for (const { spcOid, dbOid, relNumber, fork } of this.dropped) {
      const rel = { spcOid, dbOid, relNumber, fork, nblocks: null };
      const { since } = parts.forks.rowAt(rel, fork, applied)!.version;
      parts.forks.putAhead(batch, rel, { exists: false, nblocks: 0, since, floors: [] }, at);
      if (listsEach) parts.forks.listDrop(rel);
      if (gone.push(rel) % FORKS_PER_STEP === 0) yield;
    }
    for (const [i, rel] of this.created.entries()) {
      parts.forks.putAhead(batch, rel, { exists: true, nblocks: rel.nblocks, since: at, floors: [] }, at);
      if (i % FORKS_PER_STEP === 0) yield;
    }
    this.putList = yield* parts.relations.changeInSteps([gone, this.created], at);
  }
}
