/**
 * The pages that are to get an image of their own. An ImagesPolicy decides that for the pages of relations, and a count
 * of deltas for SLRU pages. The queue counts deltas since the last base version for each page, in a bounded amount of
 * memory: after a restart, or when the counts are discarded to free memory, a chain can grow to twice the threshold
 * before it is noticed.
 *
 * An image that is due is written when ingest has nothing else to do. While it is busy only overdue ones are written.
 *
 * Pages that their changes have made due are kept up to date in memory, SLRU pages too, and each delta is applied
 * as it comes: the image that falls due later then costs no reading. Hot
 * pages need nothing else. Unless images are made on demand, the same goes for pages that were initialised by
 * a small record or image.
 */
import type { Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import { applyReplayable } from '../../redo/index.js';
import type { RedoContext } from '../../redo/types.js';
import type { WalRecord } from '../../wal/types.js';
import { applySlruDelta } from '../effects/slru.js';
import type { Fork } from '../versions/forks.js';
import { PageStates, type PageState } from '../versions/pending-versions.js';
import type { PageKey } from '../types.js';
import { applyMapChange } from '../rows/values.js';
import type { SlruName } from '../../page/slru.js';
import { OVERDUE } from '../../policies/images.js';
import type { ImagesPolicy, ImageTime } from '../../policies/types.js';
import type { ImageRules } from './image-policy.js';

/** A page whose image is due. */
export type DuePage = { readonly chain: PageState } &
  /** `isCold`: a read or its weight has made it due, so nothing suggests that it will change again soon. */
  (
    | { readonly kind: 'page'; readonly key: PageKey; readonly isCold?: true }
    | { readonly kind: 'slru'; readonly slru: SlruName; readonly pageno: number }
  );

const MAX_KNOWN_PAGES = 200_000;
/** How many pages may be due while ingest is busy. Beyond that, images are written with each batch. */
const MAX_DUE = 20_000;
/** Pages kept in memory: 64 MiB. An evicted page costs a read of its chain when its next image is due. */
const MAX_KEPT_PAGES = 8192;
/**
 * A larger record that initialises a page (from COPY, say), or a larger image, fills the page. Few changes
 * will follow, so keeping the page in memory would be wasted.
 */
const FULL_PAGE_RECORD = BLCKSZ / 2;

export class ImageQueue {
  private due = new Fifo<DuePage>();
  private overdue = new Fifo<DuePage>();
  private round = 0;
  private readonly known = { pages: 0 };
  private readonly slrus = new Map<SlruName, PageStates>();
  private readonly policy: ImagesPolicy;
  /** The argument of each call of onChange(), which is too frequent for new objects. */
  private readonly changed = { spcOid: 0, dbOid: 0, relNumber: 0, fork: 0, blkno: 0, changes: 0 };
  private readonly isLazy: boolean;
  private readonly isOnDemand: boolean;
  private readonly slruDeltas: number;
  private readonly slruOverdue: number;
  /** Chains whose page is kept, in a ring; the hand frees the first one not used since it last came by. */
  private readonly kept: PageState[] = [];
  private hand = 0;
  /** Buffers of evicted or restarted chains, for reuse: freeing them would fragment the memory. */
  private readonly spare: Buffer[] = [];

  constructor(
    { images, coalesce }: ImageRules,
    private readonly redo: RedoContext,
  ) {
    this.policy = images;
    this.isLazy = coalesce.kind === 'lazy';
    this.isOnDemand = coalesce.kind === 'demand';
    this.slruDeltas = 'slruDeltas' in coalesce ? coalesce.slruDeltas : 1;
    this.slruOverdue = this.slruDeltas * OVERDUE[coalesce.kind];
  }

  get length(): number {
    return this.due.length + this.overdue.length;
  }

  /** Returns the page's state. Valid until trim() or forget(). */
  page(fork: Fork, blkno: number): PageState {
    return (fork.pages = this.states(fork.pages)).at(blkno);
  }

  /** Like page(). */
  slruPage(slru: SlruName, pageno: number): PageState {
    const states = this.states(this.slrus.get(slru) ?? null);
    this.slrus.set(slru, states);
    return states.at(pageno);
  }

  /** Frees memory if necessary. No versions may be pending. */
  trim(): void {
    if (this.known.pages > MAX_KNOWN_PAGES) this.purge();
  }

  /** Registers a record of `stored` bytes that changed the page, or initialised it. */
  recordDelta(fork: Fork, chain: PageState, initialises: boolean, stored: number): void {
    if (this.isLazy) return;
    if (initialises) this.base(chain);
    this.pageDelta(fork, chain);
    if (initialises && this.keepsNew(stored)) this.keep(chain, this.blank());
  }

  /**
   * Must follow recordDelta() if the page is kept. The record has passed assertReplayable(), and references
   * the page at `index`.
   */
  replay(chain: PageState, rec: WalRecord, index: number): void {
    try {
      applyReplayable(chain.page!, rec, rec.blocks[index]!, this.redo);
      chain.version = rec.endLsn;
      chain.used = true;
    } catch {
      // The delta is stored as it came; a read of the page reports why it cannot be rebuilt.
      this.drop(chain);
    }
  }

  /** Whether a page whose base has this many bytes is kept from then on. */
  private keepsNew(bytes: number): boolean {
    return !this.isLazy && !this.isOnDemand && bytes <= FULL_PAGE_RECORD;
  }

  /** When a page is to get an image because a read has built it from this many deltas. */
  afterRead(key: PageKey, deltas: number): ImageTime {
    if (deltas <= 0 || this.length >= MAX_DUE) return 'later';
    const { spcOid, dbOid, relNumber, fork, blkno } = key;
    return this.policy.onRead?.({ spcOid, dbOid, relNumber, fork, blkno, deltas }) ?? 'later';
  }

  /** Queues the image of a page that has been read. */
  want(fork: Fork, blkno: number, when: ImageTime): void {
    const chain = this.page(fork, blkno);
    this.enqueue({ kind: 'page', chain, key: keyOf(fork, chain), isCold: true }, when);
  }

  /** Queues the image of a page with a heavy chain. Returns false if the policy writes none for that reason. */
  heavy(fork: Fork, chain: PageState, weight: number): boolean {
    const key = keyOf(fork, chain);
    const when = this.policy.onHeavy?.({ ...key, weight }) ?? 'later';
    this.enqueue({ kind: 'page', chain, key, isCold: true }, when);
    return when !== 'later';
  }

  /** Records a change of a visibility map page, as stored under `kind`. */
  mapDelta(fork: Fork, chain: PageState, at: Lsn, kind: number, value: Buffer): void {
    if (this.isLazy) return;
    this.pageDelta(fork, chain);
    if (!chain.page) return;
    // Readers apply one record's changes of a page in the order of the kinds, not in the order in which they
    // come here.
    if (chain.version === at) this.drop(chain);
    else this.change(chain, at, (page) => applyMapChange(page, kind, value));
  }

  slruDelta(slru: SlruName, chain: PageState, at: Lsn, parts: readonly Buffer[]): void {
    if (this.isLazy) return;
    const deltas = ++chain.deltas;
    if (deltas === this.slruDeltas || deltas === this.slruOverdue)
      this.enqueue(
        { kind: 'slru', chain, slru, pageno: chain.pageno },
        deltas === this.slruOverdue ? 'now' : 'idle',
      );
    if (!chain.page) return;
    if (chain.version === at) this.drop(chain);
    else
      this.change(chain, at, (page) => {
        for (const part of parts) applySlruDelta(page, part);
      });
  }

  /** Records that the SLRU page is all zeros from `at` on. */
  slruZero(chain: PageState, at: Lsn): void {
    this.base(chain);
    if (this.isLazy) return;
    this.keep(chain, this.blank());
    chain.version = at;
  }

  /** Records that the page has a new base version. */
  base(chain: PageState): void {
    this.drop(chain);
    chain.deltas = 0;
    chain.isWanted = false;
  }

  /** Records that the page has a new image, of `stored` bytes in the store. */
  pageImage(chain: PageState, page: Readonly<Buffer>, stored: number, at: Lsn): void {
    this.base(chain);
    if (!this.keepsNew(stored)) return;
    this.keep(chain, this.copyOf(page));
    chain.version = at;
  }

  /** The page as it is kept, null if it is not. A view: use it before the next record. */
  keptPage(fork: Fork, blkno: number): { page: Buffer; version: Lsn } | null {
    return this.keptAmong(fork.pages, blkno);
  }

  /** Like keptPage(). */
  keptSlruPage(slru: SlruName, pageno: number): { page: Buffer; version: Lsn } | null {
    return this.keptAmong(this.slrus.get(slru) ?? null, pageno);
  }

  /**
   * An image of the page as of `version` has been written: the chain begins again, on a page that is kept
   * from now on.
   */
  coalesced(fork: Fork, blkno: number, page: Readonly<Buffer>, version: Lsn): void {
    this.startedOver(this.page(fork, blkno), page, version);
  }

  slruCoalesced(slru: SlruName, pageno: number, page: Readonly<Buffer>, version: Lsn): void {
    this.startedOver(this.slruPage(slru, pageno), page, version);
  }

  private startedOver(chain: PageState, page: Readonly<Buffer>, version: Lsn): void {
    chain.deltas = 0;
    chain.isWanted = false;
    if (chain.page === null) this.keep(chain, this.copyOf(page));
    chain.version = version;
  }

  /** Takes up to `max` pages, the longest waiting first. */
  take(max: number): DuePage[] {
    const taken = this.takeOverdue(max);
    while (taken.length < max && this.due.length > 0) this.takeDue(taken);
    return taken;
  }

  /** Takes up to `max` pages that cannot wait for an idle moment. */
  takeOverdue(max: number): DuePage[] {
    const taken: DuePage[] = [];
    while (taken.length < max && this.overdue.length > 0) {
      const page = this.overdue.shift()!;
      if (page.chain.isWanted) taken.push(page);
    }
    while (taken.length < max && this.due.length > MAX_DUE) this.takeDue(taken);
    return taken;
  }

  private takeDue(taken: DuePage[]): void {
    const page = this.due.shift()!;
    page.chain.due = false;
    if (page.chain.isWanted) taken.push(page);
  }

  forget(): void {
    this.due = new Fifo();
    this.overdue = new Fifo();
    this.slrus.clear();
    this.purge();
  }

  private keptAmong(states: PageStates | null, pageno: number): { page: Buffer; version: Lsn } | null {
    const chain = states?.round === this.round ? states.find(pageno) : undefined;
    return chain?.page ? { page: chain.page, version: chain.version } : null;
  }

  /** Changes a page that is kept, as replay() does. */
  private change(chain: PageState, at: Lsn, apply: (page: Buffer) => void): void {
    try {
      apply(chain.page!);
      chain.version = at;
      chain.used = true;
    } catch {
      this.drop(chain);
    }
  }

  private pageDelta(fork: Fork, chain: PageState): void {
    const { changed } = this;
    changed.spcOid = fork.spcOid;
    changed.dbOid = fork.dbOid;
    changed.relNumber = fork.relNumber;
    changed.fork = fork.fork;
    changed.blkno = chain.pageno;
    changed.changes = ++chain.deltas;
    const when = this.policy.onChange(changed);
    if (when !== 'later') this.enqueue({ kind: 'page', chain, key: keyOf(fork, chain) }, when);
  }

  private enqueue(page: DuePage, when: ImageTime): void {
    if (when === 'later') return;
    const { chain } = page;
    chain.isWanted = true;
    if (when === 'now') this.overdue.push(page);
    else if (!chain.due) {
      chain.due = true;
      this.due.push(page);
    }
  }

  private states(before: PageStates | null): PageStates {
    return before?.round === this.round ? before : new PageStates(this.round, this.known);
  }

  /** A zeroed page. */
  private blank(): Buffer {
    return this.pageBuffer().fill(0);
  }

  private copyOf(page: Readonly<Buffer>): Buffer {
    const own = this.pageBuffer();
    page.copy(own);
    return own;
  }

  /** Returns a buffer for a page, with any content. */
  private pageBuffer(): Buffer {
    return this.spare.pop() ?? Buffer.allocUnsafeSlow(BLCKSZ);
  }

  /** Stops keeping the page. */
  private drop(chain: PageState): void {
    if (chain.page === null) return;
    if (this.spare.length < MAX_KEPT_PAGES) this.spare.push(chain.page);
    chain.page = null;
  }

  private keep(chain: PageState, page: Buffer): void {
    chain.page = page;
    chain.used = true;
    if (this.kept.length < MAX_KEPT_PAGES) {
      this.kept.push(chain);
      return;
    }
    for (;;) {
      const candidate = this.kept[this.hand]!;
      if (candidate.page === null || !candidate.used) {
        this.drop(candidate);
        this.kept[this.hand] = chain;
        this.hand = (this.hand + 1) % MAX_KEPT_PAGES;
        return;
      }
      candidate.used = false;
      this.hand = (this.hand + 1) % MAX_KEPT_PAGES;
    }
  }

  private purge(): void {
    for (const chain of this.kept) this.drop(chain);
    this.kept.length = 0;
    this.hand = 0;
    this.round++;
    this.known.pages = 0;
  }
}

function keyOf({ spcOid, dbOid, relNumber, fork }: Fork, { pageno }: PageState): PageKey {
  return { spcOid, dbOid, relNumber, fork, blkno: pageno };
}

/** The slots of removed entries are freed when there are this many, and at least as many as are waiting. */
const GONE_MIN = 1024;

/** A first-in, first-out queue whose operations cost the same at any length. */
export class Fifo<T> {
  private waiting: (T | undefined)[] = [];
  /** Index of the first entry. */
  private head = 0;

  get length(): number {
    return this.waiting.length - this.head;
  }

  push(one: T): void {
    this.waiting.push(one);
  }

  shift(): T | undefined {
    const first = this.waiting[this.head];
    if (this.length === 0) return undefined;
    this.waiting[this.head++] = undefined;
    if (this.head >= GONE_MIN && this.head * 2 >= this.waiting.length) {
      this.waiting = this.waiting.slice(this.head);
      this.head = 0;
    }
    return first;
  }
}
