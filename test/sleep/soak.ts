/**
 * Random cycles of connect, idle, sleep and kill (cycles.ts) on several branches at once.
 *
 *   npm run soak -- sleep        (BRANCHES=processors+1 NODES=3)
 */
import os from 'node:os';
import { processorMs, withEndedChildrenMs } from '../../lab/servers/processor-time.js';
import { setSuspendAfter, suspendCompute } from '../../src/cluster/computes/sleep.js';
import { Interrupt } from '../../src/cluster/operation/interrupt.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Random } from '../chaos/random.js';
import { Budget, SEED } from '../soak/budget.js';
import { Cycles, EVENTS, TABLE, type Event } from './cycles.js';

function setting(name: string, otherwise: number): number {
  const value = Number(process.env[name] ?? otherwise);
  if (Number.isInteger(value) && value > 0) return value;
  throw new Error(`${name} must be a whole number above 0, not "${process.env[name]}"`);
}

const branchCount = setting('BRANCHES', os.availableParallelism() + 1);
const CHECK_EVERY = 100;
const PROGRESS_MS = 30_000;
/** Long enough never to pass: it gives each compute an activator from its start on. */
const HOUR_MS = 3_600_000;
/** Sleep is three times as likely as each kind of kill. */
const DRAWN: readonly Event[] = [...EVENTS, 'suspend', 'suspend', 'idle', 'idle'];

const counts = new Map<Event, number>(EVENTS.map((event) => [event, 0]));
const done = (): number => [...counts.values()].reduce((a, b) => a + b);
const interrupt = new Interrupt();
let hasFailed = false;
/**
 * Processor time of the computes, from their activators. It lacks that of the daemons which a start has made,
 * or a kill has orphaned.
 */
let computesMs = 0;

async function soak(branch: TestCluster, index: number): Promise<Cycles> {
  const random = new Random(SEED * 1000 + index);
  const cycles = new Cycles(branch, random);
  const budget = new Budget();
  for (let i = 1; !budget.isOver && !hasFailed && interrupt.caught === null; i++) {
    const event = DRAWN[random.below(DRAWN.length)]!;
    const activator = branch.computePid();
    const beforeMs = withEndedChildrenMs(activator);
    try {
      await cycles.run(event);
      if (i % CHECK_EVERY === 0) await cycles.check();
    } catch (cause) {
      hasFailed = true;
      console.error(await branch.logs(40));
      throw new Error(`SEED=${SEED}: branch ${index} failed in its cycle ${i}, "${event}"`, { cause });
    }
    computesMs += Math.max(0, withEndedChildrenMs(activator) - beforeMs);
    counts.set(event, counts.get(event)! + 1);
  }
  await cycles.check();
  return cycles;
}

const cluster = await TestCluster.start({ storageNodes: setting('NODES', 3) });
let progress: NodeJS.Timeout | undefined;
try {
  await cluster.sql(TABLE);
  // An idle compute waits up to two naps for a vacuum that is due, which by default is longer than a cycle may take.
  await cluster.sql(`alter system set autovacuum_naptime = '2s'`);
  await cluster.stopPrimary();
  const branches: TestCluster[] = [];
  while (branches.length < branchCount) {
    const branch = await cluster.branch(`b${branches.length}`);
    await setSuspendAfter(branch.layout.root, 'primary', HOUR_MS);
    await suspendCompute(branch.layout.root, 'primary', PATIENCE_MS);
    branches.push(branch);
  }
  const nodesMs = (): number =>
    cluster.storageNodes.reduce((sum, { id }) => sum + processorMs(cluster.storagePid(id)), 0);
  const [begun, nodesBefore, ownBefore] = [performance.now(), nodesMs(), processorMs(process.pid)];
  const seconds = (): number => Math.round((performance.now() - begun) / 1000);
  progress = setInterval(() => console.log(`${done()} cycles after ${seconds()} s`), PROGRESS_MS);
  const results = await Promise.allSettled(branches.map(soak));
  const all = results.map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  });
  const sum = (of: (cycles: Cycles) => Set<number>): number => all.reduce((n, one) => n + of(one).size, 0);
  const each = (ms: number): number => Math.round(ms / done());
  console.log(`${done()} cycles on ${branchCount} branches in ${seconds()} s, SEED=${SEED}`);
  for (const [event, count] of counts) console.log(`  ${event}: ${count}`);
  console.log(
    `${sum((one) => one.answered)} clients answered, ${sum((one) => one.cut)} cut by a kill; none refused, no row missing or twice`,
  );
  console.log(
    `processor time for each cycle: computes at least ${each(computesMs)} ms, storage nodes ${each(nodesMs() - nodesBefore)} ms, clients ${each(processorMs(process.pid) - ownBefore)} ms`,
  );
  if (interrupt.caught !== null) process.exitCode = 1;
} finally {
  clearInterval(progress);
  await cluster.destroy();
  interrupt.release();
}
