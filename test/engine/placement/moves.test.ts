// The rules of moves, case by case. test/sim runs them against crashes and partitions.
import assert from 'node:assert/strict';
import { lsn } from '../../../src/engine/lsn.js';
import { groupsIn, maskOf } from '../../../src/engine/placement/group-mask.js';
import { both, either, without } from '../../../src/engine/placement/mask-algebra.js';
import {
  answerOf,
  batchOf,
  dropVerdict,
  LAG_BYTES_MAX,
  lackingGroups,
  movesOf,
  type Dropper,
  type Holder,
  type VolumeHoldings,
} from '../../../src/engine/placement/moves.js';
import { firstPlacement, nodesFrom, type Placement } from '../../../src/engine/placement/placement.js';

/** Each string has the nodes of one group. */
function placed(names: string[], settings: Partial<Placement> = {}): Placement {
  const first = firstPlacement([{ id: 'a', zone: '' }], 3, { stripeBlocks: 1, groups: names.length });
  return { ...first, version: 5, nodes: nodesFrom(names.map((ids) => [...ids])), ...settings };
}

describe('placement: sets of groups', () => {
  it('are combined into the masks of the same sets', () => {
    const sets = [[], [0], [3, 4], [0, 9], [4, 9, 255], [255]];
    for (const a of sets)
      for (const b of sets) {
        const [x, y] = [maskOf(a), maskOf(b)];
        assert.equal(both(x, y), maskOf(a.filter((group) => b.includes(group))));
        assert.equal(either(x, y), maskOf([...a, ...b]));
        assert.equal(without(x, y), maskOf(a.filter((group) => !b.includes(group))));
      }
  });
});

describe('placement: the moves of a node', () => {
  /** It is named for groups 0 and 1. */
  const PLACEMENT = placed(['abc', 'abc', 'bcd', 'bcd']);

  /** `states`: a letter for each group: held, filling, dropping, or '-'. The name of a child extends its parent's. */
  function volume(
    volumeId: string,
    states: string,
    state: VolumeHoldings['state'] = 'ready',
  ): VolumeHoldings {
    const mask = (letter: string): string =>
      maskOf([...states].flatMap((one, group) => (one === letter ? [group] : [])));
    const parentId = volumeId.slice(0, -1) || null;
    return { volumeId, parentId, state, held: mask('h'), filling: mask('f'), dropping: mask('d') };
  }

  function moves(volumes: VolumeHoldings[], lacking: number[] = [], placement = PLACEMENT): string[] {
    return movesOf({ nodeId: 'a', placement, volumes, lacking: maskOf(lacking) }).map(
      ({ kind, volumeId, groups }) => `${kind} ${volumeId} ${groupsIn(groups).join()}`.trim(),
    );
  }

  it('fill parents first, and drop children first', () => {
    assert.deepEqual(moves([volume('m', 'h-hh'), volume('m1', '--hh'), volume('m11', '--h-')]), [
      'drop m1 3',
      'drop m11 2',
      'fill m 1',
      'fill m1 0',
    ]);
    assert.deepEqual(moves([volume('m', 'hhh-'), volume('m1', 'hhd-')]), ['delete m1 2']);
  });

  it('drop nothing that a child may turn out to share, and do nothing below a parent without pages', () => {
    assert.deepEqual(moves([volume('m', 'hhhh'), volume('m1', '----', 'unready')]), []);
    assert.deepEqual(moves([volume('m', 'hhhh'), volume('m1', '----', 'unknown')]), ['open m1']);
    assert.deepEqual(moves([volume('m', 'hh--', 'unready'), volume('m1', '----')]), []);
  });

  it('take a group again only after its deletion, and have one fill at a time', () => {
    assert.deepEqual(moves([volume('m', 'hd--')]), ['delete m 1']);
    assert.deepEqual(moves([volume('m', 'f---')], [1]), ['continue m 0']);
    assert.deepEqual(moves([volume('m', 'f-f-')]), ['abandon m 2']);
  });

  it('fill groups that lack copies first, and no others while the placement is paused', () => {
    assert.deepEqual(moves([volume('m', '--h-')], [1]), ['fill m 1', 'drop m 2', 'fill m 0']);
    assert.deepEqual(moves([volume('m', '----')], [1], { ...PLACEMENT, isPaused: true }), ['fill m 1']);
    const holders = [[0, 1, 2], [0, 1, 2], [0]].map(maskOf);
    assert.deepEqual(groupsIn(lackingGroups(placed(['abc', 'abc', 'ab']), holders)), [1]);
  });

  it('are limited in size, but have one group at least', () => {
    assert.deepEqual(batchOf([0, 1, 2, 3], [60_000, 60_000, 60_000, 1]), [0, 1]);
    assert.deepEqual(batchOf([1, 0], [1, 1e9]), [1]);
  });
});

