/**
 * npm run soak:answers: answers.test.ts seed after seed, with tables up to three times as large as the tiny
 * cache, rewrites, a replica, and events that end the primary (pair.ts). Even seeds have a large cache.
 * MINUTES (60), SEED (1; the first), CORES (no limit; 0.3 pauses so as to use about that share of one
 * processor), EVENTS (all; a list with commas), TURNS (100; statements after each event). Exits with 1 at the
 * first difference, and prints its seed. SIGTERM ends it after the current round.
 */
import { namesSetting, numberSetting } from '../../lab/benchmarks/benchmark.js';
import { hash, Random } from '../chaos/random.js';
import { Pacer } from './pacer.js';
import { EVENTS, Pair, type Event } from './pair.js';
import { Trial } from './trial.js';
import { Twins } from './twins.js';

const SHAPES = [
  { rows: 3000, ballast: 1 },
  { rows: 9000, ballast: 0.5 },
  { rows: 1500, ballast: 1 },
  { rows: 36_000, ballast: 0 },
];
/** Rounds of a seed without events. With events it has one round for each. */
const ROUNDS = 3;
const events = namesSetting('EVENTS', EVENTS);
const turns = numberSetting('TURNS', 100);
const begun = Date.now();
let until = begun + numberSetting('MINUTES', 60) * 60_000;
process.once('SIGTERM', () => (until = Date.now()));

/** By cache and event: how often it happened, and how often the next primary began with blocks of the table. */
const counts = new Map<string, { all: number; warm: number }>();

function count(name: string, isWarm: boolean): void {
  const { all, warm } = counts.get(name) ?? { all: 0, warm: 0 };
  counts.set(name, { all: all + 1, warm: warm + Number(isWarm) });
}

async function runSeed(twins: Twins, pair: Pair, pacer: Pacer, seed: number): Promise<void> {
  const shape = SHAPES[Math.ceil(seed / 2) % SHAPES.length]!;
  const cache = seed % 2 === 0 ? 'large' : 'tiny';
  const random = new Random(hash(`events ${seed}`));
  const rounds: (Event | null)[] =
    events.length > 0 ? random.shuffle(events) : Array<null>(ROUNDS).fill(null);
  const progress = (what: string): void => {
    const elapsedMs = Date.now() - begun;
    const used = `${(elapsedMs / 60_000).toFixed(1)} min, ${(pacer.usedMs / elapsedMs).toFixed(2)} cores`;
    console.log(`[${used}] seed ${seed}, ${cache} cache, ${shape.rows} rows: ${what}`);
  };
  await pair.useCache(cache);
  await Trial.run(twins, { seed, ...shape }, async (trial) => {
    for (const event of rounds) {
      if (Date.now() >= until) break;
      if (random.below(3) === 0) await trial.maintain();
      if (event !== null) {
        await pacer.sample();
        const happen = async (): Promise<void> => {
          progress(event);
          count(`${cache} cache, ${event}`, await pair.run(event));
        };
        await trial.interrupt(happen, { needsIdle: event === 'sleep', isCrash: event.endsWith('crash') });
      }
      await trial.play(turns);
      // Only now, because it evicts the blocks that have survived the event.
      await twins.setBallast(shape.ballast);
      await trial.check();
      await pair.checkReplica();
      await pacer.pause(until - Date.now());
    }
    if (cache === 'tiny' && Date.now() < until) {
      // The cache evicts no more than it must, and this needs a whole table evicted.
      await twins.setBallast(1);
      await trial.splitBehindGc();
    }
    await twins.cluster.amcheck();
  });
  const { statements, rows, blocksAbsent } = twins.counters;
  const happened = [...counts.values()].reduce((sum, { all }) => sum + all, 0);
  progress(
    `no difference in ${statements} statements, ${rows} rows and ${happened} events; ${blocksAbsent} blocks seen absent`,
  );
}

const twins = await Twins.start();
try {
  const [pair, pacer] = [new Pair(twins), new Pacer(twins, numberSetting('CORES', Infinity))];
  await pair.addReplica();
  for (let seed = numberSetting('SEED', 1); Date.now() < until; seed++)
    await runSeed(twins, pair, pacer, seed);
} catch (err) {
  console.error(await twins.cluster.logs());
  throw err;
} finally {
  for (const name of [...counts.keys()].sort()) {
    const { all, warm } = counts.get(name)!;
    console.log(`${name}: ${all} times; the primary began with blocks of the table after ${warm}`);
  }
  await twins.destroy();
}
