/**
 * npm run soak -- answers: answers.test.ts seed after seed, with tables up to three times as large as the tiny
 * cache, rewrites, a replica, and events that end the primary (pair.ts). Even seeds have a large cache.
 * MINUTES (60), SEED (1; the first), CORES (no limit; 0.3 pauses so as to use about that share of one
 * processor), EVENTS (all; a list with commas), TURNS (100; statements after each event). Exits with 1 at the
 * first difference, and prints its seed. SIGTERM ends it after the current round.
 * SPREAD=1 spreads the pages over six nodes, and adds the events of node-events.ts. SEEDS limits the number of seeds.
 * POLICIES=1 gives the daemons random-policies.mjs with each seed.
 */
import { fileURLToPath } from 'node:url';
import { namesSetting, numberSetting } from '../../lab/benchmarks/benchmark.js';
import { hash, Random } from '../chaos/random.js';
import { assertSamePages } from '../helpers/same-pages.js';
import { NODE_EVENTS, NodeEvents, type NodeEvent } from './node-events.js';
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
/** Rounds of a seed without events. With events it has one round for each time that one happens. */
const ROUNDS = 3;
const isSpread = numberSetting('SPREAD', 0) !== 0;
const events = namesSetting<Event | NodeEvent>('EVENTS', isSpread ? [...EVENTS, ...NODE_EVENTS] : EVENTS);
const isOfNodes = (event: string | null): event is NodeEvent => NODE_EVENTS.some((one) => one === event);
/** Switchovers come in a row: what a primary has changed without WAL can mislead it only when it is the primary again. */
const repeated = <T>(event: T): T[] => Array<T>(event === 'switchover' ? 4 : 1).fill(event);
const hasPolicies = numberSetting('POLICIES', 0) !== 0;
const RANDOM_POLICIES = fileURLToPath(new URL('random-policies.mjs', import.meta.url));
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

/** For the daemons that start from now on. */
function useSettings(seed: number): void {
  const policies = hasPolicies ? { policies: { module: RANDOM_POLICIES, options: { seed } } } : {};
  // Moves are slowed down so that they last for many statements.
  const moves = isSpread ? { rebuild: { bytesPerSecond: 2 ** 21 } } : {};
  process.env['AURORA_STORAGE_SETTINGS'] = JSON.stringify({ ...policies, ...moves });
  process.env['AURORA_COMPUTE_SETTINGS'] = JSON.stringify(policies);
}

async function runSeed(twins: Twins, pair: Pair, pacer: Pacer, seed: number): Promise<void> {
  const shape = SHAPES[Math.ceil(seed / 2) % SHAPES.length]!;
  const cache = seed % 2 === 0 ? 'large' : 'tiny';
  const random = new Random(hash(`events ${seed}`));
  const nodeEvents = new NodeEvents(twins.cluster, random);
  const rounds: (Event | NodeEvent | null)[] =
    events.length > 0 ? random.shuffle(events).flatMap(repeated) : Array<null>(ROUNDS).fill(null);
  const progress = (what: string): void => {
    const elapsedMs = Date.now() - begun;
    const used = `${(elapsedMs / 60_000).toFixed(1)} min, ${(pacer.usedMs / elapsedMs).toFixed(2)} cores`;
    console.log(`[${used}] seed ${seed}, ${cache} cache, ${shape.rows} rows: ${what}`);
  };
  useSettings(seed);
  await pair.useCache(cache);
  await Trial.run(twins, { seed, ...shape }, async (trial) => {
    const play = async (): Promise<void> => {
      await trial.play(turns);
      // Only now, because it evicts the blocks that have survived the event.
      await twins.setBallast(shape.ballast);
      await trial.check();
      await pair.checkReplica();
    };
    for (const event of rounds) {
      if (Date.now() >= until) break;
      if (random.below(3) === 0) await trial.maintain();
      if (event !== null) await pacer.sample();
      if (isOfNodes(event)) {
        progress(event);
        await nodeEvents.during(event, play);
        count(`${cache} cache, ${event}`, false);
        await assertSamePages(twins.cluster, ['item']);
      } else if (event !== null) {
        const happen = async (): Promise<void> => {
          progress(event);
          count(`${cache} cache, ${event}`, await pair.run(event));
        };
        await trial.interrupt(happen, { needsIdle: event === 'sleep', isCrash: event.endsWith('crash') });
        await play();
      } else await play();
      await pacer.pause(until - Date.now());
    }
    if (cache === 'tiny' && Date.now() < until) {
      // The cache evicts no more than it must, and this needs a whole table evicted.
      await twins.setBallast(1);
      await trial.splitBehindGc();
    }
    await twins.cluster.amcheck();
    if (isSpread) await assertSamePages(twins.cluster);
  });
  const { statements, rows, blocksAbsent } = twins.counters;
  const happened = [...counts.values()].reduce((sum, { all }) => sum + all, 0);
  progress(
    `no difference in ${statements} statements, ${rows} rows and ${happened} events; ${blocksAbsent} blocks seen absent`,
  );
}

const first = numberSetting('SEED', 1);
useSettings(first);
const twins = await Twins.start({ isSpread });
try {
  const [pair, pacer] = [new Pair(twins), new Pacer(twins, numberSetting('CORES', Infinity))];
  await pair.addReplica();
  const end = first + numberSetting('SEEDS', Infinity);
  for (let seed = first; seed < end && Date.now() < until; seed++) await runSeed(twins, pair, pacer, seed);
} catch (err) {
  console.error(await twins.cluster.logs());
  throw err;
} finally {
  for (const name of [...counts.keys()].sort()) {
    const { all, warm } = counts.get(name)!;
    const warmth = `; the primary began with blocks of the table after ${warm}`;
    console.log(`${name}: ${all} times${isOfNodes(name.split(', ')[1]!) ? '' : warmth}`);
  }
  await twins.destroy();
}
