/** The default policy of read-ahead: it follows scans in both directions and PostgreSQL's hints, and accepts neighbours. */
import { checkCount, refuseOthers } from './parameters.js';
import { Scans } from './scans.js';
import type { BlockRequest, Prefetch, ReadAheadPolicy } from './types.js';

/** The blocks that a compute holds for requests that have not come yet: 32 MiB. */
export const AHEAD_BLOCKS = 4096;
export const WINDOW_BLOCKS = 1024;
/** Blocks per fetch for a hint: few enough that the first page arrives soon. */
const HINT_BLOCKS = 32;
/** Files whose runs of hints are remembered. */
const HINTED_FILES_MAX = 1024;
const NOTHING: Prefetch = Object.freeze([]);

export interface ReadAheadParameters {
  /** The largest distance that one scan is read ahead of. Default 1024. With 0 nothing at all is read ahead. */
  readonly windowBlocks?: number;
  /** The sum of the distances of all long scans. Default 2048. */
  readonly sharedBlocks?: number;
}

export function defaultReadAhead({
  windowBlocks = WINDOW_BLOCKS,
  sharedBlocks = AHEAD_BLOCKS / 2,
  ...others
}: ReadAheadParameters = {}): Required<ReadAheadPolicy> {
  refuseOthers('defaultReadAhead', others, 'windowBlocks, sharedBlocks');
  checkCount('defaultReadAhead', 'windowBlocks', windowBlocks, 0, AHEAD_BLOCKS);
  checkCount('defaultReadAhead', 'sharedBlocks', sharedBlocks, 0, AHEAD_BLOCKS);
  if (windowBlocks === 0)
    return {
      onRead: () => NOTHING,
      onHint: () => NOTHING,
      onNeighbours: () => null,
      onReset: () => undefined,
    };
  const scans = new Scans({ windowMax: windowBlocks, windowsMax: sharedBlocks });
  const forward = ({ file, first, count, timeMs, fetchBlocks }: BlockRequest): Prefetch | null => {
    const advance = scans.recordRead(file, first, count, timeMs, fetchBlocks);
    return advance && pieces(advance.first, advance.end, advance.fetchBlocks);
  };
  const backward = (request: BlockRequest): Prefetch =>
    forward(mirrored(request))
      ?.map(({ first, count }) => ({ first: Math.max(0, -first - count), count: Math.min(count, -first) }))
      .filter(({ count }) => count > 0) ?? NOTHING;
  const isInScan = ({ file, first, timeMs }: BlockRequest): boolean => scans.covers(file, first, timeMs);
  const hints = new HintRuns();
  return {
    // PostgreSQL reads backwards one block at a time. Longer reads in that order are the prewarmer's.
    onRead: (request) => forward(request) ?? (request.count === 1 ? backward(request) : NOTHING),
    onHint: (request) => pieces(request.first, hints.endFor(request), HINT_BLOCKS),
    // Two such groups that happen to adjoin are no scan.
    onNeighbours: (request) =>
      (isInScan(request) ? forward(request) : null) ??
      (isInScan(mirrored(request)) ? backward(request) : NOTHING),
    onReset: () => scans.restart(),
  };
}

/** A backward scan is a forward scan of the file's mirror image, in which block n has the number -1 - n. */
function mirrored(request: BlockRequest): BlockRequest {
  return { ...request, file: `-${request.file}`, first: -request.first - request.count };
}

/** pg_prewarm and recovery announce consecutive blocks one by one, and a fetch for each would be slower than a scan. */
class HintRuns {
  private readonly runs = new Map<string, { readonly first: number; end: number }>();

  /** Rounds the end of a hint up, by less than the blocks that were announced just before it. */
  endFor({ file, first, count }: BlockRequest): number {
    const end = first + count;
    const run = this.runs.get(file);
    if (run?.end !== first) {
      if (this.runs.size === HINTED_FILES_MAX) this.runs.clear();
      this.runs.set(file, { first, end });
      return end;
    }
    run.end = end;
    const unit = Math.min(HINT_BLOCKS, 2 ** Math.floor(Math.log2(first - run.first)));
    return Math.ceil(end / unit) * unit;
  }
}

function pieces(first: number, end: number, size: number): Prefetch {
  const all = [];
  for (let at = first; at < end; at += size) all.push({ first: at, count: Math.min(size, end - at) });
  return all;
}
