/**
 * npm run bench -- bandwidth: TPC-B with 8 clients, while all that the primary sends to its copies shares one line,
 * and so does all that it receives. OpenAurora sends to three storage nodes, PostgreSQL to two synchronous standbys.
 * MBITS ("10,100": the line's Mbit/s), SCALE (20), SECONDS_EACH (3), ROUNDS (3; the median counts).
 */
import type { Server, Settings } from '../../src/experiment/index.js';
import { SharedLine } from '../servers/fault-net.js';
import { sql } from '../servers/sessions.js';
import { until } from '../servers/waiting.js';
import { numberSetting, numbersSetting, print } from './benchmark.js';
import { onNetwork, WRITER, type Network } from './network.js';
import { runSteps, type Step, type System } from './runner.js';

const seconds = numberSetting('SECONDS_EACH', 3);
const CLIENTS = 8;
const CATCH_UP_MS = 300_000;
const SETTINGS = { autovacuum: 'off' };

/** It is at rest when every copy has all WAL. */
interface Contender extends System {
  readonly server: Server;
  readonly copies: readonly string[];
  /** Settings that are reloaded before each of its measurements. */
  readonly settings: Settings;
}

/**
 * Most of PostgreSQL's WAL is full-page images, whose share depends on the time since the last checkpoint. A
 * measurement follows a checkpoint, when the share is largest. So it is repeated with compressed images, and
 * without any, which is the limit that PostgreSQL approaches when checkpoints are rare.
 */
async function contenders({ bench, cluster, postgres }: Network): Promise<Record<string, Contender>> {
  const [ours, { server, copies }] = [await cluster(SETTINGS), await postgres(SETTINGS)];
  for (const one of [ours.server, server]) {
    await bench.fill(one, numberSetting('SCALE', 20));
    await one.settle();
    await bench.load(one, { clients: CLIENTS, seconds }); // warms up
  }
  const rest = async (): Promise<void> => {
    const [now] = await sql<{ lsn: string }>(server, 'select pg_current_wal_flush_lsn() as lsn');
    const arrived = `select from pg_stat_replication where flush_lsn >= '${now!.lsn}'`;
    await until(async () => (await sql(server, arrived)).length === copies.length, {
      failure: 'a standby is behind',
      timeoutMs: CATCH_UP_MS,
      signal: bench.signal,
    });
  };
  const lz4 = await sql(
    server,
    `select from pg_settings where name = 'wal_compression' and 'lz4' = any (enumvals)`,
  );
  const method = lz4.length > 0 ? 'lz4' : 'pglz';
  const variant = (images: string, compression: string): Contender => ({
    server,
    copies,
    rest,
    settings: { full_page_writes: images, wal_compression: compression },
  });
  return {
    OpenAurora: { ...ours, settings: {}, rest: () => ours.server.rest() },
    'PostgreSQL, 2 standbys': variant('on', 'off'),
    [`with ${method}`]: variant('on', method),
    'without page images': variant('off', 'off'),
  };
}

const limitedTo = ({ bench, net }: Network, mbits: number): Step<Contender> => ({
  async measure(contender) {
    const { server, copies, settings } = contender;
    for (const [name, value] of Object.entries(settings))
      await sql(server, `alter system set ${name} = ${value}`);
    await sql(server, 'select pg_reload_conf()');
    await server.settle(); // with a checkpoint
    const bytesPerSecond = (mbits * 1e6) / 8;
    const [sent, received] = [new SharedLine(bytesPerSecond), new SharedLine(bytesPerSecond)];
    for (const copy of copies) {
      net.set(WRITER, copy, sent);
      net.set(copy, WRITER, received);
    }
    const { tps, transactions } = await bench.load(server, { clients: CLIENTS, seconds });
    await contender.rest(); // the bytes of a copy that commits did not wait for count too
    net.heal();
    return {
      [`${mbits} Mbit/s: TPC-B, ${CLIENTS} clients, tps`]: tps,
      [`${mbits} Mbit/s: bytes sent for a transaction and copy`]: sent.bytes / transactions / copies.length,
    };
  },
});

await onNetwork(async (network) => {
  const steps = numbersSetting('MBITS', '10,100').map((mbits) => limitedTo(network, mbits));
  const found = await runSteps(await contenders(network), steps, numberSetting('ROUNDS', 3));
  print(found.table("The primary's line"));
});
