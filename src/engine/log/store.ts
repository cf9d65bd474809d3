/** The WAL store of a storage node: appends, syncs, reads, truncation, healing and removal of old WAL. */
import { unlessAbsent } from '../../base/absent-files.js';
import { crc32c } from '../native-crc32c.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, lsn } from '../lsn.js';
import type { Lsn } from '../lsn.js';
import type { LogState } from '../quorum/steps.js';
import type { EpochHistory } from '../quorum/types.js';
import { guard } from '../../base/guards.js';
import { Extents } from './extents.js';
import type { Damage } from './extents.js';
import { LogFiles } from './files.js';
import { FRAME_OVERHEAD, FrameType, MAX_PAYLOAD } from './format.js';
import { nodeFs } from './fs.js';
import type { LogFs } from './fs.js';
import type { OpenEnd, Written } from './permit.js';
import { WriteQueue } from './queue.js';
import type { Batch } from './queue.js';
import { LogReader, describeDamage } from './reader.js';
import type { LogScrubReport } from './reader.js';
import { findFiles, recoverLog } from './recover.js';
import { IndexKeeper } from './saved-index.js';
import type { LogOwner, Recovered } from './recover.js';
import { TailCache } from './tail-cache.js';

export interface LogOptions extends LogOwner {
  /** A new file is started when the current one has grown beyond this. Default 64 MiB. */
  fileBytes?: number;
  /** Newest bytes of the WAL kept in memory. Default 32 MiB. Unsynced bytes are held in addition. */
  cacheBytes?: number;
  /**
   * Where the index of completed files is saved, so that open() need not read them. It must be outside the
   * WAL's directory. Default: nowhere, and open() reads and checks everything.
   */
  indexFile?: string;
  /**
   * This node may hold the only copy of the WAL from here on, so open() always checks it. Default: all of it.
   */
  alone?: Lsn;
  /** The WAL before it was synced before the last stop, so a bad frame there is no torn write. Default: all of it. */
  syncedLsn?: Lsn;
  /** Bytes of the newest WAL that each open() checks, even if other nodes have them. Default 32 MiB. */
  checkedBytes?: number;
  /** Called once for each damage found after open (by a read or a scrub). */
  onDamage?: (damage: Damage) => void;
  fs?: LogFs;
}

/** The findings of open(). */
export interface OpenReport {
  readonly tornTail: { readonly file: string; readonly offset: number } | null;
  readonly bytesScanned: number;
  /**
   * True when older files were not read, because the saved index covers them. A scrub finds any damage in
   * them.
   */
  readonly indexed: boolean;
}

interface Waiter {
  readonly mark: number;
  readonly resolve: (end: Lsn) => void;
  readonly reject: (err: unknown) => void;
}

/**
 * The durable WAL of one volume on a storage node. Only one process may own it. format.ts describes its
 * files.
 *
 * append() and setHistory() change the WAL in memory at once (endLsn, reads); sync() makes everything before
 * it durable with one writev and one fdatasync for all waiting callers. durableEnd and durableHistory say
 * what would survive a crash; they move back immediately when the WAL is truncated. A failed write loses
 * nothing: the bytes stay in memory, sync() rejects with LOG_WRITE_FAILED and the next sync() writes them
 * again.
 */
export class LogStore {
  readonly report: OpenReport;
  private start: Lsn;
  private readonly cache: TailCache;
  private readonly queue: WriteQueue;
  private readonly files: LogFiles;
  private readonly extents: Extents;
  private readonly reader: LogReader;
  private readonly index: IndexKeeper;
  private readonly onDamage: (damage: Damage) => void;
  private end: Lsn;
  private durable: Lsn;
  private durableEntries: EpochHistory;
  private entries: EpochHistory;
  /** The batch taken from the queue and not durable yet: being written, or failed and to be written again. */
  private batch: Batch | null = null;
  /** Whether open() has found the newest file missing. The node then no longer knows what it has acknowledged. */
  readonly hasLostEnd: boolean;
  private unreadEnd: Damage | undefined;
  private doneMark = 0;
  private waiters: Waiter[] = [];
  private running: Promise<void> | null = null;
  private closed = false;
  private isGranted = false;
  private dropping: Promise<void> = Promise.resolve();

