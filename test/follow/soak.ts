/**
 * npm run soak -- follow [--seconds 8] [--spread]: the rounds of trial.ts, with one fault each. --seconds is the time of the
 * statements before and after a fault. Exits with 1 at the first difference.
 */
import { parseArgs } from 'node:util';
import { onInterrupt } from '../chaos/interrupt.js';
import { rounds, SEED } from '../soak/budget.js';
import { Trial } from './trial.js';

// After each fault, the rows must come from storage.
process.env['AURORA_WARM_START'] = 'off';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '8' },
    spread: { type: 'boolean', default: false },
  },
});
const trial = await Trial.start(SEED, values.spread);
onInterrupt(() => trial.destroy());
try {
  const faults = trial.shuffledFaults();
  for (const round of rounds(1)) {
    if (faults.length === 0) faults.push(...trial.shuffledFaults());
    const fault = faults.shift()!;
    process.stdout.write(`${fault}: `);
    await trial.round([fault], Number(values.seconds) * 1000);
    console.log(`no difference after ${round + 1} faults and ${trial.statements} statements`);
  }
} catch (err) {
  console.error(await trial.cluster.logs(30));
  throw err;
} finally {
  await trial.destroy();
}
