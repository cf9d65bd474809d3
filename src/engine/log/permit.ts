/**
 * A permit lets another thread append to a WAL, sync and acknowledge on its own. The owner
 * learns of new WAL through shared memory, and can recall the permit at any moment without waiting, even if a
 * sync hangs.
 *
 * One shared word arbitrates between the two threads. The appender changes it from IDLE to WRITING before it
 * touches the file, and back after it has synced and published the WAL. It may acknowledge only if both
 * changes succeed. The owner sets the word to RECALLED, and then takes the published WAL. So before the owner
 * answers a promise, it has all WAL that was, or ever will be, acknowledged under this permit. A write that was
 * in progress may still reach the file, so the owner abandons that file.
 */
import { lsn, maxAlign, type Lsn } from '../lsn.js';
import { encodeLogFrame, FRAME_OVERHEAD, FrameType, MAX_PAYLOAD } from './format.js';
import { SyncTimes } from './sync-times.js';

/** The position at which the next frame is written. */
export interface OpenEnd {
  readonly file: string;
  readonly salt: number;
  readonly offset: number;
  /** A write must begin before this offset; after it, a new file is due. */
  readonly limit: number;
  readonly end: Lsn;
}

/** Everything that an appender needs. It can be posted to a thread. */
export interface PermitTerms extends OpenEnd {
  readonly control: SharedArrayBuffer;
  /** Created by newRing(). Successive permits to the same appender may reuse it. */
  readonly ring: SharedArrayBuffer;
  /** The memory of the owner's SyncTimes. */
  readonly syncTimes: SharedArrayBuffer;
}

/** WAL that an appender has made durable. */
export interface Written {
  readonly bytes: Buffer;
  /** The payload of each DATA frame that holds them. */
  readonly frames: readonly number[];
  readonly commitLsn: Lsn;
  readonly syncs: number;
  readonly lastSyncMs: number;
}

/** The appender's own access to the file. Both throw the file system's errors. */
export interface PermitDisk {
  /** Returns the number of bytes written. */
  writev(buffers: Buffer[], position: number): number;
  datasync(): void;
}

// The control block: two 64-bit LSNs, then 32-bit words.
const COMMIT = 0;
const APPLIED = 1;
const STATE = 4;
const PUBLISHED = 5;
const TAKEN = 6;
const WAKE = 7;
const SYNCS = 8;
const SYNC_US = 9;
const CONTROL_BYTES = 40;

const IDLE = 0;
const WRITING = 1;
const RECALLED = 2;

/**
 * The ring holds entries of a length and a frame's payload. The last entry of a lap extends into spare space
 * at the end. Payloads begin at multiples of eight: V8 copies into shared memory byte by byte otherwise.
 */
const RING_BYTES = 4 * 1024 * 1024;
const LENGTH_BYTES = 8;
/** The owner is woken when this much waits for it, so that the ring does not fill. */
const WAKE_BYTES = 256 * 1024;
/** Positions in the ring only grow, and must fit into 32 bits. */
const POSITION_MAX = 2 ** 30;

export const newRing = (): SharedArrayBuffer =>
  new SharedArrayBuffer(RING_BYTES + LENGTH_BYTES + MAX_PAYLOAD);

/** Returns the position of the entry after the one at `position`. */
function positionAfter(position: number, length: number): number {
  return Math.min(
    position + LENGTH_BYTES + maxAlign(length),
    position - (position % RING_BYTES) + RING_BYTES,
  );
}

/** The owner's side. */
export class Permit {
  readonly terms: PermitTerms;
  private readonly words: Int32Array;
  private readonly lsns: BigInt64Array;
  private readonly ring: Buffer;
  private taken = 0;
  private syncs = 0;

  constructor(end: OpenEnd, ring: SharedArrayBuffer, syncTimes = new SyncTimes()) {
    const control = new SharedArrayBuffer(CONTROL_BYTES);
    this.terms = { ...end, control, ring, syncTimes: syncTimes.memory };
    this.words = new Int32Array(control);
    this.lsns = new BigInt64Array(control, 0, 2);
    this.ring = Buffer.from(ring);
  }

  /** Returns the WAL that was published since the last call; null if there is none. */
  take(): Written | null {
    const { words, ring } = this;
    const published = Atomics.load(words, PUBLISHED);
    if (published === this.taken) return null;
    const frames: number[] = [];
    const copied = Buffer.allocUnsafe(published - this.taken + MAX_PAYLOAD * this.lapsUpTo(published));
    let filled = 0;
    while (this.taken < published) {
      const at = (this.taken % RING_BYTES) + LENGTH_BYTES;
      const length = ring.readUInt32LE(at - LENGTH_BYTES);
      copied.fill(ring.subarray(at, at + length), filled, (filled += length)); // copy() would go byte by byte
      frames.push(length);
      this.taken = positionAfter(this.taken, length);
    }
    Atomics.store(words, TAKEN, published);
    const before = this.syncs;
    this.syncs = Atomics.load(words, SYNCS);
    return {
      bytes: copied.subarray(0, filled),
      frames,
      commitLsn: lsn(Number(Atomics.load(this.lsns, COMMIT))),
      syncs: this.syncs - before,
      lastSyncMs: Atomics.load(words, SYNC_US) / 1000,
    };
  }

