/**
 * Random operations on a cluster that has every kind of state, checked against docs/STATE.md (walk.ts).
 *
 *   npm run soak:states                                an hour
 *   npm run soak:states -- --seed 7 --minutes 5
 *   npm run soak:states -- --only promote --only sleep only these columns
 *   npm run soak:states -- --program DIR/bin/run.js    tests another release
 */
import { parseArgs } from 'node:util';
import { onInterrupt } from '../chaos/interrupt.js';
import { Random } from '../chaos/random.js';
import { OPERATIONS } from './operations.js';
import { Site } from './site.js';
import { Walk } from './walk.js';

const { values: flags } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    minutes: { type: 'string', default: '60' },
    only: { type: 'string', multiple: true },
    program: { type: 'string' },
  },
});
const [seed, minutes] = [Number(flags.seed), Number(flags.minutes)];
if (!Number.isInteger(seed) || !(minutes > 0)) throw new Error('--seed and --minutes take numbers');
const unknown = flags.only?.find((name) => !(name in OPERATIONS));
if (unknown !== undefined) throw new Error(`docs/STATE.md has no column "${unknown}"`);

const site = await Site.place(flags.program);
onInterrupt(() => site.destroy());
const walk = new Walk(site, new Random(seed), flags.only);
try {
  await walk.begin(3);
  const begun = Date.now();
  const seconds = (): number => Math.round((Date.now() - begun) / 1000);
  while (seconds() < minutes * 60) {
    await walk.step();
    console.log(`${seconds()} s: ${walk.steps.at(-1)}`);
  }
  console.log(`seed ${seed}: ${walk.steps.length} steps, ${walk.cellsChecked} cells as the table says`);
} catch (cause) {
  console.error(await site.logs());
  throw new Error(`seed ${seed}, step ${walk.steps.length}: ${walk.steps.at(-1)}`, { cause });
} finally {
  await site.destroy();
}