  private constructor(dir: string, options: LogOptions, found: Recovered) {
    const { fileBytes = 64 * 1024 * 1024, cacheBytes = 32 * 1024 * 1024, fs = nodeFs } = options;
    const owner = { volumeId: options.volumeId, nodeId: options.nodeId };
    this.files = new LogFiles(
      fs,
      dir,
      owner,
      fileBytes,
      found.lastSequence,
      found.lastOffset,
      // Everything in the index lies before that position.
      (upTo) => this.index.save({ ...owner, upTo, history: this.durableEntries, extents: this.extents }),
      found.files,
      found.lastUsed,
      found.recorded,
    );
    this.index = new IndexKeeper(fs, options.indexFile);
    this.extents = found.extents;
    this.start = found.startLsn;
    this.end = this.durable = found.extents.end;
    this.entries = this.durableEntries = found.history;
    this.cache = new TailCache(this.end, cacheBytes);
    this.queue = new WriteQueue(this.cache);
    this.onDamage = (damage) => {
      this.index.forget();
      options.onDamage?.(damage);
    };
    this.reader = new LogReader(this.extents, this.files, this.onDamage);
    const { tornTail, bytesScanned, indexed } = found;
    this.report = { tornTail, bytesScanned, indexed };
    this.unreadEnd = found.unreadEnd;
    this.hasLostEnd = found.hasLostEnd ?? false;
  }

  /**
   * Creates an empty WAL that begins at `startLsn` (any LSN) with the given history. Durable on return.
   * Throws LOG_EXISTS or LOG_WRONG_OWNER when the directory holds a WAL, LOG_WRITE_FAILED.
   */
  static async create(
    dir: string,
    options: LogOptions,
    startLsn: Lsn,
    history: EpochHistory,
  ): Promise<LogStore> {
    const fs = options.fs ?? nodeFs;
    await fs.mkdir(dir);
    const { files, leftover } = await findFiles(fs, dir, options);
    if (files.length > 0)
      throw new DbError('LOG_EXISTS', `${dir} already contains WAL`, { reaction: 'usage' });
    if (leftover) await fs.unlink(leftover); // of an earlier attempt that could not write its header
    await new IndexKeeper(fs, options.indexFile).remove(); // left over from a WAL that no longer exists
    const store = new LogStore(dir, options, {
      startLsn,
      recorded: null,
      history,
      extents: new Extents(startLsn),
      lastSequence: 0,
      files: [],
      lastUsed: 0,
      lastOffset: 0,
      tornTail: null,
      leftover: null,
      unsettled: { offset: 0, bytes: Buffer.alloc(0) },
      bytesScanned: 0,
      indexed: false,
    });
    store.setHistory(startLsn, history);
    await store.sync();
    return store;
  }

  /**
   * Opens an existing WAL, and checks it: with a saved index only its newest part, and the part that other
   * nodes may not have. A torn tail is cut off logically; damage is kept in `damages`, and the rest of the
   * WAL stays readable. Throws LOG_MISSING when there is none, LOG_WRONG_OWNER, LOG_BAD_VERSION, LOG_DAMAGED
   * when not even its beginning is known.
   */
  static async open(
    dir: string,
    options: LogOptions,
    /** The result of handOver(), if the WAL has not been opened since. */
    known: Recovered | null = null,
  ): Promise<LogStore> {
    const fs = options.fs ?? nodeFs;
    const read = (): Promise<Recovered | null> =>
      recoverLog(fs, dir, options, options.indexFile, options.syncedLsn);
    const found = known ?? (await unlessAbsent(read(), null));
    if (!found) throw new DbError('LOG_MISSING', `no WAL in ${dir}`);
    const store = new LogStore(dir, options, found);
    if (found.leftover) await fs.unlink(found.leftover);
    await store.files.settle(found.unsettled);
    if (found.indexed) {
      const { alone = INVALID_LSN, checkedBytes = 32 * 1024 * 1024 } = options;
      const newest = Math.max(INVALID_LSN, store.end - checkedBytes);
      await store.reader.scrub(undefined, 100, lsn(Math.min(alone, newest)));
    }
    return store;
  }

