/**
 * Removes groups of pages (rows/holdings.ts) from a store. They are first marked as dropping, which ends reads and
 * ingest for them, and are absent once all their versions are deleted. After a crash the deletion starts over.
 */
import { DbError } from '../../../base/errors.js';
import { groupOf, isStriped, type Striping } from '../../placement/striping.js';
import { deleteFillRows } from '../rows/fill-rows.js';
import { KeySpace, PAGENO_BYTES, prefixEnd, REL_PREFIX, spaceKey } from '../rows/keys.js';
import type { Rocks } from '../rows/rocks.js';
import type { PageStore } from '../store.js';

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

/**
 * Deletes the versions of all groups that are dropping, and marks them as absent. Their space is then freed in the
 * background. Throws NODE_STORE_BUSY.
 */
export function* deleteDroppedInSteps(store: PageStore): Generator<void, void> {
  const { db, holdings } = store.parts;
  const { replacements } = store;
  const groups = holdings.groups('dropping');
  if (groups.length === 0) return;
  // A group that the parent has dropped may not be marked here yet, so ingest would still store its changes.
  dropGroups(store, groups);
  for (const steps = deleteStripesInSteps(db, holdings.striping!, new Set(groups)); !steps.next().done;) {
    yield;
    // Another deletion may have finished meanwhile, and the groups may be filled again.
    if (store.replacements !== replacements || groups.some((group) => holdings.state(group) !== 'dropping'))
      throw new DbError('NODE_STORE_BUSY', `the page store in ${store.dir} has changed during a drop`);
  }
  holdings.prepare();
  const batch = db.batch();
  if (holdings.fillLsn === null) deleteFillRows(db, batch);
  holdings.change(batch, groups, 'absent');
}

function* deleteStripesInSteps(
  db: Rocks,
  striping: Striping,
  groups: ReadonlySet<number>,
): Generator<void, void> {
  const end = prefixEnd(spaceKey(KeySpace.page));
  let rows = 0;
  // The keys lead the way, because history has pages of forks that no longer exist.
  for (let from = spaceKey(KeySpace.page), searches = 1; ; searches++) {
    const [key] = db.keys(from, end, 1);
    if (!key) break;
    const fork = key.subarray(0, REL_PREFIX);
    const blkno = key.readUInt32BE(REL_PREFIX);
    const next = blkno - (blkno % striping.stripeBlocks) + striping.stripeBlocks;
    const isMain = isStriped(key[REL_PREFIX - 1]!);
    from = isMain && next < BLOCK_NUMBERS ? blockKey(fork, next) : prefixEnd(fork);
    if (isMain && groups.has(groupOf(striping, key.readUInt32BE(13), blkno)))
      rows += yield* db.purgeInSteps(key, from);
    if (searches % SEARCHES_PER_STEP === 0) yield;
  }
  db.reclaimPurged(rows);
}

function blockKey(fork: Buffer, blkno: number): Buffer {
  const key = Buffer.concat([fork], REL_PREFIX + PAGENO_BYTES);
  key.writeUInt32BE(blkno, REL_PREFIX);
  return key;
}
