/**
 * Page versions on their way into a batch. Consecutive deltas of one page become delta runs (values.ts). Rows
 * enter in the order of their keys: RocksDB's memtable inserts a key that follows the one before it directly,
 * but has to search for any other, so this saves a search for each further version of a page that the batch
 * changes.
 */
import type { Lsn } from '../../lsn.js';
import {
  NONE,
  PendingVersions,
  type BatchBytes,
  type PageState,
  type PageStates,
} from './pending-versions.js';
import { COLD_PAGE_DELTAS, type ChangeList } from '../rows/changes.js';
import {
  FIRST_DELTA_KIND,
  Kind,
  PAGENO_BYTES,
  slruNumber,
  SlruVersionKey,
  type VersionedKey,
} from '../rows/keys.js';
import type { RocksBatch } from '../rows/rocks.js';
import {
  fitsRun,
  fitsSpan,
  RUN_BYTES_MAX,
  RUN_DELTAS_MAX,
  runHeadLength,
  writeRunEntry,
  writeRunHead,
} from '../rows/values.js';
import type { SlruName } from '../../page/slru.js';
import { HEAVY } from '../../policies/images.js';
import { rowWeight, type ChainWeights } from './chain-weights.js';

/** An object with numbered pages: a fork or an SLRU. */
export interface PageOwner {
  /** Sort position among the owners in a batch. Two owners may have the same one. */
  readonly order: number;
  /** Deltas from before and after a change of this number never share a delta run. */
  readonly era: number;
  /** Pages with versions that are not in the batch yet. For VersionPuts only. */
  readonly touched: PageState[];
  /** The states of its pages, from which idle ones are released. */
  readonly pages: PageStates | null;
  /** Null if garbage collection is to visit each page that changes. */
  readonly weights: ChainWeights | null;
  /** No page from this one on had a version before this batch. */
  readonly newFrom: number;
  /** Key of one page's versions, valid until the next call. */
  versionKey(pageno: number): VersionedKey;
  /**
   * Counts rows that are added to a page's chain, or that begin a new one. Returns true if the page must be listed for
   * its size (chain-sizes.ts).
   */
  countChain(pageno: number, bytes: number, hasBase: boolean): boolean;
  /** Called when all pending versions are in the batch. */
  flushed(): void;
}

/** Beyond the order of any fork. */
const SLRU_ORDER = 2 ** 40;

class SlruOwner implements PageOwner {
  readonly era = 0;
  readonly order: number;
  readonly touched: PageState[] = [];
  readonly pages = null;
  readonly weights = null;
  readonly newFrom = Infinity;
  private readonly key = new SlruVersionKey();

  constructor(private readonly slru: SlruName) {
    this.order = SLRU_ORDER + slruNumber(slru);
  }

  versionKey(pageno: number): SlruVersionKey {
    return this.key.setPage(this.slru, pageno);
  }

  countChain(): boolean {
    return true;
  }

  flushed(): void {}
}

export class VersionPuts {
  /** Owners with pending versions. */
  private readonly owners: PageOwner[] = [];
  private readonly slrus = new Map<SlruName, SlruOwner>();
  private readonly versions = new PendingVersions();
  private readonly span = new Span(this.versions);

  constructor(
    private readonly bytes: BatchBytes,
    private readonly changes: ChangeList,
    /** Told of each page whose chain is heavy. Returns false to leave that page to garbage collection. */
    private readonly onHeavy: (owner: PageOwner, state: PageState, weight: number) => boolean,
  ) {}

  /**
   * `value`: the position of its bytes, which must stay there until flush(). `at` is not before that of any
   * version put earlier.
   */
  page(owner: PageOwner, state: PageState, at: Lsn, kind: number, value: number, length: number): void {
    const { versions } = this;
    const newest = state.pending;
    if (newest === NONE) {
      if (owner.touched.length === 0) this.owners.push(owner);
      owner.touched.push(state);
    } else if (at === versions.at(newest) && kind >= versions.kind(newest)) {
      this.insert(newest, at, kind, owner.era, value, length);
      return;
    }
    state.pending = versions.add(at, kind, owner.era, value, length, newest);
  }

  slru(slru: SlruName, state: PageState, at: Lsn, kind: number, value: number, length: number): void {
    let owner = this.slrus.get(slru);
    if (!owner) this.slrus.set(slru, (owner = new SlruOwner(slru)));
    this.page(owner, state, at, kind, value, length);
  }

  flush(batch: RocksBatch): void {
    this.owners.sort((a, b) => a.order - b.order);
    const { changes } = this;
    for (const owner of this.owners) {
      const { bytes, nameLength } = owner.versionKey(0);
      changes.beginPages(bytes, nameLength - PAGENO_BYTES);
      for (const key of inOrder(owner.touched)) {
        const state = owner.touched[key % TOUCHED_MAX]!;
        if (this.putPage(batch, owner, state)) changes.page(state.pageno);
        state.pending = NONE;
        owner.pages?.release(state);
      }
      changes.endPages();
      owner.touched.length = 0;
      owner.flushed();
    }
    this.owners.length = 0;
    this.versions.clear();
  }

  forget(): void {
    for (const owner of this.owners) {
      for (const state of owner.touched) state.pending = NONE;
      owner.touched.length = 0;
    }
    this.owners.length = 0;
    this.versions.clear();
  }