  /**
   * Asks the appender for one wake-up after its next write. Call take() afterwards: that write may already
   * have happened.
   */
  wantWake(): void {
    Atomics.store(this.words, WAKE, 1);
  }

  /** Sets the applied LSN that the appender's acknowledgements carry. */
  setApplied(at: Lsn): void {
    Atomics.store(this.lsns, APPLIED, BigInt(at));
  }

  /**
   * Ends the permit. Call take() afterwards. Returns false if a write is in progress or has failed; the file
   * must then be abandoned.
   */
  recall(): boolean {
    return Atomics.exchange(this.words, STATE, RECALLED) === IDLE;
  }

  private lapsUpTo(position: number): number {
    return Math.floor(position / RING_BYTES) - Math.floor(this.taken / RING_BYTES);
  }
}

/** The appender's side. */
export class PermittedEnd {
  /** End of the WAL; durable. */
  end: Lsn;
  private offset: number;
  private published = 0;
  private readonly syncTimes: SyncTimes;
  private readonly words: Int32Array;
  private readonly lsns: BigInt64Array;
  private readonly ring: Buffer;

  constructor(
    private readonly terms: PermitTerms,
    private readonly disk: PermitDisk,
  ) {
    this.end = terms.end;
    this.syncTimes = new SyncTimes(terms.syncTimes);
    this.offset = terms.offset;
    this.words = new Int32Array(terms.control);
    this.lsns = new BigInt64Array(terms.control, 0, 2);
    this.ring = Buffer.from(terms.ring);
  }

  get appliedLsn(): Lsn {
    return Number(Atomics.load(this.lsns, APPLIED)) as Lsn;
  }

  /**
   * Appends and syncs. Returns true if the WAL up to `end` may be acknowledged. If it returns false or throws
   * the disk's error, the permit is over and the owner must write the bytes.
   */
  append(begin: Lsn, bytes: Buffer, commitLsn: Lsn): boolean {
    const { words, offset } = this;
    if (begin !== this.end || offset >= this.terms.limit || !this.hasSpace(bytes.length)) return false;
    if (Atomics.compareExchange(words, STATE, IDLE, WRITING) !== IDLE) return false;
    const buffers: Buffer[] = [];
    let position = this.published;
    let fileBytes = 0;
    for (let from = 0; from < bytes.length; from += MAX_PAYLOAD) {
      const payload = bytes.length > MAX_PAYLOAD ? bytes.subarray(from, from + MAX_PAYLOAD) : bytes;
      buffers.push(...encodeLogFrame(FrameType.data, lsn(begin + from), [payload], this.terms.salt, offset));
      this.ring.writeUInt32LE(payload.length, position % RING_BYTES);
      this.ring.set(payload, (position % RING_BYTES) + LENGTH_BYTES);
      position = positionAfter(position, payload.length);
      fileBytes += payload.length + FRAME_OVERHEAD;
    }
    const writeFromMs = performance.now();
    // After a failure the state stays WRITING, so the owner does not trust the file.
    if (this.disk.writev(buffers, offset) < fileBytes) return false;
    const syncFromMs = performance.now();
    this.disk.datasync();
    const syncedMs = performance.now();
    Atomics.store(words, SYNC_US, Math.min(2 ** 31 - 1, (syncedMs - syncFromMs) * 1000));
    Atomics.add(words, SYNCS, 1);
    Atomics.store(this.lsns, COMMIT, BigInt(commitLsn));
    Atomics.store(words, PUBLISHED, position);
    this.published = position;
    this.offset += fileBytes;
    this.end = lsn(begin + bytes.length);
    this.syncTimes.record(this.end, syncedMs - writeFromMs);
    return Atomics.compareExchange(words, STATE, WRITING, IDLE) === WRITING;
  }

  /** Whether the owner must be woken for the last append. */
  takeWake(): boolean {
    const waiting = this.published - Atomics.load(this.words, TAKEN);
    return Atomics.exchange(this.words, WAKE, 0) === 1 || waiting >= WAKE_BYTES;
  }

  private hasSpace(length: number): boolean {
    const until = this.published + maxAlign(length) + LENGTH_BYTES * Math.ceil(length / MAX_PAYLOAD);
    return until - Atomics.load(this.words, TAKEN) <= RING_BYTES && until < POSITION_MAX;
  }
}
