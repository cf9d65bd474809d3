/**
 * Hosts never make a second cluster while a first exists, never serve an old directory beside the real cluster, and all
 * end up in one cluster. SIM_SEEDS=n sets how many seeds, SEED=n replays one.
 */
import assert from 'node:assert/strict';
import { decide } from '../../src/serve/forming/decide.js';
import { THOROUGH } from '../helpers/thorough.js';
import { runForming } from './forming-run.js';

describe('forming simulation', function () {
  this.timeout(120_000);
  const only = process.env['SEED'];
  const count = only ? 1 : Number(process.env['SIM_SEEDS'] ?? (THOROUGH ? 5000 : 200));

  it(`holds its invariants over ${count} seeds`, () => {
    const totals = runForming(Number(only ?? 1), count);
    if (only) return;
    const { created, joined, adopted } = totals;
    assert.ok(created > 1.2 * count && joined > 5 * count && adopted > count / 10, JSON.stringify(totals));
  });

  it('finds out when a silent peer is taken for an empty one', () => {
    const careless: typeof decide = (own, answers, before) =>
      decide(
        own,
        answers.filter(({ report }) => report),
        before,
      );
    assert.throws(
      () => runForming(1, 300, careless),
      /a second cluster was made|an old directory serves alone/,
    );
  });

  it('finds out when one round of answers is believed', () => {
    assert.throws(
      () => runForming(1, 3000, (own, answers) => decide(own, answers, answers)),
      /a second cluster was made|an old directory serves alone/,
    );
  });

  it('finds out when a host starts without asking', () => {
    const hasty: typeof decide = (own, answers, before) =>
      own.holding.kind === 'cluster' ? { step: 'start', newer: null } : decide(own, answers, before);
    assert.throws(() => runForming(1, 300, hasty), /an old directory serves alone/);
  });
});