  /** First LSN of the WAL (inclusive). Whatever is missing from here on is in `damages`. */
  get startLsn(): Lsn {
    return this.start;
  }

  /** End of the WAL as appended (exclusive). */
  get endLsn(): Lsn {
    return this.end;
  }

  /** End of the part that is on disk (exclusive). */
  get durableEnd(): Lsn {
    return this.durable;
  }

  get history(): EpochHistory {
    return this.entries;
  }

  get durableHistory(): EpochHistory {
    return this.durableEntries;
  }

  /** Ranges that cannot be served until healed, by LSN, and then an empty one for an unreadable end. */
  get damages(): readonly Damage[] {
    return this.unreadEnd ? [...this.extents.damages, this.unreadEnd] : this.extents.damages;
  }

  /** The durable state of the WAL, for Acceptor.recover() and Acceptor.create(). */
  get logState(): LogState {
    return { history: this.durableEntries, scl: this.durable, damaged: this.damages.length > 0 };
  }

  /** Bytes appended and not durable yet. The caller should stop accepting more when this grows. */
  get unsyncedBytes(): number {
    return this.end - this.durable;
  }

  /** First LSN served from memory. */
  get cachedFrom(): Lsn {
    return this.cache.begin;
  }

  /**
   * Adds bytes at the end. The buffer must not change until synced (4 KiB and more are kept as they are, not
   * copied). Throws LOG_NOT_CONTIGUOUS (bug) unless begin is endLsn.
   */
  append(begin: Lsn, bytes: Buffer): void {
    this.assertOurs();
    if (begin !== this.end)
      throw new DbError(
        'LOG_NOT_CONTIGUOUS',
        `append at ${formatLsn(begin)}, but the WAL ends at ${formatLsn(this.end)}`,
        { reaction: 'bug' },
      );
    if (bytes.length === 0) return;
    this.cache.append(bytes);
    this.queue.data(begin, bytes.length);
    this.end = lsn(begin + bytes.length);
  }

  /**
   * Truncates the WAL at `cutAt` and sets its epoch history. Effective at once in memory, durable with the
   * next sync(); a crash before that leaves the WAL as it was. An empty WAL may be moved to any LSN: a
   * node that lost its WAL begins again where its peers' WAL begins. Throws LOG_NOT_CONTIGUOUS (bug) when
   * cutAt is outside [startLsn, endLsn] otherwise.
   */
  setHistory(cutAt: Lsn, history: EpochHistory): void {
    this.assertOurs();
    const empty = this.start === this.end;
    if (!empty && (cutAt < this.start || cutAt > this.end))
      throw new DbError(
        'LOG_NOT_CONTIGUOUS',
        `cannot truncate at ${formatLsn(cutAt)}, which is outside the WAL [${formatLsn(this.startLsn)}, ${formatLsn(this.end)})`,
        { reaction: 'bug' },
      );
    this.queue.history(cutAt, history);
    this.entries = history;
    if (empty) this.start = cutAt;
    this.end = cutAt;
    this.durable = lsn(Math.min(this.durable, cutAt));
    if (this.batch) this.batch.cutAt = lsn(Math.min(this.batch.cutAt ?? cutAt, cutAt));
    this.cache.cut(cutAt);
  }

  /**
   * Makes everything durable that was appended or set before the call, and returns durableEnd as of that
   * moment (use the property when anything may have happened since). Callers during a running sync share the
   * next one. Rejects with LOG_WRITE_FAILED; call again to retry.
   */
  sync(): Promise<Lsn> {
    this.assertOpen();
    const { mark } = this.queue;
    if (mark <= this.doneMark) return Promise.resolve(this.durable);
    return new Promise((resolve, reject) => {
      this.waiters.push({ mark, resolve, reject });
      this.running ??= this.run();
    });
  }

  /**
   * Grants the end of the WAL to an appender (permit.ts) until returned() is called. Returns null if that is not
   * possible now, because something is not yet durable or a new file is due.
   */
  grant(): OpenEnd | null {
    this.assertOurs();
    const open = this.queue.mark <= this.doneMark && this.batch === null ? this.files.open : null;
    this.isGranted = open !== null;
    return open && { ...open, end: this.end };
  }