  /**
   * Inserts another version of the page of `newest`, after those of the same LSN that have a lower kind.
   * Replaces a version with the same key.
   */
  private insert(newest: number, at: Lsn, kind: number, era: number, value: number, length: number): void {
    const { versions } = this;
    let before = newest;
    while (versions.kind(before) < kind) {
      const older = versions.older(before);
      if (older === NONE || versions.at(older) !== at || versions.kind(older) > kind) break;
      before = older;
    }
    if (versions.kind(before) === kind) versions.setValue(before, value, length);
    else versions.setOlder(before, versions.add(at, kind, era, value, length, versions.older(before)));
  }

  /**
   * Puts a page's pending versions. Returns true if garbage collection is to visit the page: a new base version
   * may have made older rows obsolete, there are so many deltas that an image is worth its space, or the chain may
   * be too large.
   */
  private putPage(batch: RocksBatch, owner: PageOwner, state: PageState): boolean {
    const { versions, bytes, span } = this;
    const { pageno, pending } = state;
    const key = owner.versionKey(pageno);
    // These three count from the newest base version on.
    let chainBytes = 0;
    let deltas = 0;
    let weight = 0;
    let hasBase = false;
    let hasGarbage = false;
    for (let from = pending; from !== NONE;) {
      const { oldest, count, valueBytes } = span.from(from);
      if (!hasBase) chainBytes += key.bytes.length + (count === 1 ? 0 : runHeadLength(count)) + valueBytes;
      if (versions.kind(from) < FIRST_DELTA_KIND) {
        hasGarbage ||= pageno < owner.newFrom || versions.older(from) !== NONE;
        hasBase = true;
      } else if (!hasBase) {
        deltas += count;
        weight += rowWeight(valueBytes);
      }
      if (count === 1) {
        const value = bytes.view(versions.value(from), versions.length(from));
        batch.put(key.set(versions.at(from), versions.kind(from)), value);
      } else {
        this.putRun(batch, key, from);
      }
      from = versions.older(oldest);
    }
    const { weights } = owner;
    if (weights === null) return true;
    const isLarge = owner.countChain(pageno, chainBytes, hasBase);
    weight = hasBase ? weights.set(pageno, weight) : weights.add(pageno, weight, versions.at(pending));
    if (weight < HEAVY || this.onHeavy(owner, state, weight))
      return isLarge || hasGarbage || deltas >= COLD_PAGE_DELTAS;
    weights.set(pageno, 0);
    return true;
  }

  /** Puts the delta run of `span`. It is assembled in the same memory as its values, where copying is fastest. */
  private putRun(batch: RocksBatch, key: VersionedKey, newest: number): void {
    const { versions, bytes } = this;
    const { oldest, count, valueBytes } = this.span;
    const first = versions.at(oldest);
    const length = runHeadLength(count) + valueBytes;
    const run = bytes.reserve(length);
    const { memory } = bytes;
    writeRunHead(memory.words, run, count);
    let end = run + length;
    for (let i = count - 1, version = newest; i >= 0; i--, version = versions.older(version)) {
      const valueLength = versions.length(version);
      writeRunEntry(memory.words, run, i, versions.at(version) - first, versions.kind(version), valueLength);
      end -= valueLength;
      memory.copy(end, memory, versions.value(version), valueLength);
    }
    batch.put(key.set(first, Kind.run), bytes.view(run, length));
    bytes.release(run);
  }
}

/**
 * 2^32 pages times this is still an exact number. A batch has only a few megabytes of records, so it touches
 * fewer pages than this.
 */
const TOUCHED_MAX = 2 ** 21;

/**
 * Returns page * TOUCHED_MAX + index, sorted. Two states of one page, from before and after it was forgotten,
 * keep their order. A sort of numbers needs no call for each comparison.
 */
function inOrder(touched: readonly PageState[]): Float64Array {
  const keys = new Float64Array(touched.length);
  for (let i = 0; i < keys.length; i++) keys[i] = touched[i]!.pageno * TOUCHED_MAX + i;
  return keys.sort();
}

/** The versions that go into one row. The object is reused. */
class Span {
  oldest = NONE;
  count = 0;
  /** Total length of their values. */
  valueBytes = 0;

  constructor(private readonly versions: PendingVersions) {}

  /**
   * Selects the delta run whose newest delta is `newest`, or that version alone if it fits no run. The
   * changes of one record are not divided.
   */
  from(newest: number): this {
    const { versions } = this;
    let bytes = versions.length(newest);
    this.take(newest, 1, bytes);
    if (!fitsRun(versions.kind(newest), bytes)) return this;
    const newestAt = versions.at(newest);
    const era = versions.era(newest);
    let count = 1;
    let newer = newest;
    for (let i = versions.older(newest); i !== NONE; newer = i, i = versions.older(i), count++) {
      const at = versions.at(i);
      const length = versions.length(i);
      if (at !== versions.at(newer)) this.take(newer, count, bytes);
      bytes += length;
      const full = bytes > RUN_BYTES_MAX || count === RUN_DELTAS_MAX || !fitsSpan(at, newestAt);
      if (full || versions.era(i) !== era || !fitsRun(versions.kind(i), length)) return this;
    }
    this.take(newer, count, bytes);
    return this;
  }

  private take(oldest: number, count: number, valueBytes: number): void {
    this.oldest = oldest;
    this.count = count;
    this.valueBytes = valueBytes;
  }
}
