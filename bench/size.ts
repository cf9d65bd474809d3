/**
 * npm run bench -- size: the costs of a cluster with one and ten times as much data, and as many relations and
 * databases. Each row of the table is a cluster of its own with three storage nodes. MB ("50": of data,
 * once), RELATIONS ("1000"), DATABASES ("10"), FACTOR ("10"), ONLY ("data,relations,databases"; "" for the
 * first row alone). The part with 100,000 relations: RELATIONS=100000 MB=5 DATABASES=0 ONLY="". It fails if a
 * storage node's event loop was held for longer than DELAY_MS ("500"). Prints Markdown.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parseLsn } from '../src/engine/lsn.js';
import type { AuroraCluster } from '../lab/servers/aurora-cluster.js';
import type { LabBench } from '../lab/servers/bench.js';
import { DEFAULT_SETTINGS } from '../lab/servers/postgres-instance.js';
import { sql } from '../lab/servers/sessions.js';
import { until } from '../lab/servers/waiting.js';
import {
  listSetting,
  describeMachine,
  numberSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
} from './benchmark.js';
import { Filler } from './filler.js';

const once = {
  data: numberSetting('MB', 50),
  relations: numberSetting('RELATIONS', 1000),
  databases: numberSetting('DATABASES', 10),
};
type Size = typeof once;
const factor = numberSetting('FACTOR', 10);
const more = listSetting('ONLY', 'data,relations,databases') as (keyof Size)[];

/**
 * A quarter of the silence after which a compute gives up on a node. On a busy machine the wait for a
 * processor counts too.
 */
const delayMsMax = numberSetting('DELAY_MS', 500);

const TIMEOUT_MS = 300_000;
/** Relations made in one transaction, which needs a lock for each. */
const RELATIONS_AT_ONCE = 500;
/** History expires at once, so that garbage collection has work to do. */
const STORAGE = {
  retention: { timeMs: 2000, bytes: 1024 ** 3, leaseMs: 3000, peerMs: 60_000 },
  vacuum: { enabled: true, intervalMs: 250, dutyPercent: 50, passBytes: 1024 ** 3, passMs: 2000 },
};
const FIRST_QUERY = 'select 1 from filler limit 1';

const mbText = (bytes: number): string => `${Math.round(bytes / 1e6)} MB`;

/** Resident memory of a process, its own and that of files. */
function residentBytes(pid: number | null): number {
  return Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))![1]) * 1024;
}

async function fill(cluster: AuroraCluster, { data, relations, databases }: Size): Promise<void> {
  await (await Filler.create(cluster)).growTo(data);
  await sql(
    cluster,
    `do $$ begin for i in 1..${relations} loop
       execute format('create table small_%s (id int)', i);
       if i % ${RELATIONS_AT_ONCE} = 0 then commit; end if;
     end loop; end $$`,
  );
  for (let i = 0; i < databases; i++) await sql(cluster, `create database copy_${i}`);
  await sql(cluster, 'checkpoint');
}

/**
 * Waits until garbage collection has passed `lsn`, and returns the time of its passes up to there, from a
 * node's log.
 */
function gcMs(cluster: AuroraCluster, lsn: string, signal: AbortSignal): Promise<{ ms: number }> {
  const log = path.join(cluster.root, 'log/storage-1.log');
  return until(
    () => {
      const passes = readFileSync(log, 'utf8')
        .split('\n')
        .filter((line) => line.includes('"history removed"'))
        .map((line) => JSON.parse(line) as { horizon: string; tookMs: number });
      const last = passes.findIndex(({ horizon }) => parseLsn(horizon) >= parseLsn(lsn));
      return last >= 0 && { ms: passes.slice(0, last + 1).reduce((sum, { tookMs }) => sum + tookMs, 0) };
    },
    { failure: 'garbage collection has not passed the load', timeoutMs: TIMEOUT_MS, signal },
  );
}

/** The longest delay of the event loop on any storage node since its start. */
async function loopDelayMs(cluster: AuroraCluster): Promise<number> {
  const delays = cluster.nodes().map(async ({ host, port }) => {
    const page = await (await fetch(`http://${host}:${port}/metrics`)).text();
    return 1000 * Number(/^aurora_storage_event_loop_delay_max_seconds\S* (\S+)$/m.exec(page)![1]);
  });
  return Math.max(...(await Promise.all(delays)));
}

/** Each is one record of WAL that changes all relations. */
async function copyAndDrop(cluster: AuroraCluster): Promise<void> {
  await sql(cluster, 'create database whole_copy template postgres');
  await sql(cluster, 'drop database whole_copy');
  await cluster.caughtUp();
}

const delays: number[] = [];

/** Returns a row of the table. */
async function measure(bench: LabBench, name: string, size: Size): Promise<string[]> {
  const { signal } = bench;
  say(`-- ${name}: ${size.data} MB, ${size.relations} relations, ${size.databases} databases`);
  const cluster = await bench.cluster({ storage: STORAGE, settings: DEFAULT_SETTINGS });
  await fill(cluster, size);
  const applied = await cluster.caughtUp();
  // The horizon only advances with the WAL.
  await sql(cluster, 'create table after_the_load ()');
  const vacuum = await gcMs(cluster, applied, signal);
  await cluster.stopPrimary();
  const startMs = await timed(async () => {
    await cluster.startPrimary();
    await sql(cluster, FIRST_QUERY);
  });
  const heir = await cluster.addReader(FIRST_QUERY, { failover: true });
  const [daemon, postmaster] = [cluster.computePid(), cluster.postgresPid()];
  const memory = [cluster.nodes()[0]!.pid, daemon, postmaster].map(residentBytes);
  const { logBytes } = (await cluster.status()).storage[0]!.disk!;
  await copyAndDrop(cluster);
  const delayBeforeMs = await loopDelayMs(cluster);
  await cluster.killStorage('1', 'SIGTERM');
  const nodeMs = await timed(() => cluster.startNode('1'));
  const failoverMs = await timed(async () => {
    await cluster.failOver();
    await sql(heir, 'create table written_by_heir ()');
  });
  const delayMs = Math.max(delayBeforeMs, await loopDelayMs(cluster));
  delays.push(delayMs);
  const times = [startMs, heir.createdMs, failoverMs, nodeMs, vacuum.ms, delayMs].map(
    (ms) => `${secondsText(ms)} s`,
  );
  const row = [name, ...times, ...[logBytes, ...memory].map(mbText)];
  say(row.join(' | '));
  return row;
}

const machine = describeMachine();
const rows = [await onBench((bench) => measure(bench, 'once', once))];
for (const kind of more)
  rows.push(
    await onBench((bench) => measure(bench, `${factor} x ${kind}`, { ...once, [kind]: once[kind] * factor })),
  );
print(
  `Machine: ${machine} Once: ${once.data} MB, ${once.relations} relations, ${once.databases} databases.`,
  table(
    [
      '',
      'Start',
      'New replica',
      'Failover',
      "Storage node's restart",
      'Garbage collection',
      'Longest event loop delay',
      'WAL on disk',
      'Memory: storage node',
      "compute's daemon",
      'postmaster',
    ],
    rows,
  ),
);
const longestMs = Math.round(Math.max(...delays));
assert.ok(longestMs <= delayMsMax, `a storage node's event loop was held for ${longestMs} ms`);
