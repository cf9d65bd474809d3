// The real gossip state machine under a seeded simulation: 10 to 200 members with clocks of their own, a
// network that drops, delays, duplicates, reorders and partitions, crashes and restarts. Proves, per seed:
// updates reach all in O(log n) rounds; no member is declared dead without loss; a death is known to all
// within a bounded time; the wrongly suspected refute; a restarted member is back under a higher incarnation;
// the view of a member never goes back within one incarnation; a healed network always agrees. GOSSIP_SEEDS=n
// sets how many seeds of the last part, SEED=n replays one.
import assert from 'node:assert/strict';
import { suspicionRounds } from '../../src/engine/gossip/index.js';
import { runGossip, simulate, spread, SPREAD } from './gossip-seeds.js';
import { THOROUGH } from '../helpers/thorough.js';

const SIZES = THOROUGH ? [10, 50, 100, 200] : [10, 25];

/**
 * Detection in rounds: someone's turn to probe it, a failed round, the suspicion, and word of it going round.
 */
function deathBound(nodes: number): number {
  return 6 + 1 + suspicionRounds(nodes) + SPREAD * Math.log2(nodes);
}

describe('in the gossip simulation,', function () {
  this.timeout(60_000);
  const replay = process.env['SEED'];
  const seedsOf = (count: number): number[] =>
    replay ? [Number(replay)] : Array.from({ length: count }, (_, i) => i + 1);

  for (const nodes of SIZES) {
    it(`${nodes} members: updates reach everyone within ${SPREAD} log2(n) rounds, and no member dies`, () => {
      for (const seed of seedsOf(nodes > 10 ? 1 : 3)) {
        simulate({ seed, nodes, seeds: 3 }, (sim) => {
          const limit = SPREAD * Math.log2(nodes);
          // From knowing three others to knowing all: a start is two spreads, of the members and of their
          // updates.
          const meeting = sim.rounds('all know all', 2 * limit, () => sim.agreed());
          const rounds = spread(sim, limit);
          assert.deepEqual(sim.deaths(), []);
          console.log(
            `      n=${nodes} seed=${seed}: all met after ${meeting} rounds; spread in ${rounds} of ${limit.toFixed(1)} rounds`,
          );
        });
      }
    });

    it(`${nodes} members: a crash is known to all within ${deathBound(nodes).toFixed(0)} rounds, a restart soon after`, () => {
      for (const seed of seedsOf(nodes > 10 ? 1 : 3)) {
        simulate({ seed, nodes }, (sim) => {
          sim.run(4);
          const victim = sim.ids[seed % nodes]!;
          const member = sim.member(victim);
          const before = member.gossip!.incarnation;
          member.crash();
          const suspected = sim.rounds('suspected by someone', 8, () =>
            sim.live.some(({ events }) => events.some((e) => e.id === victim && e.to === 'suspect')),
          );
          const died = sim.rounds('dead to all', deathBound(nodes), () => sim.allSee(victim, 'dead'));
          assert.deepEqual(
            sim.deaths((id) => id !== victim),
            [],
          );
          member.start(sim.ids);
          const back = sim.rounds('alive to all', SPREAD * Math.log2(nodes) + 2, () =>
            sim.allSee(victim, 'alive'),
          );
          assert.ok(sim.live.every((m) => m.id === victim || m.view(victim)!.incarnation > before));
          console.log(
            `      n=${nodes} seed=${seed}: suspected after ${suspected}, dead to all after ${suspected + died}, back after ${back} rounds`,
          );
        });
      }
    });
  }

  it('no member is suspected for long delays, duplicates and skewed clocks alone', () => {
    for (const seed of seedsOf(THOROUGH ? 5 : 2)) {
      const faults = { duplicateRate: 0.2, delayMin: 5, delayTail: 60 };
      simulate({ seed, nodes: 12, faults, drift: 0.2, encode: true }, (sim) => {
        sim.run(100);
        assert.deepEqual(sim.deaths(), []);
        assert.ok(sim.agreed());
      });
    }
  });

  it('a member that was cut off for less than the suspicion time refutes it, and is not declared dead', () => {
    let refutations = 0;
    for (const seed of seedsOf(20)) {
      simulate({ seed, nodes: 8, encode: true }, (sim) => {
        sim.run(5);
        const victim = sim.ids[seed % 8]!;
        const before = sim.member(victim).gossip!.incarnation;
        sim.world.partition(new Map(sim.ids.map((id) => [id, id === victim ? 1 : 0])));
        sim.run(3);
        const suspected = sim.live.some((member) => member.view(victim)?.state === 'suspect');
        sim.heal();
        sim.rounds('all alive again', suspicionRounds(8) + 8, () => sim.agreed());
        assert.deepEqual(
          sim.deaths((id) => id === victim),
          [],
        );
        if (suspected) assert.ok(sim.member(victim).gossip!.incarnation > before);
        refutations += sim.member(victim).gossip!.counters.refutations;
      });
    }
    if (!replay) assert.ok(refutations >= 15, `only ${refutations} refutations in 20 runs`);
  });

  it('two members that cannot reach each other, while the others can, are vouched for: neither is suspected', () => {
    for (const seed of seedsOf(3)) {
      simulate({ seed, nodes: 6, encode: true }, (sim) => {
        sim.run(5);
        sim.world.partition(
          new Map([
            ['node-2', 0],
            ['node-5', 1],
          ]),
        );
        sim.run(60);
        assert.deepEqual(
          sim.live.flatMap(({ events }) => events.filter(({ to }) => to !== 'alive')),
          [],
        );
        assert.ok(sim.member('node-2').gossip!.counters.indirectProbes > 10);
      });
    }
  });

  it('a member paused by SIGSTOP is declared dead, refutes that when it continues, and declares no other dead', () => {
    for (const seed of seedsOf(10)) {
      simulate({ seed, nodes: 3, encode: true }, (sim) => {
        sim.run(5);
        const stopped = sim.member('node-2');
        const before = stopped.gossip!.incarnation;
        stopped.paused = true;
        sim.rounds('dead to the others', 10, () => sim.allSee('node-2', 'dead'));
        sim.run(20);
        stopped.resume();
        sim.rounds('alive to all', 5, () => sim.agreed());
        assert.ok(stopped.gossip!.incarnation > before && stopped.gossip!.counters.refutations > 0);
        assert.deepEqual(
          stopped.events.filter((event) => event.to === 'dead'),
          [],
        );
      });
    }
  });

  it('halves that declared each other dead reunite when the partition ends', () => {
    for (const seed of seedsOf(3)) {
      simulate({ seed, nodes: 40 }, (sim) => {
        sim.run(3);
        sim.world.partition(new Map(sim.ids.map((id, i) => [id, i % 2])));
        sim.rounds('each half alone', 40, () =>
          sim.live.every(
            (m) => m.gossip!.view(m.now).members.filter((v) => v.state === 'dead').length === 20,
          ),
        );
        sim.heal();
        const rounds = sim.rounds('one again', 4 * Math.log2(40), () => sim.agreed());
        console.log(`      n=40 seed=${seed}: one again after ${rounds} rounds`);
      });
    }
  });

  it('a member that lost its memory, and counts its starts again, is alive again to all', () => {
    for (const seed of seedsOf(5)) {
      simulate({ seed, nodes: 6, encode: true }, (sim) => {
        const member = sim.member('node-4');
        for (let life = 0; life < 3; life++) {
          sim.run(4);
          member.crash();
          member.start(sim.ids);
        }
        sim.run(4);
        const before = member.gossip!.incarnation;
        member.crash();
        member.start(sim.ids, 1);
        member.progress = 0;
        sim.rounds(
          'alive to all',
          10,
          () => sim.agreed() && sim.live.every((m) => m.view('node-4')!.incarnation > before),
        );
      });
    }
  });

  it('a member that leaves is gone to all, and never declared dead', () => {
    for (const seed of seedsOf(5)) {
      simulate({ seed, nodes: 20 }, (sim) => {
        sim.run(4);
        const leaver = sim.member('node-7');
        sim.send('node-7', leaver.gossip!.leave());
        leaver.crash();
        sim.rounds('left to all', SPREAD * Math.log2(20), () => sim.allSee('node-7', 'left'));
        sim.run(20);
        assert.ok(sim.allSee('node-7', 'left'));
        assert.deepEqual(sim.deaths(), []);
      });
    }
  });

  it('the invariants hold through random faults, and all agree once these end', function () {
    const seeds = seedsOf(Number(process.env['GOSSIP_SEEDS'] ?? (THOROUGH ? 50 : 8)));
    this.timeout(60_000 + seeds.length * 500);
    const { messages, deaths, bytesMax } = runGossip(seeds[0]!, seeds.length);
    console.log(
      `      ${seeds.length} seeds, ${messages} messages, longest ${bytesMax} bytes, ${deaths} deaths noted`,
    );
    if (!replay) assert.ok(deaths > seeds.length, 'a simulation in which no member dies proves nothing');
  });
});
