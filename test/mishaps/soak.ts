/**
 * One mishap after another, to files of a running cluster (rounds.ts). All of them together take hours, so a run takes
 * as many as fit into its time. The seed chooses their order.
 *
 *   npm run soak -- mishaps --only '^remove db/run'      only those whose line matches
 *   npm run soak -- mishaps --list                       prints them
 *   npm run soak -- mishaps --program DIR/bin/run.js     tests another build
 */
import { parseArgs } from 'node:util';
import { onInterrupt } from '../chaos/interrupt.js';
import { Random } from '../chaos/random.js';
import { Budget, SEED } from '../soak/budget.js';
import { allMishaps, Rounds } from './rounds.js';
import { UserCluster } from './user-cluster.js';

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    list: { type: 'boolean', default: false },
    program: { type: 'string' },
  },
});

const random = new Random(SEED);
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
  const budget = new Budget();
  for (const [kind, action] of mishaps) {
    if (budget.isOver) break;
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
  console.log(`seed ${SEED}: ${done} of ${mishaps.length} mishaps, ${failed} failed`);
  if (failed > 0) process.exitCode = 1;
} finally {
  await cluster.destroy();
}
