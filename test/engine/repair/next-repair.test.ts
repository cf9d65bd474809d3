// The table of repairs has exactly one row for each situation, and a peer is asked only for WAL that it has.
import assert from 'node:assert/strict';
import { lsn } from '../../../src/engine/lsn.js';
import type { Copy, Range } from '../../../src/engine/repair/condition.js';
import {
  GAPS,
  nextRepair,
  rowsFor,
  TABLE,
  type Own,
  type Repair,
} from '../../../src/engine/repair/next-repair.js';

const range = (begin: number, end: number): Range => ({ begin: lsn(begin), end: lsn(end) });
const history = [{ epoch: 1, startLsn: lsn(100) }];
const WHOLE: Copy = {
  history,
  logStart: lsn(100),
  scl: lsn(900),
  damaged: [],
  appliedLsn: lsn(800),
  ingestError: null,
};

function repairOf(own: Partial<Own>, ...peers: Partial<Copy>[]): Repair {
  const connected = peers.map((peer, i) => ({ id: `n${i}`, status: { ...WHOLE, ...peer } }));
  const others = {
    connected,
    hasMajority: peers.length > 0,
    canRejoin: peers.length > 1,
    hasAll: peers.length > 1,
  };
  const needs = { isShortOfSpace: false, isLagging: false, neededFrom: lsn(100) };
  return nextRepair({ ...WHOLE, pages: 'whole', segment: lsn(700), ...needs, ...own }, others);
}

describe('the rule of repair', () => {
  it('has no gaps, no overlaps and no unused rows', () => {
    const used = new Set();
    for (const gap of GAPS)
      for (let bits = 0; bits < 32; bits++) {
        const has = (bit: number): boolean => (bits & bit) > 0;
        const situation = {
          gap,
          hasPages: has(1),
          hasSource: has(2),
          hasMajority: has(4),
          canRejoin: has(8),
          hasAll: has(16),
        };
        const rows = rowsFor(situation);
        assert.equal(rows.length, 1, JSON.stringify(situation));
        used.add(rows[0]);
      }
    assert.equal(used.size, TABLE.length);
  });

  it('fetches the part that a peer has undamaged, and in the same epochs', () => {
    const diverged = { history: [...history, { epoch: 2, startLsn: lsn(200) }] };
    const { offers } = repairOf(
      { damaged: [range(100, 500)] },
      { logStart: lsn(300) },
      { damaged: [range(150, 160), range(450, 600)] },
      diverged,
    );
    assert.deepEqual(
      offers.map(({ begin, end }) => [begin, end]),
      [
        [300, 500],
        [160, 450],
        [100, 200],
      ],
    );
  });

  it('replaces a frame with a known checksum only as a whole', () => {
    const own = { damaged: [{ ...range(200, 400), payloadCrc: 0 }] };
    assert.equal(repairOf(own, { logStart: lsn(300) }).action, 'drop WAL');
    assert.equal(repairOf(own, { logStart: lsn(200) }).action, 'fetch WAL');
  });

  it('fetches only the last segment to a disk that is nearly full, and drops the rest', () => {
    const { offers } = repairOf({ damaged: [range(100, 750)], isShortOfSpace: true }, {});
    assert.deepEqual(offers, [{ id: 'n0', ...range(700, 750) }]);
    assert.equal(repairOf({ damaged: [range(100, 700)], isShortOfSpace: true }, {}).action, 'drop WAL');
  });

  it('does not report the loss of WAL that was never committed', () => {
    const own = { damaged: [range(850, 900)] };
    assert.equal(repairOf(own, { scl: lsn(850) }, { scl: lsn(850) }).action, 'wait');
    assert.equal(repairOf(own, own, own).action, 'report');
  });

  it('accepts an unreadable end only when nothing shows that the WAL went on', () => {
    const own = { damaged: [range(900, 900)] };
    assert.equal(repairOf(own, own, own).action, 'accept end');
    assert.equal(repairOf(own, {}).action, 'wait');
    assert.equal(repairOf(own, {}, { scl: lsn(950) }).action, 'catch up');
    assert.equal(repairOf({ ...own, appliedLsn: lsn(950) }, {}, {}).action, 'wait');
  });

  it('extends the WAL only by a part that joins it, and not on a disk that is nearly full', () => {
    const own = { logStart: lsn(500) };
    const { action, offers } = repairOf(own, { damaged: [range(450, 600)] }, { logStart: lsn(300) });
    assert.deepEqual([action, offers], ['extend WAL', [{ id: 'n1', ...range(300, 500) }]]);
    assert.equal(repairOf({ ...own, isShortOfSpace: true }, {}).action, 'none');
    assert.equal(repairOf({ ...own, neededFrom: lsn(500) }, {}).action, 'none');
  });

  it('copies pages that stop at a bad record only from a peer that has got further', () => {
    const own = { ingestError: { code: 'WAL_BAD_CRC' } };
    assert.equal(repairOf(own, own, own).action, 'none');
    assert.equal(repairOf(own, own, { appliedLsn: lsn(900) }).action, 'copy pages');
  });
});
