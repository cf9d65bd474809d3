/**
 * Ingest turns committed WAL into page versions; README.md in this directory introduces the page store.
 *
 * A batch of records becomes one atomic RocksDB write that also advances the applied LSN. After a crash the
 * store therefore holds a prefix of the WAL, and ingesting again from the applied LSN produces the same keys
 * and values. Readers see nothing of a batch until it is written. The larger the batch, the more deltas of
 * one page can share a row (values.ts).
 *
 * All records take one way, ingest(): they are copied into the batch a WAL page at a time, and each block that
 * they change gets an entry that points there. Only a record that may do more than that is decoded.
 *
 * A record that cannot be replayed is never skipped by default. Ingest stops before it; the earlier records
 * are applied, and the same records may be offered again later (by a release that knows them, or after an
 * operator has asked to skip this one).
 */
import { advance } from '../control/advance.js';
import type { ControlState } from '../control/state.js';
import { DbError, errorMessage, type ErrorCode } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../lsn.js';
import { XLOG_BLCKSZ } from '../page/constants.js';
import { nextXidPast } from '../page/xid.js';
import { assertReplayable } from '../redo/index.js';
import { PlainRecord } from '../redo/plain-record.js';
import { decodeRecord } from '../wal/decode.js';
import { Memory } from '../wal/memory.js';
import type { RecordSequence, WalStreamDecoder } from '../wal/stream.js';
import { Rmgr, type WalRecord } from '../wal/types.js';
import { BatchBytes } from './versions/pending-versions.js';
import { ImageQueue, type DuePage } from './writing/image-queue.js';
import { coalesce } from './image-writer.js';
import { EffectWriter } from './writing/effect-writer.js';
import { LongRecord, mayBeLong } from './writing/long-record.js';
import { copiesDatabase } from './effects/clusterwide.js';
import { effectsOf, type Effect, type EffectContext } from './effects/index.js';
import { EMPTY_ID, FactClass } from './rows/facts.js';
import type { RocksBatch } from './rows/rocks.js';
import { TransactionEnds } from './rows/times.js';
import type { PageStore } from './store.js';
import { HeldRecords } from './writing/held-records.js';
import { clearLinkAndChecksum, markMajor } from './writing/stored-record.js';
import { PageWriter } from './writing/writer.js';

/** Checks each record before it is put; see engine/verify/live.ts. */
interface IngestCheck {
  /**
   * Throws to stop ingest before the record. Returns true if the batch must be written before the next
   * record.
   */
  record(rec: WalRecord): boolean;
  /** Discards the state of the records checked since the last write. */
  forget(): void;
}

/** The outcome of Ingester.putFrom(). */
export interface PutRecords {
  readonly count: number;
  /** The decoder needs more bytes. */
  readonly isDrained: boolean;
  /** The next record, if it may be a long one (long-record.ts). The decoder has already passed it. */
  readonly copy: WalRecord | null;
}

export interface IngesterOptions {
  /** The volume's secret, which authenticates files in the WAL; null: none are accepted. */
  readonly secret: Buffer | null;
  readonly check?: IngestCheck | null;
  /**
   * Called with a record that cannot be replayed, and the error. Return true to skip the record and continue.
   */
  readonly leavesOut?: (rec: WalRecord, reason: unknown) => boolean;
  /** Called with each record that copies a database. Return true to skip it. */
  readonly skipsCopy?: (rec: WalRecord) => boolean;
}

/**
 * The limit of images written after a batch: IMAGES_PER_BATCH plus as many as its records can have made due,
 * so that the backlog does not grow forever. An image costs tens of microseconds if the page is in memory, up
 * to half a millisecond if not. The rest waits for the next batch, or for coalesce().
 */
const IMAGES_PER_BATCH = 16;
const RECORDS_PER_IMAGE = 16;
/** XLOG_NOOP: without effect by definition. */
const NOOP = 0x20;

