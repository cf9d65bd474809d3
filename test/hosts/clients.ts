/** Scenarios about programs on another host: libpq's clients when a host vanishes, and a collector of metrics. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import path from 'node:path';
import { say } from '../../bench/benchmark.js';
import { findPostgres } from '../../src/postgres/install.js';
import { eventually } from '../helpers/cluster.js';
import { PASSWORD, statusOn } from './cluster.js';
import type { Hosts } from './network.js';
import { byRole, CLIENT, MEMBERS, seconds, TIMEOUT_MS, type Row, type Scenario } from './scenario.js';

const GATEWAY_PORT = 6432;
const METRICS_PORT = 9188;
const HANG_MS_MAX = 20_000;
/** A session that waits for an answer is found dead by keepalives, one that sends by tcp_user_timeout. */
const SESSIONS = ['select 1; select pg_sleep(600);', 'select 1 \\watch 0.05'];

/**
 * Starts psql's sessions. The function that it returns waits for their ends, and then for a commit by the
 * same string.
 */
async function sessionsBy(
  hosts: Hosts,
  what: string,
  dsn: string,
): Promise<(faultMs: number) => Promise<Row>> {
  const psql = `${path.join((await findPostgres({})).bindir, 'psql')} -XAtq '${dsn}'`;
  const ends: Promise<number>[] = [];
  for (const sql of SESSIONS) {
    const line = `printf '%s\\n' '${sql}' | timeout ${TIMEOUT_MS / 1000} ${psql} 2>/dev/null`;
    const child = hosts.spawn(CLIENT, 'sh', ['-c', line]);
    const ended = once(child, 'exit');
    ends.push(ended.then(() => performance.now()));
    const [first] = await Promise.race([once(child.stdout!, 'data'), ended]);
    assert.match(String(first), /^1\n/, `${what}: the session did not begin`);
  }
  return async (faultMs) => {
    const hungMs = Math.max(...(await Promise.all(ends))) - faultMs;
    const commit = `${psql} -c 'insert into written select coalesce(max(id), 0) + 1 from written'`;
    await eventually('a commit', async () => (await hosts.shell(CLIENT, commit)).status === 0, TIMEOUT_MS);
    const row: Row = [
      `${what}: until the error, and the next commit`,
      `${seconds(hungMs)}, ${seconds(performance.now() - faultMs)}`,
    ];
    say(row.join(': '));
    assert.ok(hungMs <= HANG_MS_MAX, `${what}: a client hung for ${seconds(hungMs)}`);
    return row;
  };
}

/** No client hangs longer than 20 s when the host of its gateway or of the primary vanishes. */
export const gateways: Scenario = {
  async run(hosts) {
    hosts.export(CLIENT, { PGPASSWORD: PASSWORD });
    for (const host of MEMBERS) {
      const gateway = hosts.shell(host, `aurora gateway --listen ${hosts.address(host)} --silent`);
      void gateway.then(({ output }) => output && say(output));
      await untilGateway(hosts, host);
    }
    const printed = (await statusOn(hosts, 1)).endpoints.writer;
    const by = (order: readonly number[], isKeptAlive = true): string => {
      const dsn = printed.replace(
        /host=.*&port=[^&]*/,
        `host=${order.map((host) => hosts.address(host)).join(',')}&port=${GATEWAY_PORT}`,
      );
      return isKeptAlive ? dsn : dsn.replaceAll(/&(keepalives_\w+|tcp_user_timeout)=\d+/g, '');
    };
    const during = async (fault: () => Promise<void>, clients: Record<string, string>): Promise<Row[]> => {
      const waits = [];
      for (const [what, dsn] of Object.entries(clients)) waits.push(await sessionsBy(hosts, what, dsn));
      await fault();
      const faultMs = performance.now();
      return Promise.all(waits.map((wait) => wait(faultMs)));
    };
    const rows = await during(() => hosts.connect(1, false), {
      "the primary's host cut off, by the printed string": printed,
      'the same, by the gateway on that host': by([1, 2, 3]),
      'the same, by another gateway, without keepalives': by([2, 3, 1], false),
    });
    await hosts.connect(1, true);
    const [primary, second, third] = await byRole(hosts);
    const parted = await during(() => hosts.connectTo(second, [primary, third], false), {
      "a gateway's host cut off from all but its clients, without keepalives": by(
        [second, third, primary],
        false,
      ),
    });
    return [...rows, ...parted];
  },
};

async function untilGateway(hosts: Hosts, host: number): Promise<void> {
  const ask = `aurora isready -h ${hosts.address(host)} -p ${GATEWAY_PORT}`;
  await eventually('the gateway serves', async () => (await hosts.shell(host, ask)).status === 0, TIMEOUT_MS);
}

/** A collector on another host reads the metrics of all computes and storage nodes, and can give no orders. */
export const scraping: Scenario = {
  prepare(hosts) {
    for (const host of MEMBERS) {
      const settings = { metricsPort: METRICS_PORT, metricsHost: hosts.address(host) };
      hosts.export(host, { AURORA_COMPUTE_SETTINGS: JSON.stringify(settings) });
    }
  },
  async run(hosts) {
    const curl = async (args: string): Promise<string> =>
      (await hosts.shell(CLIENT, `curl -sS --noproxy '*' ${args}`)).output;
    const tls = path.join(hosts.directory(1), 'tls');
    const { storage, computes } = await statusOn(hosts, 1);
    for (const { host, port } of storage)
      assert.match(
        await curl(`--cacert ${tls}/ca.crt --cert ${tls}/tool.pem https://${host}:${port}/metrics`),
        /^aurora_storage_voter\S* 1$/m,
      );
    for (const { host } of computes) {
      assert.match(await curl(`http://${host}:${METRICS_PORT}/metrics`), /^aurora_compute_up\S* 1$/m);
      assert.match(await curl(`-X POST http://${host}:${METRICS_PORT}/stop`), /USAGE_NO_ROUTE/);
    }
    return [];
  },
};
