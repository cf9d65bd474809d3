/**
 * Writes the page images that are due (coalescing; see README.md in this directory). An image replaces
 * nothing: it is stored beside the newest version that it contains, and shortens the chain that a read has to
 * replay.
 */
import { BLCKSZ } from '../page/constants.js';
import { ChangeList } from './rows/changes.js';
import type { ImageQueue, DuePage } from './writing/image-queue.js';
import { oldestVisible } from './versions/forks.js';
import { Kind, OLDEST, PageVersionKey, REL_PREFIX, SlruVersionKey, type VersionedKey } from './rows/keys.js';
import type { BuiltPage, BulkRead } from './versions/origin.js';
import type { RocksBatch } from './rows/rocks.js';
import { NotFetched } from './rows/unfetched.js';
import type { PageStore } from './store.js';
import { encodeImage } from './rows/values.js';

const UNCACHED: BulkRead = { rows: null, page: Buffer.alloc(BLCKSZ) };
const changes = new ChangeList();
const encoded = Buffer.alloc(BLCKSZ);

/**
 * Writes an image of each page, as of the applied LSN, through `batch`. The pages come from the queue. A page
 * that cannot be rebuilt is counted and left as it is: its readers get the error, and other pages are not
 * held up.
 */
export function coalesce(
  store: PageStore,
  queue: ImageQueue,
  batch: RocksBatch,

  pages: readonly DuePage[],
): void {
  const { counters } = store.parts;
  batch.clear();
  changes.clear();
  let newest = 0;
  for (const due of pages) {
    try {
      if (due.kind === 'page') newest = Math.max(newest, coalescePage(store, queue, batch, due));
      else coalesceSlru(store, queue, batch, due);
    } catch (err) {
      if (!(err instanceof NotFetched)) counters.coalesceFailures++;
    }
  }
  // Records end at even LSNs, so this row never shares its key with that of a batch. It must lie after the horizon.
  changes.append(store.parts.db, batch, newest - 1 > store.horizon ? newest - 1 : store.appliedLsn + 1);
  if (batch.length > 0) batch.write(false);
}

/** Lists the page for garbage collection, which removes its former chain. Returns the LSN of the image; 0: none. */
function coalescePage(
  store: PageStore,
  queue: ImageQueue,
  batch: RocksBatch,
  due: Extract<DuePage, { kind: 'page' }>,
): number {
  const { forks, builder, holdings } = store.parts;
  const { blkno } = due.key;
  const fork = forks.current(due.key, due.key.fork);
  // Its relation was dropped while the page waited, and current() has loaded it again.
  if (!fork.exists) forks.release(fork);
  if (!fork.exists || blkno >= fork.nblocks || !holdings.holds(fork.relNumber, fork.fork, blkno)) return 0;
  const key = new PageVersionKey().setPage(due.key, due.key.fork, blkno);
  // Also if the page turns out to be damaged, which would otherwise be built again after every change.
  fork.weights.set(blkno, 0);
  const kept = queue.keptPage(fork, blkno);
  // The pages of a scan would fill the page cache, and the memory for kept pages.
  const bulk = due.isCold ? UNCACHED : null;
  const built = kept
    ? { ...kept, deltas: -1 }
    : builder.build(key, due.key, store.appliedLsn, oldestVisible(fork, blkno), bulk);
  const stored = built.deltas === 0 ? 0 : putImage(store, batch, key, built);
  if (stored > 0) fork.sizes.set(blkno, stored);
  if (due.isCold && !kept) queue.base(queue.page(fork, blkno));
  else queue.coalesced(fork, blkno, built.page, built.version);
  if (built.deltas === 0) return 0;
  changes.pages(key.bytes, REL_PREFIX, blkno, blkno);
  return built.version;
}

function coalesceSlru(
  store: PageStore,
  queue: ImageQueue,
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
 * Skips a page that has not changed since the horizon. That part of the history is left to garbage collection,
 * which may be at work on it. Returns the size of the row; 0: none was put.
 */
function putImage(
  store: PageStore,
  batch: RocksBatch,
  key: VersionedKey,
  built: Pick<BuiltPage, 'page' | 'version'>,
): number {
  if (built.version <= store.horizon) return 0;
  const image = encodeImage(built.page, encoded);
  batch.put(key.set(built.version, Kind.coalesced), image);
  store.parts.counters.imagesCoalesced++;
  return key.bytes.length + image.length;
}
