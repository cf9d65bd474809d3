/** The decisions of a host that is about to stop, or that waits for a primary in vain. */
import assert from 'node:assert/strict';
import { firstWithoutPrimary, leavingStep } from '../../../src/engine/computes/leaving.js';
import type { KnownCompute } from '../../../src/engine/computes/types.js';
import { knownCompute } from '../../helpers/known-compute.js';

type More = Partial<KnownCompute>;
const primary = (name: string, more: More = {}): KnownCompute =>
  knownCompute(name, { role: 'primary', ...more });
const starting = (name: string, more: More = {}): KnownCompute =>
  knownCompute(name, { state: 'starting', ...more });

describe('a host that is about to stop', () => {
  const handingOver = (successor: string): More => ({ state: 'handing-over', successor });
  const cases: [what: string, computes: KnownCompute[], kind: string, successor?: string][] = [
    [
      'hands over to the best replica elsewhere',
      [primary('a'), knownCompute('a2'), knownCompute('b'), knownCompute('c', { priority: 90 })],
      'hand-over',
      'c',
    ],
    [
      'passes over a host that is leaving too, or is silent',
      [
        primary('a'),
        knownCompute('b', { failover: false }),
        knownCompute('c', { ageMs: 9000 }),
        knownCompute('d'),
      ],
      'hand-over',
      'd',
    ],
    ['waits for a replica that is starting', [primary('a'), starting('b')], 'wait'],
    [
      'does not wait for replicas that cannot take over',
      [primary('a'), knownCompute('a2'), starting('b', { failover: false })],
      'alone',
    ],
    [
      'waits for its successor, even if that is leaving',
      [primary('a', handingOver('b')), primary('b', { epoch: 0, state: 'starting', failover: false })],
      'wait',
    ],
    ['is done when its successor runs', [primary('a', handingOver('b')), primary('b', { epoch: 4 })], 'done'],
    [
      'waits when it is the successor of another host',
      [primary('b', handingOver('a')), knownCompute('a'), knownCompute('c')],
      'wait',
    ],
    [
      'waits while it is being promoted',
      [primary('b', { ageMs: 9000 }), knownCompute('a', { state: 'promoting' }), knownCompute('c')],
      'wait',
    ],
    ['has nothing to do with a replica', [primary('b'), knownCompute('a')], 'done'],
    [
      'leaves a primary alone that a person has stopped',
      [primary('a', { state: 'stopping', resigned: 'stopped' }), knownCompute('b')],
      'done',
    ],
  ];
  for (const [what, computes, kind, successor] of cases)
    it(what, () =>
      assert.deepEqual(leavingStep(computes, ['a', 'a2']), {
        kind,
        ...(successor && { primary: 'a', successor }),
      }),
    );
});

describe('replicas that wait for a primary', () => {
  it('agree on the one that takes over, if the storage nodes know of no primary', () => {
    const waiting = [starting('a', { failover: false }), starting('b'), knownCompute('c')];
    assert.deepEqual(
      ['a', 'b', 'c'].map((own) => firstWithoutPrimary(waiting, [own])),
      [null, 'b', null],
    );
    assert.equal(
      firstWithoutPrimary([...waiting, primary('d', { ageMs: 60_000, resigned: 'stopped' })], ['b']),
      null,
    );
    assert.equal(firstWithoutPrimary([...waiting, knownCompute('d', { state: 'promoting' })], ['b']), null);
  });
});