describe('placement: a drop', () => {
  const PLACEMENT = placed(['bcd']);
  const APPLIED = lsn(2 * LAG_BYTES_MAX);
  const since = (at: number): Pick<Holder, 'since'> => ({ since: () => lsn(at) });

  /** `holders`: how b, c and d differ from nodes that have always held the group; null: no answer. */
  function verdict(own: Partial<Dropper>, ...holders: (Partial<Holder> | null)[]): string {
    const common = { placement: PLACEMENT, appliedLsn: APPLIED, ...since(0) };
    const answers = ['b', 'c', 'd'].flatMap((nodeId, i) => {
      const holder = { ...common, nodeId, isSound: true, held: '1', ...holders[i] };
      return holders[i] === null ? [] : [[nodeId, answerOf(holder, '1')] as const];
    });
    const rest = { horizon: lsn(100), oldestLease: Infinity, isDiskShort: false, hasWaited: () => false };
    return dropVerdict({ ...common, ...rest, isFull: () => false, nodeId: 'a', ...own }, 0, new Map(answers));
  }

  it('needs the confirmation of every named node', () => {
    assert.equal(verdict({}), 'drop');
    assert.equal(verdict({}, { placement: placed(['abc'], { version: 6 }) }), 'drop');
    const refusals: (Partial<Holder> | null)[] = [
      null,
      { held: '' },
      { isSound: false },
      { placement: null },
      { placement: { ...PLACEMENT, version: 4 } },
      { placement: placed(['acd'], { version: 6 }) },
      { appliedLsn: lsn(APPLIED - LAG_BYTES_MAX - 1) },
    ];
    for (const refusal of refusals) assert.equal(verdict({ isDiskShort: true }, refusal), 'unconfirmed');
  });

  it('relies on a holder with a full disk only if its own disk is short too', () => {
    const isFull = (id: string): boolean => id === 'c';
    assert.equal(verdict({ isFull }), 'full');
    assert.equal(verdict({ isFull, placement: { ...PLACEMENT, draining: ['a'] } }), 'full');
    assert.equal(verdict({ isFull, isDiskShort: true }), 'drop');
  });

  it('is judged by the placement of the moment', () => {
    assert.equal(verdict({ placement: placed(['abc'], { version: 6 }) }), 'named');
    assert.equal(verdict({ placement: { ...PLACEMENT, version: 6 } }), 'unconfirmed');
  });

  it('leaves fewer than the copies only if the node is draining', () => {
    assert.equal(verdict({ placement: placed(['bc']) }), 'too-few');
    assert.equal(verdict({ placement: placed(['bc'], { draining: ['a'] }) }), 'drop');
  });

  it('waits for history that no named node has, and for readers', () => {
    const young = [since(200), since(300), since(400)];
    const placement = { ...PLACEMENT, draining: ['a'] };
    assert.equal(verdict({}, since(400)), 'drop');
    assert.equal(verdict({}, ...young), 'history');
    const leaving = { placement: { ...PLACEMENT, draining: ['d'] } };
    assert.equal(verdict(leaving, since(200), since(300)), 'history');
    for (const own of [since(200), { horizon: lsn(200) }, { hasWaited: () => true }, { placement }])
      assert.equal(verdict(own, ...young), 'drop');
    assert.equal(verdict({ oldestLease: 399 }, since(400)), 'lease');
    assert.equal(verdict({ oldestLease: 399, isDiskShort: true }, ...young), 'drop');
    assert.equal(verdict({ oldestLease: 200, placement }, ...young), 'drop');
    assert.equal(verdict({ oldestLease: 199, placement }, ...young), 'lease');
  });
});
