/**
 * The loop that feeds a volume's committed WAL to the ingester, a slice at a time, and the waits for its
 * progress.
 */
import { randomInt } from 'node:crypto';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { majorOf } from '../../../engine/majors.js';
import { Ingester, type PutRecords } from '../../../engine/pages/ingest.js';
import type { NotFetched } from '../../../engine/pages/rows/unfetched.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { LiveVerifier } from '../../../engine/verify/index.js';
import { WalStreamDecoder } from '../../../engine/wal/stream.js';
import type { WalRecord } from '../../../engine/wal/types.js';
import type { NodeStatus } from '../../../net/node-status.js';
import { loadFileSecret } from '../../../net/security/secret.js';
import { orAfter } from '../../../base/time/waiting.js';
import type { StorageConfig } from '../../config.js';
import { clientReads, Rests, type ClientReads } from '../giving-way.js';
import { needsAllPages } from '../../fetch/source-file.js';

export interface IngestOptions {
  sliceMs: number;
  readBytes: number;
  /** The size at which a batch is written; see HOLD_MS. */
  batchBytes: number;
  /**
   * How long an idle loop lets small commits gather before it starts, if no read waits for them; see
   * LINGERS_MAX.
   */
  lingerMs: number;
  /** End of the WAL that is committed and durable: nothing beyond may be ingested. */
  readable: () => Lsn;
  /** Default: those of this process. */
  reads?: Pick<ClientReads, 'areFrequent'>;
  /** Whether the disk is too full for images that can wait. */
  isFull?: () => boolean;
  /** Resolves when the next slice may begin. Default: the next turn of the event loop. */
  turn?: (() => Promise<void>) | undefined;
  /** Ingest has reached damaged WAL: repair it, then call kick(). */
  onDamage(err: DbError): void;
}

/**
 * The loop lingers again while the WAL keeps growing, up to this many times in all. A batch has a fixed cost, in
 * rows and in cold caches, that exceeds the work of a hundred small transactions, and the deltas of one page in one
 * batch are one row. Meanwhile the WAL stays undecoded in the log's cache.
 *
 * The write of such a batch cannot be divided, and may block the thread for tens of milliseconds. So each wait is
 * shortened by a random part of LINGERS_SPREAD: the nodes then write at different times, and a read finds a free one.
 */
const LINGERS_MAX = 50;
const LINGERS_SPREAD = 20;
/** While computes read from this node, its batches stay so small that no read waits long for one. */
const LINGERS_BESIDE_READS = 2;
const SLICE_RECORDS_MIN = 64;
const SLICE_RECORDS_MAX = 4096;
/**
 * While the loop does not catch up and no read waits, a batch is written after this time, or at `batchBytes`. The
 * default size keeps the batch's single write to about ten milliseconds.
 */
const HOLD_MS = 500;
/**
 * Length and number of the pauses while RocksDB lags behind the copy of a database. After them the next write
 * reports the error.
 */
const COPY_WAIT_MS = 20;
const COPY_WAITS_MAX = 250;
const COPY_AHEAD_BLOCKS = 1024;
const FETCH_AGAIN_MS = 1000;
const DAMAGE_WAIT_MS = 50;
const STOP_MS = 1000;
/** Images written at a time: up to a millisecond, when their pages are not kept. */
const IMAGES_AT_ONCE = 4;
/**
 * Share of the time, in percent, for images that can wait. Commits that come meanwhile are no backlog, but
 * they and the machine's other processes need the processor too.
 */
const IMAGES_DUTY = 10;
const IMAGES_PAUSE_MS_MIN = 5;
/**
 * Those images also wait until a scan has paused for this long, so that they do not slow the scan that made
 * them due. Scans that never pause postpone them only at first.
 */
