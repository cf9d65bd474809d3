/**
 * One mishap after another, to files of a running cluster (rounds.ts). All of them together take hours, so a run takes
 * as many as fit into its time. The seed chooses their order, and is the day's number by default.
 *
 *   npm run soak -- mishaps                              20 minutes
 *   npm run soak -- mishaps --seed 7 --minutes 5
 *   npm run soak -- mishaps --only '^remove db/run'      only those whose line matches
 *   npm run soak -- mishaps --list                       prints them
 *   npm run soak -- mishaps --program DIR/bin/run.js     tests another build
 */
import { parseArgs } from 'node:util';
import { onInterrupt } from '../chaos/interrupt.js';
import { Random } from '../chaos/random.js';
import { allMishaps, Rounds } from './rounds.js';
import { UserCluster } from './user-cluster.js';

const { values: flags } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Math.floor(Date.now() / 86_400_000)) },
    minutes: { type: 'string', default: '20' },
    only: { type: 'string', default: '' },
    list: { type: 'boolean', default: false },
    program: { type: 'string' },
  },
});
const [seed, minutes] = [Number(flags.seed), Number(flags.minutes)];
if (!Number.isInteger(seed) || !(minutes > 0)) throw new Error('--seed and --minutes take numbers');

const random = new Random(seed);
let cluster = await UserCluster.place(flags.program);
onInterrupt(() => cluster.destroy());
let [done, failed] = [0, 0];
try {
  let rounds = new Rounds(cluster, random);
  await rounds.begin();
  const mishaps = allMishaps(rounds, random).filter(([kind, action]) =>
    new RegExp(flags.only).test(`${action} ${kind}`),
  );
  if (mishaps.length === 0) throw new Error('--only matches no mishap');
  const endMs = performance.now() + minutes * 60_000;
  for (const [kind, action] of mishaps) {
    if (performance.now() > endMs) break;
    try {
      console.log(`${action} ${kind}${flags.list ? '' : `: ${await rounds.round(kind, action)}`}`);
    } catch (err) {
      failed++;
      console.log(`${action} ${kind}: FAILED\n${(err as Error).message}`);
      console.log((await cluster.run('aurora logs -n 15')).stdout);
      await cluster.destroy();
      cluster = await UserCluster.place(flags.program);
      await (rounds = new Rounds(cluster, random)).begin();
    }
    done++;
  }
  console.log(`seed ${seed}: ${done} of ${mishaps.length} mishaps, ${failed} failed`);
  if (failed > 0) process.exitCode = 1;
} finally {
  await cluster.destroy();
}
