/** The random faults of the gossip simulation, and the checks that its tests share (gossip.test.ts). */
import assert from 'node:assert/strict';
import { GossipSim, ROUND, stateAt, type GossipSimOptions } from './gossip-run.js';

/** Rounds for an update to reach everyone, per log2 of the members. */
export const SPREAD = 2;

/** A run whose failure says how to have it again. */
export function simulate(options: GossipSimOptions, play: (sim: GossipSim) => void): GossipSim {
  const sim = new GossipSim(options);
  try {
    play(sim);
    return sim;
  } catch (err) {
    throw new Error(
      `gossip, seed ${options.seed} failed (${(err as Error).message}); replay with SEED=${options.seed}; options ${JSON.stringify(options)}`,
      { cause: err },
    );
  }
}

/**
 * Each member's progress now; how many rounds until every
 * live member has heard of at least that much of each other.
 */
export function spread(sim: GossipSim, limit: number): number {
  const truth = new Map(sim.live.map(({ id, progress }) => [id, progress]));
  const waiting = new Set(sim.live);
  return sim.rounds('news of all at all', limit, () => {
    for (const member of waiting) {
      const views = new Map(member.gossip!.view(member.now).members.map((view) => [view.id, view]));
      if ([...truth].every(([id, progress]) => id === member.id || (views.get(id)?.epoch ?? -1) >= progress))
        waiting.delete(member);
    }
    return waiting.size === 0;
  });
}

/** Seeds first, first + 1, ...; throws at the first that fails. */
export function runGossip(first: number, count: number): Record<'messages' | 'deaths' | 'bytesMax', number> {
  let [messages, deaths, bytesMax] = [0, 0, 0];
  for (let seed = first; seed < first + count; seed++) {
    const nodes = 3 + (seed % 10);
    const faults = {
      dropRate: [0, 0.1, 0.4][seed % 3]!,
      duplicateRate: 0.1,
      delayTail: [20, 200, 1500][seed % 4] ?? 20,
    };
    const sim = simulate({ seed, nodes, faults, drift: 0.2, encode: true }, (run) => {
      chaos(run, 40);
      run.heal();
      for (const id of run.ids) {
        const member = run.member(id);
        if (!member.gossip) member.start(run.ids);
        else if (member.paused) member.resume();
      }
      run.rounds('agreement after healing', 8 * Math.log2(nodes) + 8, () => run.agreed());
      spread(run, SPREAD * Math.log2(nodes) + 2);
      for (const member of run.live)
        for (const view of member.gossip!.view(member.now).members) {
          const { epoch, scl, appliedLsn, gcLsn, load } = stateAt(view.epoch);
          const whole = [view.epoch, view.scl, view.appliedLsn, view.gcLsn, view.load];
          assert.deepEqual(whole, [epoch, scl, appliedLsn, gcLsn, load], 'a vector of two versions');
        }
    });
    messages += sim.messages;
    deaths += sim.deaths().length;
    bytesMax = Math.max(bytesMax, sim.bytesMax);
  }
  return { messages, deaths, bytesMax };
}

/** Runs rounds of crashes, restarts, pauses and partitions. */
function chaos(sim: GossipSim, rounds: number): void {
  const { world } = sim;
  const end = world.now + rounds * ROUND;
  while (world.now < end) {
    const member = sim.member(world.pick(sim.ids));
    const kind = world.pick([
      'crash',
      'start',
      'start',
      'pause',
      'resume',
      'resume',
      'partition',
      'join',
    ] as const);
    if (kind === 'crash') member.crash();
    else if (kind === 'start' && !member.gossip) member.start(sim.ids);
    else if (kind === 'pause' && member.gossip) member.paused = true;
    else if (kind === 'resume' && member.paused) member.resume();
    else if (kind === 'partition') world.partition(new Map(sim.ids.map((id) => [id, world.between(0, 1)])));
    else if (kind === 'join') world.partition(new Map());
    sim.run(world.random() * 3);
  }
}