const SCAN_PAUSE_MS = 100;
const SCAN_WAIT_MS_MAX = 10_000;
const STORE_FAULTS: ReadonlySet<string> = new Set([
  'NODE_DISK_FULL',
  'NODE_STORE_BUSY',
  'NODE_STORE_REFUSED',
  'PAGE_STORE_DAMAGED',
  'PAGE_PARENT_GONE',
]);

/**
 * Turns committed WAL into page versions, in slices short enough not to delay an append noticeably. At a
 * record that cannot be replayed it stops permanently (until a restart with a release that can): nothing is
 * ever skipped.
 */
export class IngestLoop {
  readonly waiters = new LsnWaiters();
  records = 0;
  busyMs = 0;
  error: NodeStatus['ingestError'] = null;
  /** Why the copy of a database cannot get its pages from the backups of an instant restore. */
  private stall: DbError | null = null;
  private decoder: WalStreamDecoder | null = null;
  /** WAL that is read from the disk while what precedes it is ingested. */
  private ahead: { readonly begin: Lsn; readonly pieces: Promise<Buffer[]> } | null = null;
  private running: Promise<void> | null = null;
  private linger: NodeJS.Timeout | undefined;
  private imagesTimer: NodeJS.Timeout | undefined;
  private readonly imageRests = new Rests();
  /** When the first and the latest run of pages were requested, of those without a pause between them. */
  private scanBegunMs = -Infinity;
  private scannedMs = -Infinity;
  private sliceRecords = SLICE_RECORDS_MIN;
  /** When the oldest unwritten record was put. */
  private heldSinceMs = 0;
  /** A record that may be a long one, which comes next. */
  private copying: WalRecord | null = null;
  private stopping = false;
  private suspended = false;

  constructor(
    private readonly log: LogStore,
    private readonly pages: PageStore,
    private readonly ingester: Ingester,
    private readonly options: IngestOptions,
    private readonly logger: Logger,
  ) {
    ingester.onImageWanted = () => {
      if (this.active)
        this.imagesTimer ??= setTimeout(
          () => this.writeImagesAlone(),
          this.isScanning ? SCAN_PAUSE_MS : IMAGES_PAUSE_MS_MIN,
        );
    };
  }

  /** To be called when a long run of pages is requested. */
  scanned(): void {
    const now = performance.now();
    if (now - this.scannedMs > SCAN_PAUSE_MS) this.scanBegunMs = now;
    this.scannedMs = now;
  }

  private get isScanning(): boolean {
    const now = performance.now();
    return now - this.scannedMs <= SCAN_PAUSE_MS && now - this.scanBegunMs < SCAN_WAIT_MS_MAX;
  }

  /** Starts the loop, now or after a while, if there is WAL to ingest or a batch to write. */
  kick(): void {
    if (this.running || !this.hasWork) return;
    if (this.waiters.size > 0) return this.start();
    if (!this.linger) this.gather(1, LINGERS_MAX - randomInt(LINGERS_SPREAD + 1));
    if (this.options.readable() - this.position >= this.options.batchBytes) this.start();
  }

  private get hasWork(): boolean {
    return this.active && (this.options.readable() > this.position || this.ingester.heldBytes > 0);
  }

  /** Lingers for the `count`th time, of at most `max`. */
  private gather(count: number, max: number): void {
    const { readable, lingerMs, reads = clientReads } = this.options;
    const seen = readable();
    this.linger = setTimeout(() => {
      const isLast = count >= (reads.areFrequent ? LINGERS_BESIDE_READS : max);
      if (isLast || readable() === seen) this.start();
      else this.gather(count + 1, max);
    }, lingerMs);
  }

  /** Ingests all readable WAL, and writes it. */
  private start(): void {
    clearTimeout(this.linger);
    clearTimeout(this.imagesTimer);
    this.linger = this.imagesTimer = undefined;
    if (this.running || !this.active) return;
    this.running = this.run()
      .then(() => this.write())
      .catch((err: unknown) => this.failed(err, this.pages.appliedLsn))
      .finally(() => {
        this.running = null;
        this.kick(); // for WAL that became readable meanwhile
      });
  }