export class Ingester {
  /** Called during a read that makes an image due, to signal that coalesce() has work. */
  onImageWanted: (() => void) | null = null;
  private readonly batch: RocksBatch;
  /**
   * The batch for images. It is reused, because a batch's native memory is freed only when V8 collects the
   * object.
   */
  private readonly images: RocksBatch;
  private readonly queue: ImageQueue;
  private readonly pages: PageWriter;
  private readonly plain = new PlainRecord();
  private readonly effects: EffectWriter;
  private readonly secret: Buffer | null;
  private readonly leavesOut: (rec: WalRecord, reason: unknown) => boolean;
  private readonly skipsCopy: (rec: WalRecord) => boolean;
  /** Null while records that have already been checked are put a second time. */
  private check: IngestCheck | null;
  private control: ControlState | null = null;
  private context: EffectContext | null = null;
  /** Position after the records put so far. The store's own values lag behind until the batch is written. */
  private lastRecordLsn: Lsn;
  private endLsn: Lsn;
  /** Start of the record that is being put. */
  private nextLsn = 0 as Lsn;
  /** Records and values that are put but not yet written. */
  private readonly bytes = new BatchBytes();
  private readonly held = new HeldRecords(this.bytes);
  private readonly ends = new TransactionEnds();
  /** The work that was begun for the next record. */
  private ahead: LongRecord | null = null;
  /** The last record has changed forks in the store only. */
  private forksAreStale = false;

  constructor(
    private readonly store: PageStore,
    options: IngesterOptions,
  ) {
    this.secret = options.secret;
    this.leavesOut = options.leavesOut ?? (() => false);
    this.skipsCopy = options.skipsCopy ?? (() => false);
    this.check = options.check ?? null;
    this.batch = store.parts.db.batch();
    this.images = store.parts.db.batch();
    this.queue = new ImageQueue(store.imageRules, store.parts.redo);
    this.pages = new PageWriter(store.parts, this.batch, this.queue, this.bytes);
    this.effects = new EffectWriter(store.parts, this.batch, this.pages);
    this.lastRecordLsn = store.lastRecordLsn;
    this.endLsn = store.appliedLsn;
    store.onBuilt = (key, deltas) => {
      const when = this.queue.afterRead(key, deltas);
      if (when === 'later') return;
      this.queue.want(store.parts.forks.current(key, key.fork), key.blkno, when);
      store.parts.counters.coalesceBacklog = this.queue.length;
      this.onImageWanted?.();
    };
    store.holdings.beforeChange = () => {
      if (this.ahead)
        throw new DbError('NODE_STORE_BUSY', `the page store in ${store.dir} is copying a database`);
      this.write();
      this.forget();
    };
  }

  /**
   * The control state at the applied LSN. Throws PAGE_STORE_EMPTY. The object is live: the next batch changes
   * it.
   */
  get controlState(): Readonly<ControlState> {
    return this.loadedControl();
  }

  /**
   * Ingests consecutive records, the first of which follows the applied LSN; records at or before it are
   * skipped. Then writes the images that cannot wait.
   *
   * Throws like put() and write().
   */
  ingestBatch(records: readonly WalRecord[]): void {
    this.put(records);
    this.write();
    const max = IMAGES_PER_BATCH + Math.ceil(records.length / RECORDS_PER_IMAGE);
    this.writeOverdue(this.keepsUp ? Infinity : max);
  }

  /**
   * Puts consecutive records, the first of which follows the one put last, into the batch; earlier ones are
   * skipped. With a check they are written at once, because the check holds the pages that an unwritten batch
   * has changed.
   *
   * Throws a DbError with the record's LSN in message and details.lsn when one cannot be replayed (codes of
   * assertReplayable() and effectsOf()), or does not follow the one before (PAGE_LOG_GAP). All records before
   * it have been written then. PAGE_STORE_EMPTY: nothing was imported yet.
   */
  put(records: readonly WalRecord[]): void {
    let count = 0;
    try {
      for (; count < records.length; count++) this.ingestDecoded(records[count]!);
    } catch (err) {
      this.rebuildBatch();
      throw stopped(err, records[count]!.startLsn);
    }
    if (this.check) this.write();
  }

