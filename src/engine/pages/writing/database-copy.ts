/**
 * The pages of a database that is copied file by file (CREATE DATABASE ... STRATEGY file_copy, ALTER DATABASE
 * ... SET TABLESPACE): one record of the WAL, and as many pages as the source has. Most copies are deferred
 * (rows/deferred-copies.ts). The others' pages are written in steps, before the record itself is put (long-record.ts).
 *
 * Until then no reader sees them: they are images at the record's end LSN, which is beyond the applied one. A
 * crash in between leaves some of them, and the record, when it is ingested again, writes the same keys with
 * the same values. Garbage collection (garbage-collector.ts), which removes pages without a fork, must wait
 * for the record: the target may have existed before.
 */
import { INVALID_LSN, type Lsn } from '../../lsn.js';
import type { DeferredCopy } from '../rows/deferred-copies.js';
import type { BulkRead } from '../versions/origin.js';
import { oldestVisible } from '../versions/forks.js';
import { Kind, OLDEST, PageVersionKey } from '../rows/keys.js';
import type { StoreParts } from '../parts.js';
import { BLCKSZ } from '../../page/constants.js';
import type { Rocks, RocksBatch } from '../rows/rocks.js';
import { NotFetched } from '../rows/unfetched.js';
import type { PageKey, RelationFork } from '../types.js';
import { encodeImage, isZeroPage } from '../rows/values.js';

const PAGES_PER_STEP = 8;
/**
 * RocksDB stalls a write, and with it the whole thread, when a little more than this waits to be flushed or
 * merged. The copy pauses before that.
 */
const FULL_MEMTABLES = 3;
const YOUNG_FILES = 14;
/** Holds one page at a time, never across steps. */
const scratch = Buffer.alloc(BLCKSZ);

/** Whether a write now would be stalled by earlier ones. */
export function isBehind(db: Rocks): boolean {
  return (
    Number(db.property('rocksdb.num-immutable-mem-table')) >= FULL_MEMTABLES ||
    Number(db.property('rocksdb.num-files-at-level0')) >= YOUNG_FILES
  );
}

/**
 * Whether the source's pages are all here, and stay so. A fill fetches a copy's pages as if they were written, and an instant
 * restore fetches no page of a database that has been dropped.
 */
export function mayDefer({ holdings, unfetched, origin }: StoreParts): boolean {
  return holdings.fillLsn === null && unfetched.lsn === null && !origin.needsBackups;
}

/**
 * Puts the pages of one fork as of `applied` into the batch, as those of another at `at`: all that the store holds. It
 * yields the error of a page that must be fetched first, and then tries that page again.
 */
export function* copyPagesInSteps(
  parts: StoreParts,
  batch: RocksBatch,
  { from, to, applied, at }: { from: RelationFork; to: RelationFork; applied: Lsn; at: Lsn },
): Generator<NotFetched | void, void> {
  const ranges = parts.holdings.heldRanges(from.relNumber, from.fork, from.nblocks);
  if (ranges.length === 0) return yield;
  const { version } = parts.forks.rowAt(from, from.fork, applied)!;
  const fromKey = new PageVersionKey().setPage(from, from.fork, 0);
  const toKey = new PageVersionKey().setPage(to, to.fork, 0);
  for (const [first, count] of ranges) {
    // Reading each page by itself takes several times as long.
    const end = Buffer.from(fromKey.setBlock(first + count - 1).endOf(OLDEST));
    let rows = parts.uncached.chainReader(end, count);
    for (let blkno = first; blkno < first + count; blkno++) {
      if ((blkno - first) % PAGES_PER_STEP === 0) yield;
      // The parent of a store that shares pages may drop a group between two steps.
      if (!parts.holdings.holds(from.relNumber, from.fork, blkno)) break;
      const oldest = oldestVisible(version, blkno);
      let page: Readonly<Buffer>;
      try {
        // Bypasses the cache: these pages would evict those that readers want.
        const bulk = { rows, page: scratch };
        ({ page } = parts.uncached.build(fromKey.setBlock(blkno), { ...from, blkno }, applied, oldest, bulk));
      } catch (err) {
        if (!(err instanceof NotFetched)) throw err;
        yield err;
        rows = parts.uncached.chainReader(end, count);
        blkno--;
        continue;
      }
      // A page of zeros is implied by the fork's size.
      if (isZeroPage(page)) continue;
      batch.put(toKey.setBlock(blkno).set(at, Kind.image), encodeImage(page));
      parts.counters.versionsWritten++;
    }
  }
}

/** Puts the image that a deferred copy's row stands for into the batch. False if it stands for none of this page. */
export function putDeferredImage(
  parts: StoreParts,
  batch: RocksBatch,
  { at }: DeferredCopy,
  target: PageKey,
  bulk: BulkRead,
): boolean {
  const key = new PageVersionKey().setPage(target, target.fork, target.blkno);
  if (!parts.copied.sourceOf(key, at, at)) return false;
  const { page, version } = parts.uncached.build(key, target, at, at, bulk);
  if (version !== INVALID_LSN) batch.put(key.set(at, Kind.image), encodeImage(page));
  return version !== INVALID_LSN;
}

/**
 * Writes all images of a deferred copy that the horizon has not passed, and then removes its row. That changes the result
 * of no read, so a crash may come anywhere.
 */
export function* writeDeferredInSteps(
  parts: StoreParts,
  batch: RocksBatch,
  copy: DeferredCopy,
): Generator<void, void> {
  for (const rel of yield* parts.relations.ofDatabaseInSteps(copy.at, copy.target)) {
    if (rel.nblocks === 0) continue;
    const end = Buffer.from(new PageVersionKey().setPage(rel, rel.fork, rel.nblocks - 1).endOf(OLDEST));
    const bulk = { rows: parts.uncached.chainReader(end, rel.nblocks), page: scratch };
    for (let blkno = 0; blkno < rel.nblocks; blkno++) {
      if (blkno % PAGES_PER_STEP === 0) yield;
      if (putDeferredImage(parts, batch, copy, { ...rel, blkno }, bulk)) parts.counters.versionsWritten++;
    }
  }
  parts.copies.remove(batch, copy);
  batch.write(false);
  parts.copies.written();
}