  /** Adopts WAL that the appender has made durable. */
  adopt({ bytes, frames }: Pick<Written, 'bytes' | 'frames'>): void {
    for (const length of frames) {
      const { sequence, offset } = this.files.place;
      this.extents.add(this.end, length, sequence, offset, length + FRAME_OVERHEAD);
      this.files.grown(length + FRAME_OVERHEAD);
      this.end = lsn(this.end + length);
    }
    this.durable = this.end;
    this.cache.append(bytes);
    this.cache.evict(this.durable);
  }

  /**
   * Ends the permit. If `isClean` is false, the appender may have written more than was adopted, and the excess
   * is discarded.
   */
  returned(isClean: boolean): void {
    this.isGranted = false;
    if (!isClean) this.files.endFile();
  }

  /**
   * Returns the bytes [begin, end). Do not modify them, as they may be the store's own buffer. Recent WAL
   * comes from memory; older WAL is read synchronously from disk, and every frame is verified. Throws
   * LOG_OUT_OF_RANGE, LOG_DAMAGED (with file, LSN, offset) when any byte of it is damaged.
   */
  read(begin: Lsn, end: Lsn): Buffer {
    const split = this.checkRange(begin, end);
    const old = begin < split ? this.reader.readSync(begin, split) : [];
    return oneBuffer([...old, ...this.recent(split, end)]);
  }

  /** Like read(), without blocking on the disk. For long ranges of old WAL (a peer that catches up). */
  async readAsync(begin: Lsn, end: Lsn): Promise<Buffer> {
    return oneBuffer(await this.readPieces(begin, end));
  }

  /**
   * Like readAsync(), in large pieces as they lie in the WAL: a caller that iterates over them needs no copy.
   */
  async readPieces(begin: Lsn, end: Lsn): Promise<Buffer[]> {
    const split = this.checkRange(begin, end);
    const recent = this.recent(split, end);
    try {
      const old = begin < split ? await this.reader.read(begin, split) : [];
      const pieces = [...old, ...recent];
      return pieces.length * PIECE_MIN > end - begin ? [oneBuffer(pieces)] : pieces;
    } catch (err) {
      this.checkRange(begin, end); // not damaged, but removed or truncated while it was read
      throw err;
    }
  }

  /**
   * Writes the correct bytes (from a peer with the same history) over damaged ranges in [begin, begin +
   * length); durable on return. Pass each damaged range whole, as listed: if the lost frame's CRC is known,
   * the bytes must match it. Throws LOG_HEAL_MISMATCH, LOG_HEAL_PARTIAL, LOG_WRITE_FAILED.
   */
  async heal(begin: Lsn, bytes: Buffer): Promise<void> {
    this.assertOurs();
    const end = lsn(begin + bytes.length);
    const overlapping = this.extents.damages.filter((d) => d.begin < end && d.end > begin);
    const parts: { from: Lsn; bytes: Buffer }[] = [];
    for (const d of overlapping) {
      const from = lsn(Math.max(begin, d.begin));
      const to = lsn(Math.min(end, d.end));
      const part = bytes.subarray(from - begin, to - begin);
      if (d.payloadCrc !== null && (from > d.begin || to < d.end))
        throw new DbError(
          'LOG_HEAL_PARTIAL',
          `${describeDamage(d)}: the whole range must be supplied, so that it can be verified`,
          { reaction: 'bug' },
        );
      if (d.payloadCrc !== null && crc32c(part) !== d.payloadCrc)
        throw new DbError(
          'LOG_HEAL_MISMATCH',
          `${describeDamage(d)}: the bytes offered are not the ones that were lost`,
          {
            hint: 'Ask another peer.',
          },
        );
      parts.push({ from, bytes: part });
    }
    for (const part of parts) this.queueHeal(part.from, part.bytes);
    await this.sync();
  }

  /**
   * Makes the WAL begin earlier, with bytes from a peer with the same history. Unlike beginAt(), it causes no damage
   * meanwhile. Does nothing unless the bytes end where the WAL begins. Durable on return. Throws LOG_WRITE_FAILED.
   */
  async prepend(begin: Lsn, bytes: Buffer): Promise<void> {
    this.assertOurs();
    const fits = (): boolean => begin + bytes.length === this.start;
    if (!fits()) return;
    this.queueHeal(begin, bytes);
    await this.sync();
    if (fits()) await this.beginAt(begin);
  }