  /** Discards the bytes read beyond `at`, where the WAL was truncated. */
  cut(at: Lsn): void {
    if (this.decoder && this.decoder.pushedLsn > at) this.decoder = null;
    this.ahead = null;
  }

  /** Pauses while the page store cannot be written. Nothing is lost; reset() resumes. */
  suspend(): void {
    this.suspended = true;
    this.decoder = null;
  }

  /**
   * Restarts from the page store's present state, after it was filled or emptied by other means, or is
   * writable again.
   */
  reset(): void {
    this.suspended = false;
    this.decoder = null;
    this.error = null;
    this.ingester.reload();
    this.waiters.applied(this.pages.appliedLsn);
    this.kick();
  }

  /** Resolves when applied >= lsn. Throws INGEST_STOPPED, NODE_BEHIND. */
  async waitApplied(lsn: Lsn, timeoutMs: number): Promise<void> {
    if (this.pages.appliedLsn >= lsn) return;
    if (this.error) throw this.stopped();
    const waiting = this.waiters.wait(lsn, timeoutMs, () => this.pages.appliedLsn);
    if (this.hasWork) this.start();
    await waiting;
  }

  /** Ingests the WAL that has gathered, for tools that read a stopped node. Otherwise it ends after the slice in progress. */
  async stop(): Promise<void> {
    if (this.linger) {
      this.start();
      await orAfter(Promise.resolve(this.running), STOP_MS, null);
    }
    this.stopping = true;
    clearTimeout(this.linger);
    clearTimeout(this.imagesTimer);
    await this.running;
    this.write();
    this.waiters.close(new DbError('NODE_STOPPING', 'this node is stopping'));
  }

  private turn(): Promise<void> {
    return this.options.turn?.() ?? setImmediate();
  }

  private get position(): Lsn {
    return this.decoder ? this.decoder.pushedLsn : this.pages.appliedLsn;
  }

  private async run(): Promise<void> {
    while (this.active) {
      const target = this.options.readable();
      if (target === 0) return; // no pages to apply WAL to: they are being rebuilt
      const decoder = (this.decoder ??= this.newDecoder());
      if (decoder.pushedLsn >= target) {
        this.write();
        while (this.ingester.keepsUp && this.active && this.ingester.writeOverdue(IMAGES_AT_ONCE))
          await this.turn();
        if (this.active) this.writeImages();
        return;
      }
      let pieces: Buffer[];
      try {
        pieces = await this.read(decoder.pushedLsn, target);
      } catch (err) {
        if (!isDbError(err, 'LOG_DAMAGED')) throw err;
        this.options.onDamage(err);
        this.write();
        // Known damage is reported without any I/O, so an immediate retry would keep the repair from running.
        await sleep(DAMAGE_WAIT_MS);
        return;
      }
      if (this.decoder !== decoder) continue; // truncated meanwhile
      for (const piece of pieces) decoder.push(piece);
      for (let more = true; more && this.active && this.decoder === decoder;) {
        more = this.slice(decoder);
        if (this.copying) await this.copyDatabase(this.copying, decoder);
        if (this.isBatchFull || this.waiters.includes(decoder.position)) {
          this.write();
          do await this.turn();
          while (this.active && this.ingester.writeOverdue(IMAGES_AT_ONCE));
        }
        if (more) await this.turn();
      }
    }
  }

  /** Images must not cut the gathering of WAL short. A loop that runs writes them itself when it has caught up. */
  private writeImagesAlone(): void {
    this.imagesTimer = undefined;
    if (!this.active || this.running || this.options.readable() === 0) return;
    try {
      this.writeImages();
    } catch (err) {
      this.failed(err, this.pages.appliedLsn);
    }
  }

