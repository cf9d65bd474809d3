/**
 * Branches that sleep: their memory and processor time, and the time from a client's connect to its first answer.
 *
 *   npm run bench -- sleep        (BRANCHES=50 WAKES=100 SECONDS=60 REST=210)
 *
 * REST: seconds between the last compute's sleep and the measurement. Storage nodes close an unused branch after 5 minutes
 * for users and sooner here, so that each wake has to open its branch. V8 returns the heap of closed branches within two
 * more minutes, which costs processor time once.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { defaultServer } from '../../src/cluster/default-server.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { computePid } from '../../src/cluster/directory/running.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { PRIMARY } from '../servers/cluster-driver.js';
import { useOf } from '../servers/processor-time.js';
import { Sessions, sql } from '../servers/sessions.js';
import { quantile } from '../statistics.js';
import {
  describeMachine,
  judge,
  numberSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
} from './benchmark.js';

const branchCount = numberSetting('BRANCHES', 50);
const wakes = numberSetting('WAKES', 100);
const seconds = numberSetting('SECONDS', 60);
const idleSeconds = numberSetting('REST', 210);
const BRANCH_IDLE_MS = 5000;
const TIMEOUT_MS = 120_000;

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

/** Proportional set size: pages that processes share count once. */
function memoryMib(pid: number): number {
  return Number(/^Pss: +(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))![1]) / 1024;
}

const machine = describeMachine();
await onBench(async (bench) => {
  const cluster = await bench.cluster({ settings: {}, storage: { branches: { idleMs: BRANCH_IDLE_MS } } });
  const { manager } = cluster;
  const patiently = { timeoutMs: TIMEOUT_MS };
  await sql(cluster, 'create table item (id int primary key, name text)');
  await sql(cluster, 'insert into item select i, md5(i::text) from generate_series(1, 100000) i');
  await manager.computes.suspend(PRIMARY, patiently);
  const branches: ClusterManager[] = [];
  while (branches.length < branchCount) {
    const branch = new ClusterManager((await manager.branches.create(`b${branches.length}`, patiently)).root);
    await branch.computes.suspend(PRIMARY, patiently);
    branches.push(branch);
  }
  say(`${branchCount} branches are asleep; waiting for ${idleSeconds} s, then measuring for ${seconds} s`);
  await sleep(idleSeconds * 1000);
  const activators = [manager, ...branches].map((one) => computePid(clusterLayout(one.root), PRIMARY)!);
  const nodes = (await cluster.status()).storage.map(({ pid }) => pid!);
  const groups = [
    [`main and ${branchCount} branches, asleep`, activators],
    [`${nodes.length} storage nodes`, nodes],
  ] as const;
  const before = groups.map(([, pids]) => useOf(pids).ms);
  await sleep(seconds * 1000);
  const untilIdle = groups.map(([name, pids], i) => ({
    name,
    mib: sum(pids.map(memoryMib)),
    msPerMinute: ((useOf(pids).ms - before[i]!) * 60) / seconds,
  }));

  say(`waking ${wakes} times`);
  const sessions = new Sessions();
  const times: number[] = [];
  for (let i = 0; i < wakes; i++) {
    const branch = branches[i % branches.length]!;
    const address = defaultServer(branch.root)!;
    const server = { client: () => sessions.connect(address) };
    times.push(
      await timed(() => sql(server, `select name from item where id = ${1 + ((i * 997) % 100_000)}`)),
    );
    await branch.computes.suspend(PRIMARY, patiently);
  }
  const [p50, p99] = [quantile(times, 0.5), quantile(times, 0.99)];
  print(
    machine,
    table(
      ['', 'Memory, MiB', 'Processor time a minute, s'],
      untilIdle.map(({ name, mib, msPerMinute }) => [name, mib.toFixed(1), secondsText(msPerMinute, 3)]),
    ),
    table(
      ['Connect to first answer', 'p50, s', 'p99, s', 'longest, s'],
      [[`${wakes} wakes`, ...[p50, p99, Math.max(...times)].map((ms) => secondsText(ms))]],
    ),
    judge([
      ['a wake takes at most 0.7 s at p50', p50 <= 700],
      ['a wake takes at most 1.5 s at p99', p99 <= 1500],
      ['the storage nodes take under 0.2 s of processor time a minute', untilIdle[1]!.msPerMinute < 200],
    ]),
  );
});
