/** The copying of page images in a rebuild (rebuild.ts): several fetches at a time, at a limited rate. */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../../base/errors.js';
import type { BaseImage } from '../../../engine/pages/upkeep/base.js';
import type { PageRebuild, RebuildStep } from '../../../engine/pages/upkeep/rebuild.js';
import type { RebuildSource } from './rebuild-source.js';

export interface PageCopyOptions {
  /** Maximum rate of copying page images from peers; 0 = no limit. */
  bytesPerSecond: number;
  batchPages: number;
}

/** Fetches in progress at a time; the images of as many batches are in memory. */
const FETCHES_AHEAD = 8;

/**
 * Copies the remaining pages, and yields the bytes of each batch that it has stored. Yields null, and ends, when no
 * peer serves the rebuild's LSN any more.
 */
export async function* copyPages(
  rebuild: PageRebuild,
  source: Pick<RebuildSource, 'fetch'>,
  { batchPages, bytesPerSecond }: PageCopyOptions,
  signal: AbortSignal,
): AsyncGenerator<number | null, void> {
  const begun = performance.now();
  let bytes = 0;
  // A small database has a thousand forks of a page or two: one at a time, each would cost a round trip.
  const steps = rebuild.steps(batchPages);
  const fetched: { step: RebuildStep; images: Promise<BaseImage[] | null> }[] = [];
  const fetchMore = async (): Promise<void> => {
    while (fetched.length < FETCHES_AHEAD) {
      const next = steps.next();
      if (next.done) return;
      const known = rebuild.known(next.value);
      if (known.length > 0) await turn(); // finding them takes a millisecond or two
      const images = source.fetch(next.value, rebuild.lsn, known);
      images.catch(() => undefined); // awaited below, unless one before it fails
      fetched.push({ step: next.value, images });
    }
  };
  for (await fetchMore(); fetched.length > 0; await fetchMore()) {
    const { step, images: pending } = fetched.shift()!;
    const images = await pending;
    if (signal.aborted) throw new DbError('NODE_STOPPING', 'this node is stopping');
    if (images === null) return yield null;
    rebuild.put(step, images);
    const copied = images.reduce((sum, { image }) => sum + image.length, 0);
    bytes += copied;
    yield copied;
    const dueMs = bytesPerSecond > 0 ? begun + (bytes / bytesPerSecond) * 1000 - performance.now() : 0;
    if (dueMs > 1) await sleep(dueMs, undefined, { signal });
  }
}
