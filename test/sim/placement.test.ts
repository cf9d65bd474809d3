// Moves of pages under a seeded simulation, with the real planner, register and rules of fills, drops and WAL
// retention: a parent and a branch; crashes, lost and full disks, partitions, and messages that are lost, late or repeated; several
// balancers; commands that add, drain, remove and pause, and die before they announce. Proves, per seed: no drop leaves
// too few copies; no two placements have one version; some holder of each group can always get the WAL that it lacks;
// after the faults, and after a node has died for good, everything gets to its place and stays there.
// SIM_SEEDS=n sets how many seeds, SEED=n replays one.
import assert from 'node:assert/strict';
import { THOROUGH } from '../helpers/thorough.js';
import type { BrokenMoveRule } from './placement-node.js';
import { runPlacement } from './placement-run.js';

const CI_SEEDS = 16;

describe('simulation of moves', () => {
  const only = process.env['SEED'];
  const count = only ? 1 : Number(process.env['SIM_SEEDS'] ?? (THOROUGH ? 200 : CI_SEEDS));

  it(`holds its invariants over ${count} seeds`, function () {
    this.timeout(Math.max(120_000, count * 3000));
    const counts = runPlacement(Number(only ?? 1), count);
    if (only) return;
    // A simulation in which nothing happens proves nothing.
    const { plans, drops, wipes, rebuilds, generations } = counts;
    assert.ok(plans > 5 * count && drops > 20 * count && generations > count, JSON.stringify(counts));
    assert.ok(wipes > count / 2 && rebuilds > 0, JSON.stringify(counts));
  });

  // With its old list of members it never gossips to the new node, whose balancer then keeps taking its groups away.
  it('comes to rest after a node was added while a wiped voter waited for the document (seed 377)', function () {
    this.timeout(120_000);
    runPlacement(377, 1);
    assert.throws(() => runPlacement(377, 1, 'configuration'), /node 1 lacks generation 2/);
  });

  it('moves a group on whose target has filled up, although its holders are full too (seed 31)', function () {
    this.timeout(120_000);
    runPlacement(31, 1);
  });

  it('comes to rest after a page node alone has accepted the first document (seed 1495)', function () {
    this.timeout(120_000);
    runPlacement(1495, 1);
  });

  const BROKEN: Record<Exclude<BrokenMoveRule, 'configuration'>, [what: string, finding: RegExp]> = {
    confirmation: ['drops without a confirmation', /has left \d of \d copies|no holder/],
    version: ['ignores the version in a confirmation', /has left \d of \d copies/],
    'own-version': ['drops under a placement that it no longer has', /has left \d of \d copies/],
    accepted: ['acts on a placement that it has merely accepted', /two placements have version/],
    retention: ['keeps no WAL for the holders of groups', /can get the WAL that it lacks/],
    full: ['confirms nothing while its disk is full', /does not give up group/],
  };
  for (const [rule, [what, finding]] of Object.entries(BROKEN))
    it(`finds out when a node ${what}`, function () {
      this.timeout(120_000);
      assert.throws(() => runPlacement(1, CI_SEEDS, rule as BrokenMoveRule), finding);
    });
});
