/**
 * The time of one lookup by key with Neon's serverless driver through a gateway, beside pg on the compute's own
 * port. The ways take turns, so that a change in the machine's load affects all of them.
 *
 *   npm run bench -- serverless        (QUERIES=500)
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { Client, neon, neonConfig } from '@neondatabase/serverless';
import pg from 'pg';
import { WebSocket } from 'ws';
import { freePort } from '../src/cluster/ports.js';
import { packageRoot } from '../src/base/package-root.js';
import { DEFAULT_SETTINGS } from '../lab/servers/postgres-instance.js';
import { quantile } from '../lab/statistics.js';
import { describeMachine, judge, numberSetting, onBench, print, table, timed } from './benchmark.js';
import { admitPasswords } from './passwords.js';

const queries = numberSetting('QUERIES', 500);
const WARM_UP = 200;
/** Lookups in a row. With one, each would share the processors with the end of another way's session. */
const TURN = 25;
const QUERY = 'select name from item where id = $1';

interface Connection {
  connect(): Promise<unknown>;
  query(text: string, values: number[]): Promise<{ rows: unknown[] }>;
  end(): Promise<void>;
}

/** The time includes the login, but not the end of the session, for which an HTTP request does wait. */
async function overNew(client: Connection, id: number): Promise<number> {
  try {
    return await timed(() => client.connect().then(() => lookUp(client, id)));
  } finally {
    await client.end();
  }
}

async function lookUp(client: Pick<Connection, 'query'>, id: number): Promise<void> {
  assert.deepEqual((await client.query(QUERY, [id])).rows, [{ name: `item ${id}` }]);
}

/** Runs `work` with the driver pointed at a gateway, which has a process of its own as it does in use. */
async function withGateway<T>(root: string, work: () => Promise<T>): Promise<T> {
  const ports: number[] = [];
  while (ports.length < 3) ports.push(await freePort('127.0.0.1', ports));
  const flags = ['--sql-port', '--port', '--read-port'].flatMap((flag, i) => [flag, `${ports[i]}`]);
  const args = [path.join(packageRoot(), 'bin/run.js'), 'gateway', '-D', root, '--branches', ...flags];
  const gateway = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(gateway, 'exit');
  const stop = (): void => void gateway.kill();
  process.once('exit', stop); // an interruption does not wait for the work
  try {
    await Promise.race([once(gateway.stdout, 'data'), ended]);
    if (gateway.exitCode !== null) throw new Error('the gateway did not start');
    neonConfig.fetchEndpoint = `http://127.0.0.1:${ports[0]}/sql`;
    neonConfig.wsProxy = `127.0.0.1:${ports[0]}/v2`;
    neonConfig.useSecureWebSocket = false;
    neonConfig.webSocketConstructor = WebSocket;
    return await work();
  } finally {
    stop();
    await ended;
  }
}

const machine = describeMachine();
await onBench(async (bench) => {
  const cluster = await bench.cluster({ settings: DEFAULT_SETTINGS });
  await admitPasswords(cluster);
  const admin = await cluster.client();
  await admin.query(`create role app login password 'benchmark';
    create table item (id int primary key, name text); grant select on item to app;
    insert into item select i, 'item ' || i from generate_series(0, ${WARM_UP + queries}) i; analyze item`);
  await admin.end();
  const url = `postgresql://app:benchmark@127.0.0.1:${cluster.port}/${admin.database}`;
  const named = `${url}?options=branch%3Dmain`;
  const http = neon(named, { fullResults: true });
  const open = new pg.Client(url);
  await open.connect();
  const ways: [string, (id: number) => Promise<number>][] = [
    ['pg, with a new connection', (id) => overNew(new pg.Client(url), id)],
    ['HTTP', (id) => timed(() => lookUp(http, id))],
    ['WebSocket, with a new connection', (id) => overNew(new Client(named), id)],
    ['pg, on an open connection', (id) => timed(() => lookUp(open, id))],
  ];
  const times = ways.map((): number[] => []);
  await withGateway(cluster.root, async () => {
    for (let first = 0; first < WARM_UP + queries; first += TURN)
      for (const [i, [, measure]] of ways.entries())
        for (let id = first; id < Math.min(first + TURN, WARM_UP + queries); id++) {
          const ms = await measure(id);
          if (id >= WARM_UP) times[i]!.push(ms);
        }
  }).finally(() => open.end());
  const ratios = times.map((one) => quantile(one, 0.5) / quantile(times[0]!, 0.5));
  print(
    machine,
    table(
      [`${queries} lookups`, 'median, ms', 'p99, ms', 'ratio of medians'],
      ways.map(([name], i) => [
        name,
        ...[0.5, 0.99].map((share) => quantile(times[i]!, share).toFixed(1)),
        ratios[i]!.toFixed(2),
      ]),
    ),
    judge([['HTTP takes at most twice the time of a new connection', ratios[1]! <= 2]]),
  );
});
