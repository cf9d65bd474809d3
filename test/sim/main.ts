/**
 * npm run sim -- [--seeds N] [--seed S] [--only NAME] [--verbose]: each simulation of random faults over N seeds from S
 * on (1000 from 1), until one fails. `--seed S` alone replays one.
 */
import { parseArgs } from 'node:util';
import { runFailover } from './failover-seeds.js';
import { runForming } from './forming-run.js';
import { runGossip } from './gossip-seeds.js';
import { runLifecycle } from './lifecycle-run.js';
import { runPlacement } from './placement-run.js';
import { runRegister } from './register-run.js';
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
const first = Number(values.seed ?? 1);
const count = Number(values.seeds ?? (values.seed === undefined ? 1000 : 1));

/** The quickest first. Each returns what has happened in it. */
const SIMULATIONS: Readonly<Record<string, () => object>> = {
  lifecycle: () => ({ cases: runLifecycle(first, count).size }),
  'table-positions': () => runTablePositions(first, count),
  forming: () => runForming(first, count),
  register: () => runRegister(first, count),
  quorum: () =>
    run(first, count, (seed, options, result) => {
      if (values.verbose) console.log(seed, JSON.stringify(options), JSON.stringify(result));
    }),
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
  for (const [name, simulate] of chosen) {
    const begun = performance.now();
    const totals = JSON.stringify(simulate());
    const seconds = ((performance.now() - begun) / 1000).toFixed(1);
    console.log(`${name}: ${count} seeds from ${first} in ${seconds} s: ${totals}`);
  }
} catch (err) {
  console.error((err as Error).message, (err as Error).cause ?? '');
  process.exit(1);
}