  /**
   * Writes some of the images that are due while there is no WAL to ingest, and the next ones after a pause.
   */
  private writeImages(): void {
    if (this.options.isFull?.()) return;
    const due = this.ingester.coalesce(0);
    if (due === 0) return;
    let pauseMs = SCAN_PAUSE_MS;
    if (!this.isScanning) {
      const begun = performance.now();
      let left = this.ingester.coalesce(IMAGES_AT_ONCE);
      if (left >= due) return;
      while (left > 0 && performance.now() - begun < this.options.sliceMs)
        left = this.ingester.coalesce(IMAGES_AT_ONCE);
      pauseMs = this.imageRests.lengthMs((performance.now() - begun) * (100 / IMAGES_DUTY - 1));
    }
    clearTimeout(this.imagesTimer);
    this.imagesTimer = setTimeout(() => this.writeImagesAlone(), Math.max(IMAGES_PAUSE_MS_MIN, pauseMs));
  }

  /**
   * Whether pages or forks are being written ahead of their record. Garbage collection would mistake them for
   * leftovers.
   */
  get isCopying(): boolean {
    return this.copying !== null;
  }

  /**
   * Ingests a record that may be as much work as a bulk load, such as the copy of a database. That work is
   * done in slices before the record, while appends, reads and everything else continue. If something else
   * changes the store in between, the record is read again and the work is repeated.
   */
  private async copyDatabase(rec: WalRecord, decoder: WalStreamDecoder): Promise<void> {
    const isCurrent = (): boolean => this.active && this.decoder === decoder;
    const { sliceMs } = this.options;
    try {
      const copy = isCurrent() ? this.ingester.copyAhead(rec) : null;
      while (copy && !copy.done && isCurrent()) {
        const begun = performance.now();
        copy.step(() => performance.now() - begun >= sliceMs);
        this.busyMs += performance.now() - begun;
        await this.turn();
        if (copy.lacks) await this.fetchForCopy(copy.lacks, rec);
        for (let i = 0; copy.mustWait && i < COPY_WAITS_MAX && isCurrent(); i++) await sleep(COPY_WAIT_MS);
      }
      if (!isCurrent()) return;
      this.ingester.put([rec]);
      this.records++;
      this.write();
    } catch (error) {
      this.failed(error, lsnOf(error) ?? rec.startLsn);
    } finally {
      this.copying = null;
      this.stall = null;
    }
  }

  /** A copy cannot be skipped, so after a failure it pauses and tries again. Reads beyond it fail meanwhile. */
  private async fetchForCopy(lack: NotFetched, rec: WalRecord): Promise<void> {
    try {
      await lack.fetch(COPY_AHEAD_BLOCKS);
      this.stall = null;
    } catch (err) {
      if (!isDbError(err) || STORE_FAULTS.has(err.code)) throw err;
      const at = formatLsn(rec.startLsn);
      if (this.stall === null) this.logger.warn({ err, lsn: at }, `ingest waits: ${err.message}`);
      this.stall = new DbError(
        err.code === 'PAGE_FETCH_FAILED' ? 'PAGE_FETCH_FAILED' : 'PAGE_NOT_FETCHED',
        `the copy of a database at ${at} waits, and all later WAL with it: ${err.message}`,
        { reaction: 'retry', cause: err },
      );
      this.waiters.failAll(this.stall);
      await sleep(FETCH_AGAIN_MS);
    }
  }

  /** Reads the next part of [begin, target), and starts reading the part after it. */
  private async read(begin: Lsn, target: Lsn): Promise<Buffer[]> {
    const { ahead } = this;
    this.ahead = null;
    const pieces = await (ahead?.begin === begin ? ahead.pieces : this.readFrom(begin, target));
    let next = begin;
    for (const piece of pieces) next = lsn(next + piece.length);
    if (next < target && next < this.log.cachedFrom) {
      const following = this.readFrom(next, target);
      following.catch(() => undefined); // thrown where it is awaited; if it never is, it is read again
      this.ahead = { begin: next, pieces: following };
    }
    return pieces;
  }

