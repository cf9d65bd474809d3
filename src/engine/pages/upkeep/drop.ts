/**
 * Removes groups of pages (rows/holdings.ts) from a store. They are first marked as dropping, which ends reads and
 * ingest for them, and are absent once all their versions are deleted. After a crash the deletion starts over.
 */
import { DbError } from '../../errors.js';
import { BLCKSZ } from '../../page/constants.js';
import { groupOf, isStriped } from '../../placement/striping.js';
import { deleteFillRows } from '../rows/fill-rows.js';
import { KeySpace, PAGENO_BYTES, prefixEnd, REL_PREFIX, spaceKey } from '../rows/keys.js';
import type { Rocks, RocksBatch } from '../rows/rocks.js';
import type { PageStore } from '../store.js';

/** A stripe with fewer versions needs no range deletion, each of which slows reads until the next flush. */
const FEW_VERSIONS = 64;
/** About two milliseconds. */
const SEARCHES_PER_STEP = 16;
const BLOCK_NUMBERS = 2 ** 32;

/**
 * Marks groups as dropping, in a store that has a striping. Whether other nodes hold them is the caller's concern.
 * Durable on return. Throws NODE_STORE_BUSY.
 */
export function dropGroups(store: PageStore, groups: readonly number[]): void {
  const { db, holdings, cache } = store.parts;
  holdings.prepare();
  holdings.change(db.batch(), groups, 'dropping');
  cache.clear();
}

/** Deletes the versions of all groups that are dropping, and marks them as absent. Throws NODE_STORE_BUSY. */
export function* deleteDroppedInSteps(store: PageStore): Generator<void, void> {
  const { db, holdings } = store.parts;
  const { replacements } = store;
  const groups = holdings.groups('dropping');
  if (groups.length === 0) return;
  // A group that the parent has dropped may not be marked here yet, so ingest would still store its changes.
  dropGroups(store, groups);
  const striping = holdings.striping!;
  const dropped = new Set(groups);
  // Another deletion may have finished meanwhile, and the groups may be filled again.
  const assertCurrent = (): void => {
    if (store.replacements !== replacements || groups.some((group) => holdings.state(group) !== 'dropping'))
      throw new DbError('NODE_STORE_BUSY', `the page store in ${store.dir} has changed during a drop`);
  };
  const batch = db.batch();
  const failures: Error[] = [];
  const end = prefixEnd(spaceKey(KeySpace.page));
  // The keys lead the way, because history has pages of forks that no longer exist.
  for (let from = spaceKey(KeySpace.page), searches = 1; ; searches++) {
    const [key] = db.keys(from, end, 1);
    if (!key) break;
    const fork = key.subarray(0, REL_PREFIX);
    const blkno = key.readUInt32BE(REL_PREFIX);
    const next = blkno - (blkno % striping.stripeBlocks) + striping.stripeBlocks;
    const isMain = isStriped(key[REL_PREFIX - 1]!);
    from = isMain && next < BLOCK_NUMBERS ? blockKey(fork, next) : prefixEnd(fork);
    if (isMain && dropped.has(groupOf(striping, key.readUInt32BE(13), blkno)))
      deleteStripe(db, batch, { from: key, end: from, blocks: next - blkno }, (err) => failures.push(err));
    if (searches % SEARCHES_PER_STEP !== 0) continue;
    if (batch.length > 0) batch.write(false);
    yield;
    assertCurrent();
  }
  if (batch.length > 0) batch.write(false);
  yield; // a range deletion reports its failure after the call
  if (failures[0]) throw failures[0];
  assertCurrent();
  holdings.prepare();
  if (holdings.fillLsn === null) deleteFillRows(db, batch);
  holdings.change(batch, groups, 'absent');
}

function deleteStripe(
  db: Rocks,
  batch: RocksBatch,
  { from, end, blocks }: { from: Buffer; end: Buffer; blocks: number },
  failed: (err: Error) => void,
): void {
  const keys = db.keys(from, end, FEW_VERSIONS);
  if (keys.length < FEW_VERSIONS) {
    for (const key of keys) batch.delete(key);
    return;
  }
  db.deleteRange(from, end, failed);
  db.reclaim(blocks * BLCKSZ);
}

function blockKey(fork: Buffer, blkno: number): Buffer {
  const key = Buffer.concat([fork], REL_PREFIX + PAGENO_BYTES);
  key.writeUInt32BE(blkno, REL_PREFIX);
  return key;
}
