/** The rules that protect the last copies of a group: the WAL that is kept for them, and who may give up pages. */
import assert from 'node:assert/strict';
import { maskOf } from '../../../src/engine/placement/group-mask.js';
import type { HeldGroups } from '../../../src/engine/placement/held-groups.js';
import {
  groupsOfDamagedOnly,
  irreplaceableGroups,
  remediesFor,
  type OtherCopy,
} from '../../../src/engine/placement/last-copies.js';
import { walNeededByHolders, type HolderProgress } from '../../../src/engine/placement/wal-need.js';

const striping = { stripeBlocks: 2, groups: 2 };

function holding(held: number[], filling: number[] = []): HeldGroups {
  return { striping, held: maskOf(held), filling: maskOf(filling), dropping: '' };
}

describe('the WAL that the holders of groups need', () => {
  const at = (durableLsn: number, holdings?: HeldGroups): HolderProgress => ({
    holdings,
    appliedLsn: 1,
    durableLsn,
  });
  const need = (...nodes: (HolderProgress | null)[]): number => walNeededByHolders(striping, nodes);

  it('begins at the second holder of the slowest group', () => {
    const first = [at(900, holding([0])), at(800, holding([0])), at(5, holding([0]))];
    assert.equal(need(...first, at(700, holding([1])), at(30, holding([1])), at(20, holding([1]))), 30);
  });

  it('counts a store that is not divided for every group, and one that fills or is empty for none', () => {
    assert.equal(need(at(900), at(800), at(5)), 800);
    assert.equal(need(at(900), at(800, holding([0], [1])), at(5)), 5);
    assert.equal(need(at(900), { appliedLsn: 0, durableLsn: 800 }, at(5)), 5);
  });

  it('follows a single holder, and keeps everything for a group without any', () => {
    assert.equal(need(at(900), at(950, holding([0]))), 900);
    assert.equal(need(at(900, holding([0])), at(800, holding([0]))), 0);
  });

  it('waits for a node that was never heard of, unless two known holders have the WAL', () => {
    assert.equal(need(at(900), at(800, holding([0])), null), 0);
    assert.equal(need(at(900), at(800), null), 800);
  });
});

describe('the groups that a node could not get back', () => {
  const copy = (id: string, condition: OtherCopy['condition'], groups = [0, 1]): OtherCopy => ({
    id,
    condition,
    appliedLsn: 1,
    holdings: holding(groups),
  });
  const lost = (id: string, others: OtherCopy[], isDamaged = true, peers = 5): number[] =>
    irreplaceableGroups({ id, groups: [0, 1], isDamaged }, others, peers);

  it('are those without a sound holder', () => {
    assert.deepEqual(lost('b', [copy('a', 'sound', [0]), copy('c', 'sound', [1])]), []);
    assert.deepEqual(lost('b', [copy('a', 'sound', [0]), copy('c', 'stuck')]), [1]);
    assert.deepEqual(lost('b', [{ ...copy('a', 'sound'), appliedLsn: 0 }]), [0, 1]);
    assert.deepEqual(lost('b', [], true, 0), [0, 1]);
  });

  it('include those that the other holder lacks in a branch', () => {
    assert.deepEqual(lost('b', [{ ...copy('a', 'sound'), heldInAll: maskOf([1]) }]), [0]);
  });

  it('let exactly one of three damaged holders go first, and the next only after it', () => {
    const ids = ['a', 'b', 'c'];
    const othersOf = (id: string): OtherCopy[] => ids.filter((o) => o !== id).map((o) => copy(o, 'damaged'));
    assert.deepEqual(
      ids.map((id) => lost(id, othersOf(id))),
      [[], [0, 1], [0, 1]],
    );
    assert.deepEqual(lost('b', [copy('a', 'sound', []), copy('c', 'damaged')]), [0, 1]);
    assert.deepEqual(lost('b', [copy('a', 'sound'), copy('c', 'damaged')]), []);
    assert.deepEqual(lost('a', [copy('b', 'damaged')], true, 1), [], 'a cluster of two');
    assert.deepEqual(lost('c', othersOf('c'), false), [], 'an outdated node');
  });

  it('are copied by the rebuild itself only if a damaged node has them, and no sound one', () => {
    assert.deepEqual(groupsOfDamagedOnly([0, 1], [copy('a', 'damaged'), copy('c', 'sound', [1])]), [0]);
    assert.deepEqual(groupsOfDamagedOnly([0, 1], [copy('a', 'stuck'), copy('c', 'damaged', [1])]), [1]);
  });

  it('are sought in other ways when a fill fails that has only damaged holders', () => {
    const remedies = (lsn: number, isUnreadable: boolean, ...others: OtherCopy[]): string[] =>
      remediesFor({ group: 0, lsn, isUnreadable }, others);
    const [a, b] = [copy('a', 'damaged'), copy('b', 'damaged')];
    assert.deepEqual(remedies(1, true, a), ['take back']);
    assert.deepEqual(remedies(2, false, a), ['rebuild', 'take back']);
    assert.deepEqual(remedies(2, true, a, b), ['rebuild']);
    assert.deepEqual(remedies(1, true, a, b), []);
    assert.deepEqual(remedies(1, false, a), [], 'an outage');
    assert.deepEqual(remedies(2, true, a, copy('c', 'sound')), []);
    assert.deepEqual(remedies(2, true), []);
  });
});