  private readFrom(begin: Lsn, target: Lsn): Promise<Buffer[]> {
    return this.log.readPieces(begin, lsn(Math.min(target, begin + this.options.readBytes)));
  }

  private get active(): boolean {
    return !this.stopping && !this.suspended && this.error === null;
  }

  /** Ingests one slice. False when the decoder needs more bytes or ingest has stopped. */
  private slice(decoder: WalStreamDecoder): boolean {
    const begun = performance.now();
    if (this.ingester.heldBytes === 0) this.heldSinceMs = begun;
    let put: PutRecords;
    try {
      put = this.ingester.putFrom(decoder, this.sliceRecords);
    } catch (error) {
      this.write(); // all that precedes the record
      this.failed(error, lsnOf(error) ?? this.pages.appliedLsn);
      return false;
    }
    this.copying = put.copy;
    this.records += put.count;
    const more = !put.isDrained;
    const tookMs = performance.now() - begun;
    this.busyMs += tookMs;
    if (!more && tookMs < this.options.sliceMs) return false; // too short to tell
    // Records differ a hundredfold in cost and machines in speed: the duration of this slice determines the
    // size of the next.
    const fitting = Math.floor((put.count * this.options.sliceMs) / Math.max(tookMs, 0.01));
    this.sliceRecords = Math.min(
      SLICE_RECORDS_MAX,
      Math.max(SLICE_RECORDS_MIN, Math.min(fitting, this.sliceRecords * 2)),
    );
    return more;
  }

  private get isBatchFull(): boolean {
    const { heldBytes } = this.ingester;
    if (heldBytes === 0) return false;
    return heldBytes >= this.options.batchBytes || performance.now() - this.heldSinceMs >= HOLD_MS;
  }

  /** Writes the batch, which makes its versions readable. */
  private write(): void {
    if (this.suspended) return;
    const begun = performance.now();
    try {
      this.ingester.write();
    } catch (err) {
      this.failed(err, this.pages.appliedLsn);
    }
    this.busyMs += performance.now() - begun;
    this.waiters.applied(this.pages.appliedLsn);
  }

  private newDecoder(): WalStreamDecoder {
    const { appliedLsn, lastRecordLsn } = this.pages;
    const control = this.pages.controlSnapshot(appliedLsn);
    if (!control)
      throw new DbError('NODE_NO_PAGES', 'this node has no pages to apply WAL to: it must be rebuilt');
    return new WalStreamDecoder({
      startLsn: appliedLsn,
      segmentSize: control.state.segmentSize,
      systemId: BigInt(control.state.systemIdentifier),
      postgresMajor: majorOf(control.state).postgresMajor,
      lastRecordLsn,
    });
  }

  private failed(err: unknown, at: Lsn): void {
    if (isDbError(err) && STORE_FAULTS.has(err.code)) {
      // The store has failed, not the record. The code that repairs it calls reset().
      if (!this.suspended) this.logger.warn({ err, lsn: formatLsn(at) }, `ingest waits: ${err.message}`);
      this.suspend();
      return;
    }
    // Every display of this error says itself that ingest has stopped, so the ingester's prefix is removed.
    const message = errorMessage(err).replace(/^ingest stopped before the record at \S+: /, '');
    this.error = { code: isDbError(err) ? err.code : 'INGEST_FAILED', message, lsn: at };
    this.logger.error(
      { err, lsn: formatLsn(at) },
      `ingest stopped at ${formatLsn(at)}: ${message}; WAL is still accepted, but later pages are not served`,
    );
    this.waiters.failAll(this.stopped());
  }

  private stopped(): DbError {
    const { code, message, lsn: at } = this.error!;
    return new DbError(
      'INGEST_STOPPED',
      `this node cannot replay the WAL beyond ${formatLsn(at)}: ${code}: ${message}`,
      {
        reaction: 'retry',
        hint: `Another node may have got further; if all stop here, this release cannot replay what was written. A newer one may, or you can skip this record: aurora stop, then: aurora start --leave-out ${formatLsn(at)}`,
      },
    );
  }
}

