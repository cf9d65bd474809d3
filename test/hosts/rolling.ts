/**
 * npm run test:long -- rolling: a rolling restart of three hosts that run `aurora serve` (network namespaces; root,
 * iproute2), while a client writes through each gateway. The waits
 * are compared with those for PROMOTIONS (3) runs of `aurora promote` on the same cluster. Then all hosts are stopped together,
 * which must keep an unlogged table. Prints Markdown.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  describeMachine,
  judge,
  numberSetting,
  print,
  say,
  table,
  timed,
  type Goal,
} from '../../bench/benchmark.js';
import { median } from '../../lab/statistics.js';
import { statusOn, Writer } from './cluster.js';
import { whyNoHosts } from './network.js';
import { hostAt, seconds } from './scenario.js';
import { MEMBERS, ServedHosts } from './served.js';

const SIGNALS_APART_MS = 4000;
const CLIENT = MEMBERS.length + 1;
const GATEWAY_PORT = 6432;
const WAIT_FACTOR_MAX = 2;

interface Measured {
  readonly what: string;
  readonly tookMs: number;
  readonly waitMs: number;
  readonly acknowledged: number;
  readonly missing: number;
}

/** Runs `work` while each client prefers another gateway, and knows them all. */
async function measure(served: ServedHosts, what: string, work: () => Promise<unknown>): Promise<Measured> {
  const { hosts } = served;
  const tables = MEMBERS.map((host) => `written_${host}`);
  await served.sql(1, ...tables.map((name) => `truncate ${name}`));
  const places = MEMBERS.map((host) => `${hosts.address(host)}:${GATEWAY_PORT}`);
  const writers = await Promise.all(
    tables.map((name, i) => Writer.to(hosts, CLIENT, [...places.slice(i), ...places.slice(0, i)], name)),
  );
  const tookMs = await timed(work);
  // A wait counts when it has ended.
  const lastRows = async (): Promise<string[]> =>
    (await served.sql(1, ...tables.map((name) => `select max(id) from ${name}`))).split('\n');
  const before = await lastRows();
  await served.until(1, 'takes the rows of all clients', async () =>
    (await lastRows()).every((row, i) => Number(row) > Number(before[i]) + 1),
  );
  const written = await Promise.all(writers.map((writer) => writer.stop()));
  const counts = written.map(
    ({ acknowledged }, i) =>
      `select ${acknowledged} - count(*) from ${tables[i]} where id <= ${acknowledged}`,
  );
  const sum = (numbers: number[]): number => numbers.reduce((a, b) => a + b);
  say(
    `${what}: the clients' longest waits were ${written.map(({ longestWaitMs }) => seconds(longestWaitMs)).join(', ')}`,
  );
  return {
    what,
    tookMs,
    waitMs: Math.max(...written.map(({ longestWaitMs }) => longestWaitMs)),
    acknowledged: sum(written.map(({ acknowledged }) => acknowledged)),
    missing: sum((await served.sql(1, ...counts)).split('\n').map(Number)),
  };
}

/** As an orchestrator does it: the next host is stopped as soon as this one is ready. */
async function restart(served: ServedHosts, host: number): Promise<number | null> {
  const status = await served.signal(host, 'SIGTERM');
  for (const line of served.output(host).match(/^serve \|.*(taking|takes|hand|warning).*$/gm) ?? [])
    say(`host ${host}: ${line}`);
  served.start(host);
  await served.ready(host);
  return status;
}

/** The worst order: the primary's host is next whenever it has not had its turn. */
async function rollingRestart(served: ServedHosts): Promise<void> {
  for (const left = new Set(MEMBERS); left.size > 0;) {
    const { writer } = JSON.parse((await served.probe(1, '/health')).replace(/^[^{]*|[^}]*$/g, '')) as {
      writer: { host: string };
    };
    const primary = hostAt(served.hosts, writer.host);
    const host = left.has(primary) ? primary : [...left][0]!;
    assert.equal(await restart(served, host), 0, `the exit status of host ${host}`);
    left.delete(host);
  }
}

/**
 * Stops all hosts within a few seconds, and starts them again. Returns whether an unlogged table has kept its rows.
 * `primaryAtMs`, `othersAtMs`: when the primary's host and the others get their signals.
 */
async function keepsUnlogged(served: ServedHosts, primaryAtMs: number, othersAtMs: number): Promise<boolean> {
  await served.sql(
    1,
    'drop table if exists job',
    'create unlogged table job as select generate_series(1, 100)',
  );
  const primary = hostAt(served.hosts, await served.sql(1, 'select host(inet_server_addr())'));
  const stop = async (host: number): Promise<void> => {
    await sleep(host === primary ? primaryAtMs : othersAtMs);
    assert.equal(await served.signal(host, 'SIGTERM'), 0, `the exit status of host ${host}`);
  };
  await Promise.all(MEMBERS.map(stop));
  for (const host of MEMBERS) served.start(host);
  await served.ready(...MEMBERS);
  return (await served.sql(1, 'select count(*) from job')) === '100';
}

async function run(served: ServedHosts): Promise<string[]> {
  const { hosts } = served;
  for (const host of MEMBERS) served.start(host);
  await served.ready(...MEMBERS);
  await served.sql(1, ...MEMBERS.map((host) => `create table written_${host} (id int primary key)`));
  const rolls: Measured[] = [];
  const promotions: Measured[] = [];
  for (let round = 0; round < numberSetting('PROMOTIONS', 3); round++) {
    const { name } = (await statusOn(hosts, 1)).computes.find(({ role }) => role === 'replica')!;
    promotions.push(await measure(served, '`aurora promote`', () => hosts.aurora(1, 'promote', name)));
    await served.ready(...MEMBERS);
  }
  rolls.push(await measure(served, 'a rolling restart', () => rollingRestart(served)));
  await served.assertOneCluster();
  const stops: Goal[] = [];
  for (const [when, primaryAtMs, othersAtMs] of [
    ['with', 0, 0],
    ['before', 0, SIGNALS_APART_MS],
    ['after', SIGNALS_APART_MS, 0],
  ] as const)
    stops.push([
      `unlogged rows outlast a stop of the primary's host ${when} the others`,
      await keepsUnlogged(served, primaryAtMs, othersAtMs),
    ]);
  const usualMs = median(promotions.map(({ waitMs }) => waitMs));
  const all = [...promotions, ...rolls];
  const rows = all.map(({ what, tookMs, waitMs, acknowledged, missing }) => [
    what,
    seconds(tookMs),
    seconds(waitMs),
    (waitMs / usualMs).toFixed(2),
    acknowledged,
    missing,
  ]);
  return [
    table(['', 'takes', 'longest wait', "times the promotions' median", 'rows', 'missing'], rows),
    judge([
      ['no acknowledged row is missing', all.every(({ missing }) => missing === 0)],
      ...stops,
      ...rolls.map(({ what, waitMs }): Goal => [
        `in ${what}, no client waits more than twice as long as for a promotion`,
        waitMs <= WAIT_FACTOR_MAX * usualMs,
      ]),
    ]),
  ];
}

const why = whyNoHosts();
if (why !== null) {
  say(`npm run test:long -- rolling: ${why}`);
  process.exit(1);
}
const machine = describeMachine();
const served = await ServedHosts.create(1);
// Daemons are detached, and would outlive an interrupted run.
const interrupted = (): void => void served.destroy().finally(() => process.exit(1));
process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
try {
  print(machine, ...(await run(served)));
} catch (err) {
  say(await served.describe());
  throw err;
} finally {
  await served.destroy();
}
