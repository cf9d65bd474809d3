// The rule of logical following under seeded writes, DDL and crashes, and bugs that the simulation must be able to find.
import assert from 'node:assert/strict';
import * as rule from '../../src/engine/copies/table-positions.js';
import { lsn } from '../../src/engine/lsn.js';
import { runTablePositions, type Rule } from './table-positions-run.js';

const SEEDS = 500;
const WRONG = /has the wrong rows/;

const BUGS: Record<string, [Partial<Rule>, RegExp]> = {
  'the position follows the source beyond the snapshot of a copy': [
    { advanced: (position, reported) => lsn(Math.max(position, reported)) },
    WRONG,
  ],
  'a range does not end at the next copy': [
    {
      nextRange: (tables, position, limit) => ({ ...rule.nextRange(tables, position, limit), until: limit }),
    },
    WRONG,
  ],
  'a table gets commits that its copy has': [{ copiedAt: (table) => rule.copiedAt(table, lsn(0)) }, WRONG],
  'a table is copied in a snapshot that the stream has passed': [{ mayCopyAt: () => true }, WRONG],
  'a rewrite goes unnoticed': [
    {
      continuing: (tables, seen) =>
        tables.filter((one) => seen.some(({ oid, shape }) => oid === one.oid && shape === one.shape)),
    },
    WRONG,
  ],
  'main waits for a table that keeps changing': [
    { mayLeaveOut: (troubles) => troubles.length === 0 },
    /beside steady DDL/,
  ],
};

describe('the positions of tables in logical following', function () {
  this.timeout(120_000);

  it('give each commit to each table once, and let the others pass a table in trouble', () => {
    const { crashes, leftOut } = runTablePositions(1, SEEDS);
    assert.ok(crashes! > SEEDS && leftOut! > SEEDS / 2);
  });

  for (const [bug, [wrong, symptom]] of Object.entries(BUGS))
    it(`finds the bug that ${bug}`, () =>
      assert.throws(() => runTablePositions(1, SEEDS, { ...rule, ...wrong }), symptom));
});
