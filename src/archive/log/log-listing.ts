/** The listing of an archive: which WAL segments and pieces exist at the destination. */
import { lsn, type Lsn } from '../../engine/lsn.js';
import { stretchOf, TAIL, walName, WALS, walStart, type SegmentForm, type Stretch } from '../format/names.js';
import type { VolumeStore } from '../format/volume.js';

/** WAL without a gap: whole segments, then pieces. */
export interface LogRun {
  readonly wholeUpTo: Lsn;
  readonly pieces: readonly Stretch[];
  readonly end: Lsn;
}

interface ListingOptions {
  /** Segments before the one of this LSN are left out. */
  readonly from?: Lsn;
  /** Names of objects that count as absent. */
  readonly without?: { has(name: string): boolean };
}

export class LogListing {
  /** The end of the last object, even if WAL is missing before it. */
  farthest = lsn(0);
  private readonly segments = new Set<Lsn>();
  private readonly pieces: Stretch[] = [];

  private constructor(private readonly form: SegmentForm) {}

  /** Throws the same errors as VolumeStore. */
  static async read(
    store: VolumeStore,
    form: SegmentForm,
    { from = lsn(0), without }: ListingOptions,
  ): Promise<LogListing> {
    const listing = new LogListing(form);
    const after = from < form.segmentSize ? undefined : walName(from - form.segmentSize, form);
    // A piece is deleted after its replacement, a larger piece or the segment, is written. One listing may
    // miss both; the next one has the replacement.
    for (const pages of [store.list(TAIL), store.list(TAIL), store.list(WALS, after)])
      for await (const page of pages)
        for (const { name, bytes } of page) listing.record(name, bytes > 0 && !without?.has(name));
    return listing;
  }

  /** Follows the WAL from the beginning of the segment of `at` to the first gap. */
  from(at: Lsn): LogRun {
    const { segmentSize } = this.form;
    let wholeUpTo = lsn(at - (at % segmentSize));
    while (this.segments.has(wholeUpTo)) wholeUpTo = lsn(wholeUpTo + segmentSize);
    const pieces = chainOf(wholeUpTo, this.pieces);
    return { wholeUpTo, pieces, end: pieces.at(-1)?.end ?? wholeUpTo };
  }

  private record(name: string, isUsable: boolean): void {
    const begin = walStart(name, this.form);
    const stretch = begin === null ? stretchOf(name) : { begin, end: lsn(begin + this.form.segmentSize) };
    if (!stretch) return;
    this.farthest = lsn(Math.max(this.farthest, stretch.end));
    if (!isUsable) return;
    if (begin === null) this.pieces.push(stretch);
    else this.segments.add(begin);
  }
}

/** Chooses the stored pieces that lead farthest from `begin` without a gap, leaving out redundant ones. */
export function chainOf(begin: Lsn, stored: readonly Stretch[]): Stretch[] {
  const chain: Stretch[] = [];
  for (let at = begin; ;) {
    const next = stored
      .filter((piece) => piece.begin <= at && piece.end > at)
      .reduce<Stretch | null>((best, piece) => (best && best.end >= piece.end ? best : piece), null);
    if (!next) return chain;
    chain.push(next);
    at = lsn(next.end);
  }
}
