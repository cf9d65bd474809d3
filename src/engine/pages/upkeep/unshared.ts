/**
 * Lists the blocks of users' relations in which a branch may differ from its parent at the branch point, so that its
 * compute can borrow the others. A branch's store has only its changes, so the cost follows those. The lists may
 * name too many blocks, and never too few.
 */
import type { Lsn } from '../../lsn.js';
import { BlockList, LAST_BLOCK } from '../block-list.js';
import type { StoreParts } from '../parts.js';
import { isPoolable } from '../pooled-pages.js';
import { KeySpace, OLDEST, PageVersionKey, prefixEnd, spaceKey, versionPageno } from '../rows/keys.js';
import { newestInSteps } from '../rows/scan.js';
import type { PageStore } from '../store.js';
import { decodeFork, forkOf } from '../versions/forks.js';

/** With so many ranges of one relation, or of all, the rest of a relation is listed without a search. */
const RELATION_RANGES_MAX = 32_768;
const RANGES_MAX = 131_072;
/** A range is taken to continue for this share of its length, so that a rewritten table costs few seeks. */
const ASSUMED_SHARE = 1 / 64;
const KEYS_PER_SEEK = 32;
const SEEKS_PER_STEP = 16;

export interface Unshared {
  /** The branch point. */
  readonly point: Lsn;
  /** BlockLists: the blocks that a creation or truncation has emptied, and those that have versions. */
  readonly emptied: Buffer;
  readonly changed: Buffer;
  /** The groups for which `changed` is complete; null: the store holds every page. */
  readonly groups: readonly number[] | null;
}

/**
 * `at`: a point that the store retains, or null for its newest state. Returns null if this store cannot tell, because it was rebuilt.
 * Throws as PageStore.readInSteps().
 */
export function unsharedInSteps(store: PageStore, at: Lsn | null): Generator<void, Unshared | null> {
  const forksAt = at ?? (Number.MAX_SAFE_INTEGER as Lsn);
  return store.readInSteps(at ?? store.appliedLsn, null, function* (parts) {
    const { origin, holdings } = parts;
    if (!origin.isRetainedByParent || origin.from!.lsn !== origin.from!.upTo) return null;
    const point = origin.from!.lsn;
    // Garbage collection removes a version only after a truncation or another version, so the forks come last.
    const changed = yield* changedInSteps(parts);
    const emptied = yield* emptiedInSteps(parts, point, forksAt);
    // A group that has gone and come back meanwhile has a later history.
    const held = holdings.groups('held').filter((group) => holdings.since(group) <= point);
    return { point, emptied, changed, groups: holdings.striping && held };
  });
}

function* emptiedInSteps({ db }: StoreParts, point: Lsn, at: Lsn): Generator<void, Buffer> {
  const list = new BlockList();
  yield* newestInSteps(db, spaceKey(KeySpace.fork), at, (key, value) => {
    const [rel, { exists, since, floors }] = [forkOf(key, null), decodeFork(value)];
    const first = !exists || since > point ? 0 : floors.find(({ lsn }) => lsn > point)?.fromBlock;
    if (first !== undefined && isPoolable(rel, rel.fork)) list.add(rel, first, LAST_BLOCK);
  });
  return list.bytes;
}

/** A version of any LSN counts, since garbage collection may have replaced an earlier one by it. */
function* changedInSteps({ db }: StoreParts): Generator<void, Buffer> {
  const list = new BlockList();
  const next = new PageVersionKey();
  const end = prefixEnd(spaceKey(KeySpace.page));
  let from = spaceKey(KeySpace.page);
  let relation = { relNumber: 0, rangesBefore: 0 };
  for (let seeks = 1; ; seeks++) {
    const keys = db.keys(from, end, KEYS_PER_SEEK);
    if (keys.length === 0) return list.bytes;
    for (const key of keys) {
      if (key.compare(from) < 0) continue;
      const [rel, block] = [forkOf(key, null), versionPageno(key)];
      let last = LAST_BLOCK;
      if (isPoolable(rel, rel.fork)) {
        if (rel.relNumber !== relation.relNumber) relation = { ...rel, rangesBefore: list.length };
        const assumed = Math.floor(list.add(rel, block, block) * ASSUMED_SHARE);
        if (list.length < Math.min(relation.rangesBefore + RELATION_RANGES_MAX, RANGES_MAX))
          last = Math.min(block + assumed, LAST_BLOCK);
        list.add(rel, block, last);
      }
      from = next.setPage(rel, rel.fork, last).endOf(OLDEST);
    }
    if (seeks % SEEKS_PER_STEP === 0) yield;
  }
}