  /** Takes the unreadable end for a torn write from now on. Durable on return. Throws LOG_WRITE_FAILED. */
  async acceptEnd(): Promise<void> {
    // Any write begins a new file, whose header excludes those bytes.
    this.setHistory(this.end, this.entries);
    await this.sync();
    this.unreadEnd = undefined;
    await this.files.forgetUnread();
  }

  /**
   * Reads the whole durable WAL from disk and verifies every frame in use. Damage found is added to `damages`
   * and reported to onDamage. Works `dutyPercent` of the time, and sleeps for the remainder. Stops early,
   * without error, when `stop` fires.
   */
  scrub(stop?: AbortSignal, dutyPercent = 100): Promise<LogScrubReport> {
    this.assertOpen();
    return this.reader.scrub(stop, dutyPercent);
  }

  /** Adds the WAL of files that were removed since open() to `damages`. Costs one listing of the directory. */
  async checkFiles(): Promise<void> {
    const missing = await this.files.missing();
    if (!this.closed && guard('WAL file removed in use', missing.length > 0)) this.reader.lose(missing);
  }

  /**
   * Sets where the WAL should begin, which must not be after `durableEnd`. WAL that this adds is damage until it is
   * healed, and damage before `at` is forgotten. Durable on return, though effective at once, as with dropBefore().
   */
  async beginAt(at: Lsn): Promise<void> {
    this.assertOpen();
    const isEarlier = at < this.start;
    this.extents.beginAt(at, this.files.pathOf(this.files.found[0]!.sequence));
    this.start = at;
    if (isEarlier && this.extents.damages[0]) this.onDamage(this.extents.damages[0]);
    await this.files.recordStart(at);
  }

  /** Ends files at this size, if that is less than `fileBytes`. A file that is granted keeps its limit. */
  limitFiles(bytes: number): void {
    this.files.smallerBytes = bytes;
  }

  /** Whether dropBefore(at) would remove anything. */
  hasFilesBefore(at: Lsn): boolean {
    const first = this.files.firstFor(at);
    return first !== null && this.files.hasOlderThan(first.sequence);
  }

  /**
   * Removes WAL before `at`, all of which must be durable. Only whole files are removed, and never the
   * newest, so the remaining WAL may begin well before `at`. startLsn moves immediately, and the files are
   * gone on return. The new start is recorded before the first file is removed.
   * Returns the number of WAL bytes removed. Throws LOG_DROP_FAILED; a later call then removes the remaining
   * files.
   */
  async dropBefore(at: Lsn): Promise<number> {
    this.assertOpen();
    if (at > this.durable)
      throw new DbError(
        'LOG_NOT_CONTIGUOUS',
        `cannot remove WAL before ${formatLsn(at)}: it is only durable up to ${formatLsn(this.durable)}`,
        { reaction: 'bug' },
      );
    const first = this.files.firstFor(at);
    if (!first) return 0;
    const before = this.start;
    const { extents } = this;
    // An empty WAL that was moved forward begins after its newest file did.
    if (first.startLsn > before) {
      this.start = lsn(Math.max(before, extents.dropFilesBefore(first.sequence, first.startLsn)));
      extents.beginAt(this.start, '');
    }
    const dropped = this.start - before;
    const result = this.dropping
      .then(() => this.files.recordStart(this.start))
      .then(() => this.files.dropBefore(first.sequence));
    this.dropping = result.then(
      () => undefined,
      () => undefined,
    );
    await result.catch((err: unknown) => {
      throw new DbError('LOG_DROP_FAILED', `cannot remove old WAL: ${errorMessage(err)}`, {
        reaction: 'retry',
        cause: err,
      });
    });
    return dropped;
  }

