/**
 * The memory of an ingest batch: page versions that are not in RocksDB's batch yet, their bytes, and the
 * state of their pages.
 */
import type { Lsn } from '../../lsn.js';
import { Memory } from '../../wal/memory.js';

/** The index that means "no version". */
export const NONE = -1;

const VERSIONS = 16 * 1024;

/**
 * Page versions by number; each is linked to an older one of its page, in the order of their keys. Columns
 * instead of objects, for the same reason as BatchBytes.
 */
export class PendingVersions {
  private count = 0;
  private lsns = new Float64Array(VERSIONS);
  private kinds = new Uint8Array(VERSIONS);
  private eras = new Uint32Array(VERSIONS);
  private values = new Uint32Array(VERSIONS);
  private lengths = new Uint32Array(VERSIONS);
  private links = new Int32Array(VERSIONS);

  /** `value` and `length`: the position of its bytes in BatchBytes. */
  add(at: Lsn, kind: number, era: number, value: number, length: number, older: number): number {
    const i = this.count++;
    if (i === this.lsns.length) this.grow();
    this.lsns[i] = at;
    this.kinds[i] = kind;
    this.eras[i] = era;
    this.values[i] = value;
    this.lengths[i] = length;
    this.links[i] = older;
    return i;
  }

  at(i: number): Lsn {
    return this.lsns[i] as Lsn;
  }

  kind(i: number): number {
    return this.kinds[i]!;
  }

  era(i: number): number {
    return this.eras[i]!;
  }

  value(i: number): number {
    return this.values[i]!;
  }

  length(i: number): number {
    return this.lengths[i]!;
  }

  older(i: number): number {
    return this.links[i]!;
  }

  setValue(i: number, value: number, length: number): void {
    this.values[i] = value;
    this.lengths[i] = length;
  }

  setOlder(i: number, older: number): void {
    this.links[i] = older;
  }

  clear(): void {
    this.count = 0;
  }

  private grow(): void {
    this.lsns = longer(this.lsns, new Float64Array(this.lsns.length * 2));
    this.kinds = longer(this.kinds, new Uint8Array(this.kinds.length * 2));
    this.eras = longer(this.eras, new Uint32Array(this.eras.length * 2));
    this.values = longer(this.values, new Uint32Array(this.values.length * 2));
    this.lengths = longer(this.lengths, new Uint32Array(this.lengths.length * 2));
    this.links = longer(this.links, new Int32Array(this.links.length * 2));
  }
}

function longer<T extends { set(from: T): void }>(from: T, to: T): T {
  to.set(from);
  return to;
}

const BYTES = 1024 * 1024;
/** A buffer up to this size is kept from batch to batch; a larger one is freed. */
const BYTES_KEPT = 32 * 1024 * 1024;

/**
 * The bytes of a batch's records and values, back to back in one buffer. Small objects that live as long as a
 * batch would be copied by the garbage collector again and again.
 */
export class BatchBytes {
  /** Replaced by a larger one when it fills up, so do not keep a reference. */
  memory = new Memory(Buffer.allocUnsafeSlow(BYTES));
  private end = 0;

  /** Copies the bytes, and returns their position in `memory`. */
  put(bytes: Uint8Array): number {
    const at = this.reserve(bytes.length);
    this.memory.bytes.set(bytes, at);
    return at;
  }

  /** Reserves `length` uninitialised bytes, and returns their position. */
  reserve(length: number): number {
    const at = this.end;
    if (at + length > this.memory.bytes.length) this.grow(at + length);
    this.end = at + length;
    return at;
  }

  /** Frees the bytes from `at` on. */
  release(at: number): void {
    this.end = at;
  }

  /** Valid until the next call of put() or reserve(). */
  view(at: number, length: number): Buffer {
    return this.memory.bytes.subarray(at, at + length);
  }

  clear(): void {
    this.end = 0;
    if (this.memory.bytes.length > BYTES_KEPT) this.memory = new Memory(Buffer.allocUnsafeSlow(BYTES));
  }

  private grow(needed: number): void {
    const grown = Buffer.allocUnsafeSlow(Math.max(needed, this.memory.bytes.length * 2));
    this.memory.bytes.copy(grown, 0, 0, this.end);
    this.memory = new Memory(grown);
  }
}

/**
 * Ingest's state of a page: its versions that are in no batch yet (version-puts.ts) and its deltas since the
 * last base (image-queue.ts), in one place because each record asks for both.
 */
export class PageState {
  /** Number of the newest version that is not in the batch yet. For VersionPuts only. */
  pending = NONE;
  /** Deltas since the last base. This and the following fields are for ImageQueue only. */
  deltas = 0;
  /** The page as of `version`, if it is kept. */
  page: Buffer | null = null;
  version = 0 as Lsn;
  /** Used since the hand of the clock algorithm last came by. */
  used = false;
  /** Whether the page is queued for an image. */
  due = false;
  /** An image was asked for, and the page has not received a base version since. */
  isWanted = false;

  constructor(readonly pageno: number) {}

  /** True when the state holds nothing and can be dropped. */
  get isIdle(): boolean {
    return this.pending === NONE && this.deltas === 0 && !this.isWanted && this.page === null;
  }
}

/** Pages of one fork or SLRU; `round` identifies those from before the last purge of the queue. */
export class PageStates {
  private readonly byPage = new Map<number, PageState>();
  /** Consecutive records mostly change the same page. */
  private latest: PageState | null = null;

  /** `all` counts the pages of all owners. */
  constructor(
    readonly round: number,
    private readonly all: { pages: number },
  ) {}

  find(pageno: number): PageState | undefined {
    return this.byPage.get(pageno);
  }

  at(pageno: number): PageState {
    if (this.latest?.pageno === pageno) return this.latest;
    let state = this.byPage.get(pageno);
    if (state === undefined) {
      state = new PageState(pageno);
      this.byPage.set(pageno, state);
      this.all.pages++;
    }
    return (this.latest = state);
  }

  /** Forgets the page, if its state is idle. */
  release(state: PageState): void {
    if (!state.isIdle || this.byPage.get(state.pageno) !== state) return;
    this.byPage.delete(state.pageno);
    this.latest = null;
    this.all.pages--;
  }
}
