/** The default policy of read-ahead: it follows forward scans and PostgreSQL's hints, and accepts neighbours. */
import { checkCount, refuseOthers } from './parameters.js';
import { Scans } from './scans.js';
import type { BlockRequest, Prefetch, ReadAheadPolicy } from './types.js';

/** The blocks that a compute holds for requests that have not come yet: 32 MiB. */
export const AHEAD_BLOCKS = 4096;
export const WINDOW_BLOCKS = 1024;
/** Blocks per fetch for a hint: few enough that the first page arrives soon. */
const HINT_BLOCKS = 32;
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
  const onRead = ({ file, first, count, timeMs, fetchBlocks }: BlockRequest): Prefetch => {
    const advance = scans.recordRead(file, first, count, timeMs, fetchBlocks);
    return advance ? pieces(advance.first, advance.end, advance.fetchBlocks) : NOTHING;
  };
  return {
    onRead,
    onHint: ({ first, count }) => pieces(first, first + count, HINT_BLOCKS),
    // Two such groups that happen to adjoin are no scan.
    onNeighbours: (request) =>
      scans.covers(request.file, request.first, request.timeMs) ? onRead(request) : NOTHING,
    onReset: () => scans.restart(),
  };
}

function pieces(first: number, end: number, size: number): Prefetch {
  const all = [];
  for (let at = first; at < end; at += size) all.push({ first: at, count: Math.min(size, end - at) });
  return all;
}