function lsnOf(err: unknown): Lsn | null {
  const at = isDbError(err) ? err.details?.['lsn'] : undefined;
  return typeof at === 'number' ? lsn(at) : null;
}

interface Waiter {
  lsn: Lsn;
  resolve(): void;
  reject(err: DbError): void;
  timer: NodeJS.Timeout;
}

/** Callers that wait until the node has got as far as an LSN. */
export class LsnWaiters {
  private waiters = new Set<Waiter>();
  private closed: DbError | null = null;

  get size(): number {
    return this.waiters.size;
  }

  /** Whether a caller waits for `upTo` or less. */
  includes(upTo: Lsn): boolean {
    for (const waiter of this.waiters) if (waiter.lsn <= upTo) return true;
    return false;
  }

  /** Rejects with NODE_BEHIND after the timeout. `applied` is called for the message only. */
  wait(lsn: Lsn, timeoutMs: number, applied: () => Lsn): Promise<void> {
    if (this.closed) return Promise.reject(this.closed);
    return new Promise((resolve, reject) => {
      const waiter: Waiter = {
        lsn,
        resolve,
        reject,
        timer: setTimeout(() => {
          this.waiters.delete(waiter);
          reject(
            new DbError(
              'NODE_BEHIND',
              `this node has applied the WAL up to ${formatLsn(applied())}, not yet up to ${formatLsn(lsn)}`,
              { hint: 'Another node may be further ahead.' },
            ),
          );
        }, timeoutMs),
      };
      this.waiters.add(waiter);
    });
  }

  applied(upTo: Lsn): void {
    for (const waiter of this.waiters) {
      if (waiter.lsn > upTo) continue;
      this.remove(waiter);
      waiter.resolve();
    }
  }

  /** Rejects all waits: none of them can be served now. */
  failAll(err: DbError): void {
    for (const waiter of this.waiters) {
      this.remove(waiter);
      waiter.reject(err);
    }
  }

  /** Rejects all waits, present and future: a later caller would wait in vain, and hold up the stop. */
  close(err: DbError): void {
    this.closed = err;
    this.failAll(err);
  }

  private remove(waiter: Waiter): void {
    clearTimeout(waiter.timer);
    this.waiters.delete(waiter);
  }
}

/** Makes the ingester that the configuration asks for. `verifier` is null without redo_verify. Throws USAGE_CONFIG. */
export function makeIngester(
  config: Pick<StorageConfig, 'redoVerify' | 'leaveOut' | 'secretFile'>,
  pages: PageStore,
  logger: Logger,
): { ingester: Ingester; verifier: LiveVerifier | null } {
  if (config.redoVerify && pages.needsBackups) throw needsAllPages();
  const leavesOut = (rec: WalRecord, reason: unknown): boolean => {
    const at = formatLsn(rec.startLsn);
    if (!config.leaveOut.includes(at)) return false;
    logger.warn({ lsn: at, reason: errorMessage(reason) }, `the record at ${at} is left out, as requested`);
    return true;
  };
  const verifier = config.redoVerify ? verifierOf(pages, logger) : null;
  const ingester = new Ingester(pages, {
    secret: loadFileSecret(config.secretFile),
    check: verifier,
    leavesOut,
    skipsCopy: (rec) => leavesOut(rec, 'it copies a database'),
  });
  return { ingester, verifier };
}

function verifierOf(pages: PageStore, logger: Logger): LiveVerifier {
  logger.warn('redo_verify is on: every record is replayed and compared as it arrives');
  return new LiveVerifier(pages, {
    redo: pages.redoContext,
    // One log entry per line: an entry's text is escaped, and this report must be readable.
    onMismatch: (lines) => lines.forEach((line) => logger.error(line)),
  });
}
