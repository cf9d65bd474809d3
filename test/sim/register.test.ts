// The real register (engine/register) under a seeded simulation: hosts that read and change the document at
// the same time, change the members with it and are killed; messages that are lost, late, repeated or kept
// from some nodes; nodes that lose their power before or after any write, or lose their disk, beside the real
// rules of disk generations and configurations. Proves, per seed: the results that hosts got are one history,
// in which each version is its predecessor and one change; nothing that was done is undone, nothing is done
// twice, and a read has every change that was done before it began; after healing a change gets through.
// SIM_SEEDS=n sets how many seeds, SEED=n replays one.
import assert from 'node:assert/strict';
import { runRegister } from './register-run.js';
import { THOROUGH } from '../helpers/thorough.js';
import type { BrokenRule } from './register-node.js';

describe('register simulation', () => {
  const only = process.env['SEED'];
  const count = only ? 1 : Number(process.env['SIM_SEEDS'] ?? (THOROUGH ? 1000 : 60));

  it(`holds its invariants over ${count} seeds`, function () {
    this.timeout(Math.max(60_000, count * 1000));
    const { reads, changes, generations, wipes } = runRegister(Number(only ?? 1), count);
    if (only) return;
    // A simulation in which nothing happens proves nothing.
    assert.ok(reads > count && changes > 5 * count, `${reads} reads, ${changes} changes`);
    assert.ok(
      generations > 2 * count && wipes > 5 * count,
      `${generations} generations, ${wipes} lost disks`,
    );
  });

  const BROKEN: Record<Exclude<BrokenRule, 'configuration'>, string> = {
    promise: 'forgets at a restart what it promised',
    refill: 'votes without its memory and without asking others',
  };
  for (const [rule, what] of Object.entries(BROKEN))
    it(`finds out when a node ${what}`, function () {
      this.timeout(60_000);
      assert.throws(
        () => runRegister(1, 400, rule as BrokenRule),
        /others were told|was done|made twice|was made/,
      );
    });
});
