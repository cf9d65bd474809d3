/** Counting the copies of groups from the nodes' statuses. */
import assert from 'node:assert/strict';
import { coverageOf, type HolderStatus } from '../../../src/engine/placement/coverage.js';
import { maskOf } from '../../../src/engine/placement/group-mask.js';
import { firstPlacement, nodesFrom } from '../../../src/engine/placement/placement.js';

const striping = { stripeBlocks: 16, groups: 1 };
/** The only group should be on nodes 1, 2 and 3. */
const PLACEMENT = { ...firstPlacement([], 3, striping), nodes: nodesFrom([['1', '2', '3']]) };

function holding(here: boolean, inAll = here, inAny = here): HolderStatus {
  const mask = (isHeld: boolean): string => maskOf(isHeld ? [0] : []);
  return {
    state: 'running',
    appliedLsn: 100,
    ingestError: null,
    holdings: { striping, held: mask(here), filling: '', dropping: '' },
    moves: { heldInAll: mask(inAll), heldInAny: mask(inAny) },
  };
}
const ALL = holding(true);
const NONE = holding(false);
/** In the volume that was asked, but not in some other branch. */
const SOME = holding(true, false, true);

/** The statuses are those of nodes 1, 2, ... */
function judged(...statuses: (HolderStatus | null)[]): string {
  const members = statuses.map((status, i) => ({ id: String(i + 1), status }));
  const { groups, lacking, unavailable } = coverageOf(PLACEMENT, members);
  const { state, copies } = groups[0]!;
  assert.equal(lacking.length, Number(state === 'lacks copies' || state === 'unavailable'));
  assert.equal(unavailable.length, Number(state === 'unavailable'));
  return `${state}: ${copies}`;
}

describe('the coverage of a placement', () => {
  it('counts the nodes that answer and hold a group, whether they are named or not', () => {
    assert.equal(judged(ALL, ALL, ALL, NONE), 'ok: 3');
    assert.equal(judged(ALL, ALL, ALL, null), 'ok: 3');
    assert.equal(judged(ALL, ALL, null, NONE), 'lacks copies: 2');
    assert.equal(judged(null, null, null, ALL), 'lacks copies: 1');
    assert.equal(judged(null, null, null, NONE), 'unavailable: 0');
  });

  it('finds no lack at any step of a move', () => {
    assert.equal(judged(ALL, ALL, NONE, ALL), 'moving: 3');
    assert.equal(judged(ALL, ALL, SOME, ALL), 'moving: 3');
    assert.equal(judged(ALL, ALL, SOME, SOME), 'moving: 3');
    assert.equal(judged(ALL, ALL, ALL, ALL), 'moving: 4');
    const deleting = { ...NONE, holdings: { ...NONE.holdings!, dropping: maskOf([0]) } };
    assert.equal(judged(ALL, ALL, ALL, deleting), 'moving: 3');
  });

  it('finds a lack in another branch', () => {
    assert.equal(judged(ALL, ALL, SOME, null), 'lacks copies: 2');
    assert.equal(judged(null, null, SOME, NONE), 'unavailable: 0');
    assert.equal(judged(SOME, SOME, SOME, NONE), 'lacks copies: 0');
  });

  it('does not count a copy that has stopped following the WAL, although it can still be read', () => {
    const full = { ...ALL, state: 'disk-full' };
    assert.equal(judged(ALL, full, { ...ALL, ingestError: {} }), 'lacks copies: 1');
    assert.equal(
      judged(ALL, { ...ALL, writeError: 'EIO' }, { ...ALL, storeError: 'EIO' }),
      'lacks copies: 1',
    );
    assert.equal(judged(full, full, full), 'lacks copies: 0');
  });

  it('takes a store without holdings to hold every page, unless it is empty', () => {
    const whole = { state: 'running', appliedLsn: 100, ingestError: null };
    assert.equal(judged(whole, whole, whole), 'ok: 3');
    assert.equal(judged(whole, whole, { ...whole, appliedLsn: 0 }), 'lacks copies: 2');
  });

  it('wants all copies even if there are fewer nodes', () => {
    assert.equal(judged(ALL, ALL), 'lacks copies: 2');
  });
});
