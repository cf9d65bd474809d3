/**
 * npm run soak -- answers: answers.test.ts with tables up to three times as large as the tiny cache, rewrites, a replica,
 * and events that end the primary (pair.ts). An episode has each event once, and even seeds have a large cache.
 * With --spread, six nodes hold the pages, and the events of node-events.ts come too. TURNS (100; statements after each
 * event). POLICIES=1, as in `npm run soak -- policies`, gives the daemons random-policies.mjs with each seed.
 */
import { fileURLToPath } from 'node:url';
import { numberSetting } from '../../bench/benchmark.js';
import { hash, Random } from '../chaos/random.js';
import { assertSamePages } from '../helpers/same-pages.js';
import { soak, type Episode, type Plan, type Trail } from '../soak/walker.js';
import { NODE_EVENTS, NodeEvents, type NodeEvent } from './node-events.js';
import { EVENTS, Pair, type Event } from './pair.js';
import { Trial } from './trial.js';
import { Twins } from './twins.js';

const SHAPES = [
  { rows: 3000, ballast: 1 },
  { rows: 9000, ballast: 0.5 },
  { rows: 1500, ballast: 1 },
  { rows: 36_000, ballast: 0 },
];
const RANDOM_POLICIES = fileURLToPath(new URL('random-policies.mjs', import.meta.url));
const TURNS = numberSetting('TURNS', 100);

const eventsOf = (isSpread = false): (Event | NodeEvent)[] => [...EVENTS, ...(isSpread ? NODE_EVENTS : [])];
const isOfNodes = (event: string): event is NodeEvent => NODE_EVENTS.some((one) => one === event);
/** Switchovers come in a row: what a primary has changed without WAL can mislead it only when it is the primary again. */
const repeated = <T>(event: T): T[] => Array<T>(event === 'switchover' ? 4 : 1).fill(event);

/** For the daemons that start from now on. */
function useSettings({ seed, isSpread }: Plan): void {
  const hasPolicies = numberSetting('POLICIES', 0) !== 0;
  const policies = hasPolicies ? { policies: { module: RANDOM_POLICIES, options: { seed } } } : {};
  // Moves are slowed down so that they last for many statements.
  const moves = isSpread ? { rebuild: { bytesPerSecond: 2 ** 21 } } : {};
  process.env['AURORA_STORAGE_SETTINGS'] = JSON.stringify({ ...policies, ...moves });
  process.env['AURORA_COMPUTE_SETTINGS'] = JSON.stringify(policies);
}

async function run(trail: Trail, twins: Twins): Promise<string> {
  const { seed, isSpread } = trail.plan;
  const shape = SHAPES[Math.ceil(seed / 2) % SHAPES.length]!;
  const random = new Random(hash(`events ${seed}`));
  const [pair, nodeEvents] = [new Pair(twins), new NodeEvents(twins.cluster, random)];
  const events = random.shuffle(eventsOf(isSpread)).flatMap(repeated);
  let warmStarts = 0;
  await trail.take(`begin with ${shape.rows} rows and a ${twins.cache} cache`, () => pair.addReplica());
  await Trial.run(twins, { seed, ...shape }, async (trial) => {
    const play = async (): Promise<void> => {
      await trial.play(TURNS);
      // Only now, because it evicts the blocks that have survived the event.
      await twins.setBallast(shape.ballast);
      await trial.check();
      await pair.checkReplica();
    };
    for (const event of trail.route(events.length, () => events.shift()!))
      await trail.take(event, async () => {
        if (random.below(3) === 0) await trial.maintain();
        if (isOfNodes(event)) {
          await nodeEvents.during(event, play);
          return assertSamePages(twins.cluster, ['item']);
        }
        const happen = async (): Promise<void> => void (warmStarts += Number(await pair.run(event)));
        await trial.interrupt(happen, { needsIdle: event === 'sleep', isCrash: event.endsWith('crash') });
        return play();
      });
    await trail.take('check everything', async () => {
      if (twins.cache === 'tiny') {
        // The cache evicts no more than it must, and this needs a whole table evicted.
        await twins.setBallast(1);
        await trial.splitBehindGc();
      }
      await twins.cluster.amcheck();
      if (isSpread) await assertSamePages(twins.cluster);
    });
  });
  const { statements, rows, blocksAbsent } = twins.counters;
  return `${statements} statements and ${rows} rows alike, ${blocksAbsent} blocks seen absent, ${warmStarts} warm starts`;
}

async function open(trail: Trail): Promise<Episode> {
  const { seed, isSpread = false } = trail.plan;
  useSettings(trail.plan);
  const twins = await Twins.start({ isSpread, cache: seed % 2 === 0 ? 'large' : 'tiny' });
  return {
    run: () => run(trail, twins),
    evidence: () => twins.cluster.logs(),
    destroy: () => twins.destroy(),
  };
}

await soak({ open, steps: eventsOf, flags: [] });
