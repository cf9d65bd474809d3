// Repair under seeded losses of files and crashes, and bugs that the simulation must be able to find.
import assert from 'node:assert/strict';
import { lsn } from '../../src/engine/lsn.js';
import { TABLE, type Action } from '../../src/engine/repair/next-repair.js';
import { watchGuards } from '../helpers/guards.js';
import type { Bug } from './repair-node.js';
import { runRepair } from './repair-run.js';

const SEEDS = 150;
/** A run with a bug ends at its first finding. */
const SEEDS_WITH_BUG = 1500;

const BUGS: Record<string, [Bug, RegExp]> = {
  'the first file that is found counts as the beginning of the WAL': [
    ({ disk: { wal } }) => (wal.rename = (from) => wal.unlink(from)),
    /takes lost WAL for removed WAL/,
  ],
  'a WAL that begins inside its last segment counts as whole': [
    (_, { pages }) => Object.assign(pages, { controlSnapshot: () => null }),
    /hides its loss/,
  ],
  'WAL is dropped before its pages are flushed': [
    (_, { pages }) => Object.assign(pages, { flush: async () => undefined }),
    /drops WAL that its pages need/,
  ],
  'older WAL is fetched as if it were damage': [
    ({ log }) => (log.prepend = (begin) => log.beginAt(begin)),
    /older WAL costs/,
  ],
  'WAL that a peer has is not asked for once it is dropped': [
    (_, parts) => Object.assign(parts, { neededFrom: () => Infinity }),
    /hides that it lacks older WAL/,
  ],
  'a lost beginning is never fetched if an earlier release wrote the WAL': [
    ({ log }) => {
      const beginAt = log.beginAt.bind(log);
      log.beginAt = (at) => beginAt(lsn(Math.max(at, log.startLsn)));
    },
    /has not healed|no node reports/,
  ],
};

/** Rows of the table, by their first gap and their action, and the action that replaces it. */
const WRONG_ROWS: Record<string, [string, Action, Action, RegExp]> = {
  'pages that end before the WAL begins are left alone': [
    'unapplied',
    'copy pages',
    'none',
    /has not healed|no node reports/,
  ],
  'the repair of a loss on all nodes never ends': ['segment', 'report', 'wait', /no node reports/],
  'a loss on all nodes costs all votes': ['applied', 'drop WAL', 'wait', /has not healed|no node reports/],
  'a node gives up its vote although too few others have theirs': [
    'behind',
    'wait',
    'rebuild',
    /gives up a vote/,
  ],
  'an unreadable end on a majority costs their votes': [
    'end',
    'accept end',
    'wait',
    /garbage has not healed/,
  ],
  'an unreadable end is accepted without the peers': ['end', 'wait', 'accept end', /loses a commit/],
  'a stopped branch is not caught up': ['newer', 'catch up', 'wait', /stays behind/],
  'older WAL is not fetched': ['older', 'extend WAL', 'none', /has not healed|no node reports/],
  'a node that its peers have left behind stays behind': [
    'behind',
    'rebuild',
    'wait',
    /has not healed|no node reports/,
  ],
};

describe('repair', function () {
  this.timeout(300_000);
  const assertReached = watchGuards();

  it('heals every loss on a minority, and reports what all nodes have lost', async () => {
    const totals = await runRepair(1, SEEDS);
    for (const what of [
      'losses on 1',
      'losses on 2',
      'losses on 3',
      'crashes',
      'drops',
      'rebuilds',
      'lost last segments',
      'returns without a writer',
      'fetches of older WAL',
    ])
      assert.ok(totals[what]! >= 2, `${what}: ${totals[what]}`);
    assertReached('repair overtaken');
    assertReached('WAL file removed in use');
  });

  for (const [name, [bug, symptom]] of Object.entries(BUGS))
    it(`finds the bug that ${name}`, () => assert.rejects(runRepair(1, SEEDS_WITH_BUG, bug), symptom));

  for (const [name, [gap, action, wrong, symptom]] of Object.entries(WRONG_ROWS))
    it(`finds the bug that ${name}`, async () => {
      const row = TABLE.find((one) => one.gap[0] === gap && one.action === action)!;
      Object.assign(row, { action: wrong });
      await assert
        .rejects(runRepair(1, SEEDS_WITH_BUG), symptom)
        .finally(() => Object.assign(row, { action }));
    });
});
