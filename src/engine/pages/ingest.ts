/**
 * Ingest turns committed WAL into page versions; README.md in this directory introduces the page store.
 *
 * A batch of records becomes one atomic RocksDB write that also advances the applied LSN. After a crash the
 * store therefore holds a prefix of the WAL, and ingesting again from the applied LSN produces the same keys
 * and values. Readers see nothing of a batch until it is written. The larger the batch, the more deltas of
 * one page can share a row (values.ts).
 *
 * A record that cannot be replayed is never skipped by default. Ingest stops before it; the earlier records
 * are applied, and the same records may be offered again later (by a release that knows them, or after an
 * operator has asked to skip this one).
 */
import { advance } from '../control/advance.js';
import type { ControlState } from '../control/state.js';
import { endTimeOf } from '../control/xact-record.js';
import { DbError, errorMessage } from '../errors.js';
import { formatLsn, lsn, maxAlign, type Lsn } from '../lsn.js';
import { nextXidPast } from '../page/xid.js';
import { assertReplayable } from '../redo/index.js';
import { decodeRecord } from '../wal/decode.js';
import type { WalStreamDecoder } from '../wal/stream.js';
import { Rmgr, type WalRecord } from '../wal/types.js';
import { BatchBytes } from './versions/pending-versions.js';
import { CoalesceQueue, type DuePage } from './writing/image-queue.js';
import { coalesce } from './image-writer.js';
import { EffectWriter } from './writing/effect-writer.js';
import { LongRecord, mayBeLong } from './writing/long-record.js';
import { effectsOf, type Effect, type EffectContext } from './effects/index.js';
import { EMPTY_ID, FactClass } from './rows/facts.js';
import type { RocksBatch } from './rows/rocks.js';
import { TransactionEnds } from './rows/times.js';
import type { PageStore } from './store.js';
import { FastPathWriter } from './writing/fast-path-writer.js';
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
  /** @deprecated Ignored: a store holds one branch. */
  readonly branch?: number;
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
  private readonly queue: CoalesceQueue;
  private readonly pages: PageWriter;
  private readonly fastPath: FastPathWriter;
  private readonly effects: EffectWriter;
  private readonly secret: Buffer | null;
  private readonly leavesOut: (rec: WalRecord, reason: unknown) => boolean;
  /** Null while records that have already been checked are put a second time. */
  private check: IngestCheck | null;
  private control: ControlState | null = null;
  private context: EffectContext | null = null;
  /** Position after the records put so far. The store's own values lag behind until the batch is written. */
  private lastRecordLsn: Lsn;
  private endLsn: Lsn;
  /** Records and values that are put but not yet written. */
  private readonly bytes = new BatchBytes();
  /**
   * Four numbers for each unwritten record, or sequence of fast-path records: offset in `bytes`, length,
   * start LSN, end LSN.
   */
  private readonly unwritten: number[] = [];
  private unwrittenBytes = 0;
  private readonly ends = new TransactionEnds();
  /** The work that was begun for the next record. */
  private ahead: LongRecord | null = null;

  constructor(
    private readonly store: PageStore,
    options: IngesterOptions,
  ) {
    this.secret = options.secret;
    this.leavesOut = options.leavesOut ?? (() => false);
    this.check = options.check ?? null;
    this.batch = store.parts.db.batch();
    this.images = store.parts.db.batch();
    this.queue = new CoalesceQueue(store.policy, store.parts.redo);
    this.pages = new PageWriter(store.parts, this.batch, this.queue, this.bytes);
    this.fastPath = new FastPathWriter(store.parts, this.pages.puts, this.bytes, this.queue, (xid) => {
      const { checkpoint } = this.loadedControl();
      checkpoint.nextXid = nextXidPast(checkpoint.nextXid, xid);
    });
    this.effects = new EffectWriter(store.parts, this.batch, this.pages);
    this.lastRecordLsn = store.lastRecordLsn;
    this.endLsn = store.appliedLsn;
    store.onBuilt = (key, deltas) => {
      if (!this.queue.isWanted(deltas)) return;
      this.queue.want(store.parts.forks.current(key, key.fork), key.blkno);
      store.parts.counters.coalesceBacklog = this.queue.length;
      this.onImageWanted?.();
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
      for (; count < records.length; count++) this.ingest(records[count]!);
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
    let rec: WalRecord | null = null;
    while (count < max) {
      count += this.putFastPath(decoder);
      rec = decoder.next();
      if (rec === null || mayBeLong(rec)) break;
      try {
        this.ingest(rec);
      } catch (err) {
        this.rebuildBatch();
        throw stopped(err, rec.startLsn);
      }
      count++;
    }
    if (this.check) this.write();
    return { count, isDrained: rec === null, copy: rec && mayBeLong(rec) ? rec : null };
  }

  /** Puts the fast-path records that come next; returns their number. */
  private putFastPath(decoder: WalStreamDecoder): number {
    const { control, endLsn: begin } = this;
    const follows = decoder.position === begin && decoder.lastRecordLsn === this.lastRecordLsn;
    if (this.check || control === null || !follows) return 0;
    const raw = this.bytes.length;
    let count: number;
    try {
      count = decoder.offer(this.fastPath);
    } catch (err) {
      this.rebuildBatch();
      throw stopped(err, begin);
    }
    if (count === 0) return 0;
    this.store.parts.forks.unwritten = true;
    this.lastRecordLsn = control.lastRecordLsn = decoder.lastRecordLsn;
    this.endLsn = control.lastRecordEnd = decoder.position;
    this.store.parts.counters.recordsIngested += count;
    const length = this.bytes.length - raw;
    this.unwritten.push(raw, length, this.endLsn - length, this.endLsn);
    this.unwrittenBytes += length;
    return count;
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
    return this.unwrittenBytes;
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
    const records = this.unwrittenRecords();
    this.forget();
    const { check } = this;
    this.check = null;
    try {
      for (const rec of records) this.ingest(rec);
      this.writeBatch();
    } catch (err) {
      this.forget();
      throw err;
    } finally {
      this.check = check;
    }
  }

  /** Returns copies. */
  private unwrittenRecords(): WalRecord[] {
    const { unwritten, bytes } = this;
    const records: WalRecord[] = [];
    for (let i = 0; i < unwritten.length; i += 4) {
      const [at, length, start, end] = unwritten.slice(i, i + 4) as [number, number, Lsn, Lsn];
      for (let done = 0; done < length;) {
        const raw = Buffer.from(bytes.view(at + done, bytes.buffer.readUInt32LE(at + done)));
        const next = done + maxAlign(raw.length);
        const endLsn = next < length ? lsn(start + next) : end;
        records.push(decodeRecord(raw, lsn(start + done), endLsn, { crc: false }));
        done = next;
      }
    }
    return records;
  }

  private ingest(record: WalRecord): void {
    if (record.endLsn <= this.endLsn) return;
    if (this.lastRecordLsn !== 0 && record.prevLsn !== this.lastRecordLsn) {
      throw new DbError(
        'PAGE_LOG_GAP',
        `the record at ${formatLsn(record.startLsn)} follows one at ${formatLsn(record.prevLsn)}, ` +
          `but the last one ingested began at ${formatLsn(this.lastRecordLsn)}`,
      );
    }
    const control = this.loadedControl();
    const { rec, effects } = this.replayable(record);
    const writeAfter = this.check?.record(rec) ?? false;
    const isLong = mayBeLong(rec);
    if (isLong) this.writeBatch();
    this.store.parts.forks.unwritten = true;
    const long = isLong ? this.putLong(effects, rec.endLsn) : null;
    if (!isLong && effects.length > 0 && rec.blocks.length === 0) this.effects.put(effects, rec.endLsn);
    const raw = this.bytes.put(rec.raw);
    this.pages.blocks(rec, raw);
    if (effects.length > 0 && rec.blocks.length > 0) this.effects.put(effects, rec.endLsn);
    this.pages.endRecord(rec.endLsn);
    advance(control, rec);
    const time = endTimeOf(record);
    if (time !== null) this.ends.observe(time, this.endLsn, this.lastRecordLsn);
    this.lastRecordLsn = rec.startLsn;
    this.endLsn = rec.endLsn;
    this.store.parts.counters.recordsIngested++;
    this.unwritten.push(raw, rec.raw.length, rec.startLsn, rec.endLsn);
    this.unwrittenBytes += rec.raw.length;
    if (writeAfter || long?.bypassesMemory) this.writeBatch();
    if (long?.bypassesMemory) this.forget();
  }

  /** Such records have no blocks. All earlier ones must be written. */
  private putLong(effects: readonly Effect[], at: Lsn): LongRecord {
    const long =
      this.ahead?.at === at ? this.ahead : new LongRecord(this.store.parts, effects, this.endLsn, at);
    this.ahead = null;
    long.put(this.batch, this.pages);
    this.effects.put(
      effects.filter(({ kind }) => kind !== 'relDrop'),
      at,
    );
    return long;
  }

  /**
   * Returns the record and its effects beyond its blocks. A skipped record is replaced by one that does
   * nothing.
   */
  private replayable(rec: WalRecord): { rec: WalRecord; effects: readonly Effect[] } {
    try {
      assertReplayable(rec);
      return { rec, effects: effectsOf(rec, this.context!) };
    } catch (err) {
      if (!this.leavesOut(rec, err)) throw err;
      const noop = { ...rec, rmid: Rmgr.XLOG, info: NOOP, mainData: Buffer.alloc(0), blocks: [] };
      return { rec: noop, effects: [] };
    }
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
    this.queue.trim();
    this.written();
  }

  private written(): void {
    this.ends.clear();
    this.bytes.clear();
    this.unwritten.length = 0;
    this.unwrittenBytes = 0;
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
    this.fastPath.forget();
    this.effects.forget();
    this.ahead = null;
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

function stopped(err: unknown, at: Lsn): DbError {
  const known = err instanceof DbError;
  return new DbError(
    known ? err.code : 'PAGE_INGEST_FAILED',
    `ingest stopped before the record at ${formatLsn(at)}: ${errorMessage(err)}`,
    {
      cause: err,
      ...(known ? { reaction: err.reaction, hint: err.hint } : {}),
      details: { ...(known ? err.details : {}), lsn: at },
    },
  );
}
