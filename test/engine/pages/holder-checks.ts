/** Compares a store that holds only some groups with the store that holds everything. */
import assert from 'node:assert/strict';
import { isDbError } from '../../../src/base/errors.js';
import { formatLsn, type Lsn } from '../../../src/engine/lsn.js';
import { KeySpace, prefixEnd, spaceKey, versionPageno } from '../../../src/engine/pages/rows/keys.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { basePages } from '../../../src/engine/pages/upkeep/base.js';
import { PageScrub } from '../../../src/engine/pages/upkeep/scrub.js';
import { oldestVisible } from '../../../src/engine/pages/versions/forks.js';
import { allGroups } from '../../../src/engine/placement/group-mask.js';
import { groupOf, isStriped, stripesOf } from '../../../src/engine/placement/striping.js';
import { keysIn } from './branched-volume.js';
import { STRIPING, type Holder } from './holder.js';
import { ASKED } from './oracle.js';
import { FAR_BLOCK } from './random-history.js';
import { digest, forkName } from './replay-model.js';
import { difference, pagesOf } from './volume-state.js';

type Fork = (typeof ASKED.forks)[number];

const MAIN_FORKS = ASKED.forks.filter(({ fork }) => isStriped(fork));
const COMMON = { ...ASKED, forks: ASKED.forks.filter(({ fork }) => !isStriped(fork)) };
const [NOT_HERE, GONE] = ['! PAGE_NOT_HERE', '! PAGE_GONE_BY_GC'];

function answer(ask: () => string): string {
  try {
    return ask();
  } catch (err) {
    if (isDbError(err)) return `! ${err.code}`;
    throw err;
  }
}

/** Its holdings are the expected ones, and it has no rows of other groups. */
export function checkHoldings({ store, held }: Holder): void {
  const { holdings, db } = store.parts;
  for (const group of allGroups(STRIPING))
    assert.equal(
      holdings.state(group) === 'held',
      held.has(group),
      `group ${group} is ${holdings.state(group)}`,
    );
  const pages = spaceKey(KeySpace.page);
  for (const key of db.keys(pages, prefixEnd(pages), 1e9)) {
    const group = groupOf(STRIPING, key.readUInt32BE(13), versionPageno(key));
    assert.ok(!isStriped(key[17]!) || holdings.state(group) !== 'absent', `a row of absent group ${group}`);
  }
  if (holdings.fillLsn !== null)
    assert.ok(store.horizon <= holdings.fillLsn, 'the horizon has passed a fill');
  else if (holdings.groups('dropping').length === 0) assert.equal(keysIn(store, KeySpace.fill), 0);
}

/** Sizes, facts, SLRUs and visibility maps are the same, as far as history is kept. */
export function checkCommonPart({ store, oracle: { whole } }: Holder, at: Lsn): void {
  const [expected, actual] = [pagesOf(whole, at, COMMON), pagesOf(store, at, COMMON)];
  if (store.isPast(at)) {
    for (const [what, value] of actual) if (value === GONE) expected.set(what, GONE);
  } else {
    const rows = [store, whole].map((of) => finish(new PageScrub(of).rowsInSteps(at, true)));
    assert.deepEqual(rows[0], rows[1], `forks and facts at ${formatLsn(at)}`);
  }
  assert.equal(difference(expected, actual), null, `at ${formatLsn(at)}`);
}

/** Reads each block of the main forks, and one range of each fork in all other ways. */
export function checkPages(holder: Holder, at: Lsn, pick: (n: number) => number): void {
  const { whole } = holder.oracle;
  for (const rel of MAIN_FORKS) {
    const { fork } = rel;
    const size = whole.relationSize(rel, fork, at);
    const blocks = size === null ? [pick(rel.blocks)] : [...Array(rel.blocks).keys(), FAR_BLOCK];
    for (const blkno of blocks) {
      const isOwed = (): boolean => isUnchanged(whole, rel, blkno, at, holder.store.appliedLsn);
      check(holder, rel, blkno, 1, at, (of) => digest(of.getPage({ ...rel, blkno }, at)), isOwed);
    }
    if (!size) continue;
    const first = pick(Math.min(size, rel.blocks));
    const count = 1 + pick(Math.min(size - first, 4));
    check(holder, rel, first, count, at, (of) => digest(of.getPages(rel, fork, first, count, at)));
    // Stores may differ in the version of a page of zeros, and in whether it has one.
    const images = (of: PageStore): string =>
      basePages(of, rel, fork, first, count, at)
        .filter(({ image }) => image.length > 0)
        .map(({ blkno, version, image }) => `${blkno} ${version} ${digest(image)}`)
        .join();
    check(holder, rel, first, count, at, images);
    const run = { kind: 'pages', rel, fork, first, count } as const;
    const crcs = (of: PageStore): string => new PageScrub(of).digest(run, at).crcs.join();
    if (at >= holder.store.horizon) check(holder, rel, first, count, at, crcs);
  }
}

/** `isOwed`: it must answer even from before its history. */
function check(
  { store, held, oracle }: Holder,
  rel: Fork,
  first: number,
  count: number,
  at: Lsn,
  ask: (of: PageStore) => string,
  isOwed = (): boolean => false,
): void {
  const since = [...stripesOf(STRIPING, rel.relNumber, first, count)].map(({ group }) => held.get(group));
  const actual = answer(() => ask(store));
  const isPast = store.isPast(at) || since.some((from) => from !== undefined && at < from);
  const isHeld = !since.includes(undefined);
  if (actual === GONE && isPast && !(isHeld && isOwed())) return;
  assert.equal(
    actual,
    isHeld ? answer(() => ask(oracle.whole)) : NOT_HERE,
    `${count} from block ${first} of ${forkName(rel, rel.fork)} at ${formatLsn(at)}, ` +
      `horizon ${formatLsn(store.horizon)}, held since ${since.map((from) => from && formatLsn(from)).join()}: ${actual}`,
  );
}

/** Whether a compute that started at `at` may still ask for the block at `now`. */
function isUnchanged(whole: PageStore, rel: Fork, blkno: number, at: Lsn, now: Lsn): boolean {
  const [then, fork] = [at, now].map((each) => whole.parts.forks.asOf(rel, rel.fork, each));
  if (!then || !fork || blkno >= then.nblocks || oldestVisible(fork, blkno) > at) return false;
  return blkno < fork.nblocks && (basePages(whole, rel, rel.fork, blkno, 1, now)[0]?.version ?? 0) <= at;
}
