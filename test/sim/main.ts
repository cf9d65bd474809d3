/**
 * npm run sim -- [--seeds N] [--seed S] [--only NAME] [--verbose]: each simulation of random faults over N seeds from S
 * on (1000 from 1), until one fails. `--seed S` alone replays one. `npm run soak -- sim` gives each the same time instead.
 */
import { parseArgs } from 'node:util';
import { Budget, IS_SOAK, SEED, SOAK_MS } from '../soak/budget.js';
import { runFailover } from './failover-seeds.js';
import { runForming } from './forming-run.js';
import { runGossip } from './gossip-seeds.js';
import { runLifecycle } from './lifecycle-run.js';
import { runPlacement } from './placement-run.js';
import { runRegister } from './register-run.js';
import { runRepair } from './repair-run.js';
import { run } from './seeds.js';
import { runTablePositions } from './table-positions-run.js';

const { values } = parseArgs({
  options: {
    seeds: { type: 'string' },
    seed: { type: 'string' },
    only: { type: 'string' },
    verbose: { type: 'boolean' },
  },
});
let first = Number(values.seed ?? SEED);
let count = Number(values.seeds ?? (values.seed === undefined && !IS_SOAK ? 1000 : 1));

/** A soak takes the seeds in batches, which grow until they take this long. */
const BATCH_MS = SOAK_MS / 100;

/** The quickest first. Each returns what has happened in it. */
const SIMULATIONS: Readonly<Record<string, () => object | Promise<object>>> = {
  lifecycle: () => ({ cases: runLifecycle(first, count).size }),
  'table-positions': () => runTablePositions(first, count),
  forming: () => runForming(first, count),
  register: () => runRegister(first, count),
  quorum: () =>
    run(first, count, (seed, options, result) => {
      if (values.verbose) console.log(seed, JSON.stringify(options), JSON.stringify(result));
    }),
  repair: () => runRepair(first, count),
  placement: () => runPlacement(first, count),
  failover: () => runFailover(first, count),
  gossip: () => runGossip(first, count),
};

const chosen = Object.entries(SIMULATIONS).filter(([name]) => name === (values.only ?? name));
if (
  !Number.isSafeInteger(first) ||
  !Number.isSafeInteger(count) ||
  first < 0 ||
  count < 1 ||
  chosen.length === 0
) {
  const names = Object.keys(SIMULATIONS).join('|');
  console.error(`usage: npm run sim -- [--seeds N] [--seed S] [--only ${names}] [--verbose]`);
  process.exit(2);
}
try {
  const [start, least] = [first, count];
  for (const [name, simulate] of chosen) {
    const budget = new Budget(1 / chosen.length);
    [first, count] = [start, least];
    do {
      const begun = performance.now();
      const totals = JSON.stringify(await simulate());
      const ms = performance.now() - begun;
      console.log(`${name}: ${count} seeds from ${first} in ${(ms / 1000).toFixed(1)} s: ${totals}`);
      first += count;
      if (ms < BATCH_MS) count *= 2;
    } while (IS_SOAK && !budget.isOver);
  }
} catch (err) {
  console.error((err as Error).message, (err as Error).cause ?? '');
  process.exit(1);
}