  /**
   * Like put(), for about `max` of the decoder's next records. It is faster, because most records need no
   * decoding. It stops at a record that may be a long one, and returns it without putting it: see
   * copyAhead(). Also throws the decoder's errors.
   */
  putFrom(decoder: WalStreamDecoder, max: number): PutRecords {
    let count = 0;
    let isDrained = false;
    let copy: WalRecord | null = null;
    while (count < max) {
      const records = decoder.nextSequence(Rmgr.Database);
      isDrained = records === null;
      if (records === null) break;
      this.nextLsn = records.startLsn;
      try {
        copy = longRecordOf(records);
        if (copy !== null) break;
        count += this.ingest(records, null);
      } catch (err) {
        const at = this.nextLsn;
        this.rebuildBatch();
        throw stopped(err, at);
      }
    }
    if (this.check) this.write();
    return { count, isDrained, copy };
  }

  /**
   * Prepares the work of the next record, if that may be a long one (long-record.ts). Writes all earlier
   * records; the caller runs the steps of the result, then puts the record, which finds the work done, and
   * writes at once. No garbage collection may run in between. Throws like write(), and the error of a record
   * that cannot be replayed.
   */
  copyAhead(rec: WalRecord): LongRecord | null {
    if (rec.endLsn <= this.endLsn || !mayBeLong(rec)) return null;
    this.write();
    this.loadedControl();
    return (this.ahead = new LongRecord(
      this.store.parts,
      this.replayable(rec).effects,
      this.endLsn,
      rec.endLsn,
    ));
  }

  /** Whether the policy writes all images with the batch that made them due. */
  get keepsUp(): boolean {
    const { policy } = this.store;
    return typeof policy === 'function' || policy.kind === 'eager';
  }

  /** Writes the batch. Throws NODE_DISK_FULL, PAGE_STORE_DAMAGED. */
  write(): void {
    if (this.endLsn === this.store.appliedLsn) return;
    try {
      this.writeBatch();
    } catch {
      this.rebuildBatch();
    }
  }

  /** Bytes of records that were put and are not written yet. */
  get heldBytes(): number {
    return this.held.bytes;
  }

  /** Writes up to `max` images that are due; returns how many pages are still waiting. For idle moments. */
  coalesce(max: number): number {
    this.writeImages((most) => this.queue.take(most), max);
    return this.queue.length;
  }

  /** Writes up to `max` images that cannot wait for an idle moment. Returns false when none are left. */
  writeOverdue(max: number): boolean {
    return this.writeImages((most) => this.queue.takeOverdue(most), max) === max;
  }

  /**
   * Writes the batch first: an image must lie at the end of a delta run, and may contain only records that
   * are already written.
   */
  private writeImages(take: (max: number) => readonly DuePage[], max: number): number {
    this.write();
    const due = take(max);
    if (due.length > 0) coalesce(this.store, this.queue, this.images, due);
    this.queue.trim(); // reads add to it, too
    this.store.parts.counters.coalesceBacklog = this.queue.length;
    return due.length;
  }

  /** Resumes from the store's current content, after something else has filled or emptied it. */
  reload(): void {
    this.forget();
  }

  /**
   * Rebuilds and writes the batch after a failure. A single record cannot be taken out of a batch. Failures
   * are rare, so the good records are simply put again, which produces the same batch.
   */
  private rebuildBatch(): void {
    const records = this.held.copies(this.endLsn);
    this.forget();
    const { check } = this;
    this.check = null;
    try {
      for (const rec of records) this.ingestDecoded(rec);
      this.writeBatch();
    } catch (err) {
      this.forget();
      throw err;
    } finally {
      this.check = check;
    }
  }

  private ingestDecoded(rec: WalRecord): void {
    const { raw, prevLsn, startLsn, endLsn, postgresMajor } = rec;
    if (endLsn <= this.endLsn) return;
    this.loadedControl();
    if (mayBeLong(rec)) this.writeBatch();
    this.ingest(
      { memory: new Memory(raw), at: 0, length: raw.length, prevLsn, startLsn, endLsn, postgresMajor },
      rec,
    );
  }

