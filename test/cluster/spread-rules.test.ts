/** The rules for changing the members of a spread cluster. */
import assert from 'node:assert/strict';
import { groupsLeft } from '../../src/cluster/spread/drain.js';
import {
  assertCopiesFit,
  assertPagesFit,
  assertVoteFits,
  assertVoteMayPass,
  heirOf,
  zoneOfNewNode,
} from '../../src/cluster/spread/rules.js';
import { maskOf } from '../../src/engine/placement/group-mask.js';
import { firstPlacement, nodesFrom } from '../../src/engine/placement/placement.js';
import type { NodeStatus } from '../../src/net/node-status.js';

/** One letter for each node's zone, in capitals if it votes. The nodes are named 1, 2, 3, ... */
function roster(zones: string, draining: string[] = []) {
  const members = zones.split('').map((letter, i) => ({
    id: String(i + 1),
    host: '127.0.0.1',
    port: 0,
    zone: letter.toLowerCase(),
    voter: letter !== letter.toLowerCase(),
  }));
  const placement = { ...firstPlacement(members, 3, { stripeBlocks: 16, groups: 4 }), draining };
  return { members, placement, adding: [] };
}

const TOO_FEW = { code: 'MEMBER_TOO_FEW' };
const UNEVEN = { code: 'MEMBER_UNEVEN' };
const all = (): boolean => true;

describe('in a spread cluster,', () => {
  it('a new node goes to the zone with the fewest nodes, or with the fewest votes if it gets one', () => {
    assert.equal(zoneOfNewNode(roster('ABCa')), 'b');
    assert.equal(zoneOfNewNode(roster('ABCabc', ['6'])), 'c');
    assert.equal(zoneOfNewNode(roster('ABcc')), 'c');
    assertVoteFits(roster('ABcc'), 'c');
    assert.throws(() => assertVoteFits(roster('AAB'), 'a'), UNEVEN);
  });

  it('a node may leave if enough others stay, and no zone needs more copies', () => {
    assertPagesFit(roster('ABCa'), '1');
    assertPagesFit(roster('ABCd'), '2');
    assertPagesFit(roster('ABAb'), '2');
    assertPagesFit(roster('ABC'), '2', { zone: 'b' });
    assert.throws(() => assertPagesFit(roster('ABC'), '1'), TOO_FEW);
    assert.throws(() => assertPagesFit(roster('ABCa', ['4']), '1'), TOO_FEW);
    assert.throws(() => assertPagesFit(roster('ABCa'), '2'), UNEVEN);
    assert.throws(() => assertPagesFit(roster('ABC'), '2', { zone: 'a' }), UNEVEN);
  });

  it('the number of copies may not be raised beyond the nodes that a removal leaves', () => {
    assertCopiesFit(roster('ABCa'), 5);
    assertCopiesFit(roster('ABCab', ['5']), 4);
    assertCopiesFit(roster('ABC', ['3']), 3);
    assert.throws(() => assertCopiesFit(roster('ABCab', ['5']), 5), { code: 'MEMBER_CHANGING' });
  });

  it('a vote passes where no zone gets more of them', () => {
    assertVoteMayPass(roster('ABCa'), '1', 'a');
    assertVoteMayPass(roster('ABCd'), '1', 'd');
    assert.throws(() => assertVoteMayPass(roster('ABCa'), '2', 'a'), UNEVEN);
  });

  it('the vote of a node that leaves goes to a running page node, if possible in its zone', () => {
    assert.equal(heirOf(roster('ABCabdc'), '3', all, false), '7');
    assert.equal(heirOf(roster('ABCabdc', ['7']), '3', all, false), '6');
    assert.equal(heirOf(roster('ABCA'), '1', all, false), null);
    const notFive = (id: string): boolean => id !== '5';
    assert.throws(() => heirOf(roster('ABCab'), '2', notFive, false), UNEVEN);
    assert.equal(heirOf(roster('ABCab'), '2', notFive, true), '4');
    assert.throws(() => heirOf(roster('ABCa'), '1', () => false, false), TOO_FEW);
  });

  describe('a draining node', () => {
    const state = (held: Record<string, number[]>, placementVersion = 1) => {
      const { placement, ...others } = roster('ABCa', ['4']);
      const statuses = Object.entries(held).map(([id, groups]) => {
        const moves = { heldInAll: maskOf(groups), heldInAny: maskOf(groups) };
        return [id, { id, placementVersion, moves } as NodeStatus] as const;
      });
      const nodes = nodesFrom([0, 1, 2, 3].map(() => ['1', '2', '3']));
      return { ...others, placement: { ...placement, nodes }, statuses: new Map(statuses) };
    };
    const every = [0, 1, 2, 3];

    it('stays while it holds a group, or has an older placement', () => {
      assert.deepEqual(groupsLeft(state({ 1: every, 2: every, 3: every, 4: [2] }), '4'), [2]);
      assert.deepEqual(groupsLeft(state({ 1: every, 2: every, 3: every, 4: [] }), '4'), []);
      assert.deepEqual(groupsLeft(state({ 1: every, 2: every, 3: every, 4: [] }, 0), '4'), every);
    });

    it('that is dead stays until the others have all copies', () => {
      assert.deepEqual(groupsLeft(state({ 1: [0, 1, 3], 2: every, 3: every }), '4'), [2]);
      assert.deepEqual(groupsLeft(state({ 1: every, 2: every, 3: every }), '4'), []);
    });

    it('that is dead does not wait for the copy of another dead node, if two are left', () => {
      assert.deepEqual(groupsLeft(state({ 2: every, 3: [0, 1, 3] }), '4'), [2]);
      assert.deepEqual(groupsLeft(state({ 3: every }), '4'), every);
    });
  });
});
