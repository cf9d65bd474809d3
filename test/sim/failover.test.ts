// The real failover policy, watch and registry under a seeded simulation: computes that die, hang, are cut
// off from some nodes or all, silently or not, are stopped on purpose and come back; storage nodes that are
// restarted and forget the computes. Proves, per seed: no replica is promoted while the primary reaches so
// many nodes that no read quorum misses it; a primary that was stopped on purpose gets no successor; and when
// all is repaired there is one primary again, soon and for good, unless no process is left that remembers
// that there was one. SIM_SEEDS=n sets how many seeds, SEED=n replays one.
import assert from 'node:assert/strict';
import { mergeReports } from '../../src/engine/computes/policy.js';
import { FailoverSim, type SimCompute } from './failover-run.js';
import { runFailover } from './failover-seeds.js';
import { THOROUGH } from '../helpers/thorough.js';

describe('failover simulation', () => {
  const only = process.env['SEED'];
  const first = Number(only ?? 1);
  const count = only ? 1 : Number(process.env['SIM_SEEDS'] ?? (THOROUGH ? 100 : 15));

  it(`holds over ${count} seeds`, function () {
    this.timeout(Math.max(60_000, count * 1000));
    const totals = runFailover(first, count);
    if (only) return;
    assert.ok(totals.promotions > count, JSON.stringify(totals)); // else it proves nothing
    assert.ok(totals.forgotten < count / 10, JSON.stringify(totals));
  });

  it('ends with one primary when two replicas are promoted at the same moment (seed 1161)', function () {
    this.timeout(60_000);
    runFailover(1161, 1);
  });

  it('ends with one primary when two computes each reach three of six nodes (seed 104100007)', function () {
    this.timeout(60_000);
    runFailover(104_100_007, 1);
  });
});

describe('a primary that is restarted during a failover', function () {
  this.timeout(120_000);

  it('becomes the replica of a successor whose PostgreSQL is still starting', () => {
    let races = 0;
    for (let seed = 1; seed <= 60; seed++) {
      const sim = new FailoverSim({ seed, nodes: 3, computes: 2 });
      const { world } = sim;
      const [former, successor] = sim.computes as [SimCompute, SimCompute];
      world.run(30_000);
      former.die();
      for (let at = world.now; successor.role !== 'primary'; at += 10) {
        assert.ok(at < 90_000, `seed ${seed}: no failover`);
        world.run(at);
      }
      former.epoch = 0; // a new process
      former.start('primary');
      // It decides on its role a second after its start.
      let seesSuccessor = false;
      world.after(999, () => {
        seesSuccessor = mergeReports(former.reports()).some(
          (c) => c.role === 'primary' && c.state === 'promoting',
        );
      });
      world.run(world.now + 10_000);
      if (!seesSuccessor) continue;
      races++;
      assert.equal(sim.primary?.name, successor.name, `seed ${seed}`);
    }
    assert.ok(races >= 10, `${races} races`);
  });
});