  /**
   * Puts records into the batch, and returns their number. `decoded`: the only one of them, if the caller has
   * decoded it.
   */
  private ingest(records: RecordSequence, decoded: WalRecord | null): number {
    const { at, length, startLsn } = records;
    const { words } = records.memory;
    const { plain, pages, bytes } = this;
    const { counters, forks } = this.store.parts;
    const control = this.loadedControl();
    /** Where the first record lies in the batch, or would lie. */
    let copied: number | null = null;
    let { prevLsn } = records;
    let lastXid = 0;
    let count = 0;
    for (let done = 0, next: number; done < length; done = next, prevLsn = this.nextLsn, count++) {
      const total = words.getInt32(at + done, true);
      next = done + ((total + 7) & ~7);
      const endLsn = next < length ? ((startLsn + next) as Lsn) : records.endLsn;
      this.nextLsn = (startLsn + done) as Lsn;
      if (endLsn <= this.endLsn) continue;
      if (copied === null) {
        this.assertFollows(prevLsn);
        copied = this.held.put(records, done, prevLsn) - done;
        forks.unwritten = true;
      }
      clearLinkAndChecksum(bytes, copied + done);
      markMajor(bytes, copied + done, control.postgresMajor);
      let mustWrite = false;
      if (this.check === null && plain.read(words, at + done, total, records)) {
        pages.plainBlocks(plain, copied + done, endLsn);
        const xid = words.getUint32(at + done + 4, true);
        if (xid !== lastXid && xid !== 0)
          control.checkpoint.nextXid = nextXidPast(control.checkpoint.nextXid, xid);
        lastXid = xid;
      } else {
        mustWrite = this.putDecoded(decoded ?? recordIn(records, done, endLsn), copied + done, control);
      }
      this.lastRecordLsn = control.lastRecordLsn = this.nextLsn;
      this.endLsn = control.lastRecordEnd = endLsn;
      counters.recordsIngested++;
      if (!mustWrite) continue;
      this.writeBatch();
      if (this.forksAreStale) this.forget();
      copied = null;
    }
    return count;
  }

  private assertFollows(prevLsn: Lsn): void {
    if (this.lastRecordLsn === 0 || prevLsn === this.lastRecordLsn) return;
    throw new DbError(
      'PAGE_LOG_GAP',
      `the record at ${formatLsn(this.nextLsn)} follows one at ${formatLsn(prevLsn)}, ` +
        `but the last one ingested began at ${formatLsn(this.lastRecordLsn)}`,
    );
  }

  /**
   * Checks a record that is not plain, and puts its blocks and effects. It lies at `copied` in the batch.
   * Returns true if the batch must be written before the next record.
   */
  private putDecoded(record: WalRecord, copied: number, control: ControlState): boolean {
    const { rec, effects } = this.replayable(record);
    const mustWrite = this.check?.record(rec === record ? lasting(rec) : rec) ?? false;
    if (mayBeLong(rec)) this.putLong(effects, rec.endLsn);
    else if (effects.length > 0 && rec.blocks.length === 0) this.effects.put(effects, rec.endLsn);
    this.pages.blocks(rec, copied);
    if (effects.length > 0 && rec.blocks.length > 0) this.effects.put(effects, rec.endLsn);
    this.pages.endRecord(rec.endLsn);
    advance(control, rec);
    this.ends.observe(record, this.endLsn, this.lastRecordLsn);
    return mustWrite || this.forksAreStale;
  }

  /** Such records have no blocks. All earlier ones must be written. */
  private putLong(effects: readonly Effect[], at: Lsn): void {
    const long =
      this.ahead?.at === at ? this.ahead : new LongRecord(this.store.parts, effects, this.endLsn, at);
    this.ahead = null;
    long.put(this.batch, this.pages);
    this.effects.put(
      effects.filter(({ kind }) => kind !== 'relDrop'),
      at,
    );
    this.forksAreStale = long.bypassesMemory;
  }

  /**
   * Returns the record and its effects beyond its blocks. A skipped record is replaced by one that does
   * nothing.
   */
  private replayable(rec: WalRecord): { rec: WalRecord; effects: readonly Effect[] } {
    try {
      assertReplayable(rec);
      // A copy waits for pages that may be lost with a base backup. All nodes must skip it, also those that have them.
      if (!copiesDatabase(rec) || !this.skipsCopy(rec))
        return { rec, effects: effectsOf(rec, this.context!) };
    } catch (err) {
      if (!this.leavesOut(lasting(rec), err)) throw err;
    }
    const noop = { ...lasting(rec), rmid: Rmgr.XLOG, info: NOOP, mainData: Buffer.alloc(0), blocks: [] };
    return { rec: noop, effects: [] };
  }