  /**
   * Syncs any remaining WAL and closes. If the sync fails, it still closes, and then rejects. Safe to repeat.
   */
  async close(): Promise<void> {
    if (this.closed) return;
    try {
      await this.sync();
    } finally {
      this.closed = true;
      await this.running;
      await this.dropping;
      await this.index.settled();
      this.files.close();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Like close(), but returns state that spares the next open() in this process from reading the files again.
   */
  async handOver(): Promise<Recovered> {
    await this.close();
    const { sequence: lastSequence, offset: lastOffset } = this.files.place;
    return {
      startLsn: this.start,
      recorded: this.files.recorded,
      history: this.durableEntries,
      extents: this.extents,
      lastSequence,
      lastOffset,
      files: this.files.found,
      lastUsed: this.files.lastUsed,
      tornTail: null,
      unreadEnd: this.unreadEnd,
      leftover: null,
      unsettled: { offset: lastOffset, bytes: Buffer.alloc(0) },
      bytesScanned: 0,
      indexed: false,
    };
  }

  private queueHeal(begin: Lsn, bytes: Buffer): void {
    for (let at = 0; at < bytes.length; at += MAX_PAYLOAD)
      this.queue.heal(lsn(begin + at), bytes.subarray(at, at + MAX_PAYLOAD));
  }

  /** Validates a read, and returns the first LSN that is available in memory. */
  private checkRange(begin: Lsn, end: Lsn): Lsn {
    this.assertOpen();
    if (begin < this.startLsn || end > this.end || begin > end)
      throw new DbError(
        'LOG_OUT_OF_RANGE',
        `WAL [${formatLsn(begin)}, ${formatLsn(end)}) was requested, but this node has [${formatLsn(this.startLsn)}, ${formatLsn(this.end)})`,
        { reaction: 'retry' },
      );
    return lsn(Math.min(end, Math.max(begin, this.cache.begin)));
  }

  private recent(begin: Lsn, end: Lsn): Buffer[] {
    return begin < end ? this.cache.views(begin, end) : [];
  }

  private assertOpen(): void {
    if (this.closed) throw new DbError('LOG_CLOSED', 'the WAL store is closed', { reaction: 'bug' });
  }

  private assertOurs(): void {
    this.assertOpen();
    if (this.isGranted)
      throw new DbError('BUG_LOG_LENT', 'the WAL was changed while it was granted to another thread');
  }

  /** Writes batches until no caller waits. Never rejects: failures go to the waiters. */
  private async run(): Promise<void> {
    while (this.waiters.length > 0) {
      this.batch ??= this.queue.take();
      const { batch } = this;
      try {
        const places = await this.files.write(batch.frames, {
          start: this.start,
          end: this.extents.end,
          history: this.durableEntries,
          unreadAt: this.unreadEnd?.begin,
        });
        this.batch = null;
        this.written(batch, places);
      } catch (err) {
        for (const waiter of this.waiters.splice(0)) waiter.reject(err);
        break;
      }
      while (this.waiters.length > 0 && this.waiters[0]!.mark <= this.doneMark)
        this.waiters.shift()!.resolve(this.durable);
    }
    this.running = null;
  }

  private written(batch: Batch, places: readonly { file: number; offset: number }[]): void {
    let durable = this.durable;
    let histories = 0;
    batch.frames.forEach((frame, i) => {
      const { file, offset } = places[i]!;
      const { begin, length } = frame;
      const end = lsn(begin + length);
      const frameBytes = length + FRAME_OVERHEAD;
      if (frame.type === FrameType.data) {
        this.extents.add(begin, length, file, offset, frameBytes);
        durable = end;
      } else if (frame.type === FrameType.heal) this.extents.patch({ begin, end, file, offset, frameBytes });
      else {
        const moved = begin > this.extents.end;
        this.extents.cut(begin);
        durable = moved ? begin : lsn(Math.min(durable, begin));
        this.durableEntries = batch.histories[histories++ >> 1]!;
      }
    });
    this.durable = lsn(Math.min(durable, batch.cutAt ?? durable));
    this.doneMark = batch.mark;
    this.cache.evict(this.durable);
  }
}

/**
 * The minimum average length of the pieces that readPieces() returns. Joining smaller ones costs less than
 * handling their boundaries.
 */
const PIECE_MIN = 64 * 1024;

function oneBuffer(parts: Buffer[]): Buffer {
  return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
}
