/**
 * Writes the page images that are due (coalescing; see README.md in this directory). An image replaces
 * nothing: it is stored beside the newest version that it contains, and shortens the chain that a read has to
 * replay.
 */
import { BLCKSZ } from '../page/constants.js';
import type { CoalesceQueue, DuePage } from './writing/image-queue.js';
import { oldestVisible } from './versions/forks.js';
import { Kind, OLDEST, PageVersionKey, SlruVersionKey, type VersionedKey } from './rows/keys.js';
import type { BuiltPage, BulkRead } from './versions/origin.js';
import type { RocksBatch } from './rows/rocks.js';
import type { PageStore } from './store.js';
import { encodeImage } from './rows/values.js';

const UNCACHED: BulkRead = { rows: null, page: Buffer.alloc(BLCKSZ) };
const encoded = Buffer.alloc(BLCKSZ);

/**
 * Writes an image of each page, as of the applied LSN, through `batch`. The pages come from the queue. A page
 * that cannot be rebuilt is counted and left as it is: its readers get the error, and other pages are not
 * held up.
 */
export function coalesce(
  store: PageStore,
  queue: CoalesceQueue,
  batch: RocksBatch,

  pages: readonly DuePage[],
): void {
  const { counters } = store.parts;
  batch.clear();
  for (const due of pages) {
    try {
      if (due.kind === 'page') coalescePage(store, queue, batch, due);
      else coalesceSlru(store, queue, batch, due);
    } catch {
      counters.coalesceFailures++;
    }
  }
  if (batch.length > 0) batch.write(false);
}

function coalescePage(
  store: PageStore,
  queue: CoalesceQueue,
  batch: RocksBatch,

  due: Extract<DuePage, { kind: 'page' }>,
): void {
  const { forks, builder, holdings } = store.parts;
  const fork = forks.current(due.key, due.key.fork);
  if (!fork.exists || due.key.blkno >= fork.nblocks) return;
  if (!holdings.holds(fork.relNumber, fork.fork, due.key.blkno)) return;
  const key = new PageVersionKey().setPage(due.key, due.key.fork, due.key.blkno);
  const kept = queue.keptPage(fork, due.key.blkno);
  if (kept) {
    putImage(store, batch, key, kept);
    queue.coalesced(fork, due.key.blkno, kept.page, kept.version);
    return;
  }
  // The pages of a scan would fill the page cache, and the memory for kept pages.
  const bulk = due.isRead ? UNCACHED : null;
  const built = builder.build(key, due.key, store.appliedLsn, oldestVisible(fork, due.key.blkno), bulk);
  if (built.deltas !== 0) putImage(store, batch, key, built);
  if (due.isRead) queue.base(queue.page(fork, due.key.blkno));
  else queue.coalesced(fork, due.key.blkno, built.page, built.version);
}

function coalesceSlru(
  store: PageStore,
  queue: CoalesceQueue,
  batch: RocksBatch,

  due: Extract<DuePage, { kind: 'slru' }>,
): void {
  const { slru, pageno } = due;
  const key = new SlruVersionKey().setPage(slru, pageno);
  const kept = queue.keptSlruPage(slru, pageno);
  if (kept) {
    putImage(store, batch, key, kept);
    queue.slruCoalesced(slru, pageno, kept.page, kept.version);
    return;
  }
  const built = store.parts.builder.build(key, null, store.appliedLsn, OLDEST);
  if (built.deltas !== 0) putImage(store, batch, key, built);
  queue.slruCoalesced(slru, pageno, built.page, built.version);
}

/**
 * Skips a page that has not changed since the horizon. Garbage collection has shortened its chain or will do
 * so, and would not notice the versions that a new image makes obsolete.
 */
function putImage(
  store: PageStore,
  batch: RocksBatch,
  key: VersionedKey,
  built: Pick<BuiltPage, 'page' | 'version'>,
): void {
  if (built.version <= store.horizon) return;
  batch.put(key.set(built.version, Kind.coalesced), encodeImage(built.page, encoded));
  store.parts.counters.imagesCoalesced++;
}