  /** Writes the batch, as of the last record. */
  private writeBatch(): void {
    if (this.endLsn === this.store.appliedLsn) return;
    this.pages.flush();
    const json = Buffer.from(JSON.stringify(this.loadedControl()));
    this.store.parts.facts.put(this.batch, FactClass.control, EMPTY_ID, this.endLsn, json);
    const { lastRecordLsn } = this;
    const { times } = this.store.parts;
    times.put(this.batch, this.store.appliedLsn, { lsn: this.endLsn, lastRecordLsn }, this.ends);
    this.store.commit(this.batch, { appliedLsn: this.endLsn, lastRecordLsn });
    times.written();
    this.store.parts.counters.batchesWritten++;
    this.queue.trim();
    this.written();
  }

  private written(): void {
    this.ends.clear();
    this.bytes.clear();
    this.held.clear();
  }

  private loadedControl(): ControlState {
    if (this.control) return this.control;
    const snapshot = this.store.controlSnapshot(this.store.appliedLsn);
    if (!snapshot || snapshot.lsn !== this.store.appliedLsn)
      throw new DbError(
        'PAGE_STORE_EMPTY',
        `the page store in ${this.store.dir} is empty: import a data directory before ingesting WAL`,
      );
    const counters = this.store.parts.counters;
    this.control = snapshot.state;
    this.context = {
      control: snapshot.state,
      secret: this.secret,
      onRejectedFile: () => counters.filesRefused++,
    };
    this.lastRecordLsn = this.store.lastRecordLsn;
    this.endLsn = this.store.appliedLsn;
    return this.control;
  }

  /** Discards all state that is not in the store. */
  private forget(): void {
    this.batch.clear();
    this.pages.forget();
    this.effects.forget();
    this.ahead = null;
    this.forksAreStale = false;
    this.queue.forget();
    this.check?.forget();
    this.store.parts.forks.forget();
    this.store.parts.changes.clear();
    this.store.parts.times.forget();
    this.written();
    this.control = null;
    this.context = null;
    this.lastRecordLsn = this.store.lastRecordLsn;
    this.endLsn = this.store.appliedLsn;
  }
}

/** Decodes the record `offset` bytes into the sequence. Its buffers are views, which the decoder may reuse. */
function recordIn(
  { memory, at, startLsn, postgresMajor }: RecordSequence,
  offset: number,
  endLsn: Lsn,
): WalRecord {
  const begin = at + offset;
  const raw = memory.bytes.subarray(begin, begin + memory.words.getUint32(begin, true));
  return decodeRecord(raw, (startLsn + offset) as Lsn, endLsn, { crc: false, postgresMajor });
}

/** A copy of the record, which the receiver may keep. */
function lasting({ raw, startLsn, endLsn, postgresMajor }: WalRecord): WalRecord {
  return decodeRecord(Buffer.from(raw), startLsn, endLsn, { crc: false, postgresMajor });
}

/** The sequence's record, if it may be a long one. Such a record comes alone: see mayBeLong(). */
function longRecordOf(records: RecordSequence): WalRecord | null {
  const rmid = records.memory.words.getUint8(records.at + 17);
  if (rmid !== Rmgr.Database && (rmid !== Rmgr.Transaction || records.length <= XLOG_BLCKSZ)) return null;
  const rec = recordIn(records, 0, records.endLsn);
  return mayBeLong(rec) ? lasting(rec) : null;
}

function stopped(err: unknown, at: Lsn): DbError {
  const known = err instanceof DbError;
  return new DbError(
    known ? (err.code as ErrorCode) : 'PAGE_INGEST_FAILED',
    `ingest stopped before the record at ${formatLsn(at)}: ${errorMessage(err)}`,
    {
      cause: err,
      ...(known ? { reaction: err.reaction, hint: err.hint } : {}),
      details: { ...(known ? err.details : {}), lsn: at },
    },
  );
}
