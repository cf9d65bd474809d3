/**
 * The run of bench -- commit with limited bandwidth: TPC-B with 8 clients, while all that the primary sends to its
 * copies shares one line, and so does all that it receives. OpenAurora sends to three storage nodes, PostgreSQL
 * to two synchronous standbys, through the same proxy, which also counts the bytes. MBITS ("10,100": the
 * line's Mbit/s), SCALE (20), SECONDS_EACH (3), ROUNDS (3; the median counts).
 */
import type { Server } from '../../src/experiment.js';
import type { LabBench } from '../servers/bench.js';
import { FaultNet, SharedLine, type Address } from '../servers/fault-net.js';
import { sql } from '../servers/sessions.js';
import { until } from '../servers/waiting.js';
import { inTurns } from '../turns.js';
import { numberSetting, numbersSetting, onBench, say } from './benchmark.js';
import { Comparison, figuresText } from './comparison.js';

const rates = numbersSetting('MBITS', '10,100');
const scale = numberSetting('SCALE', 20);
const seconds = numberSetting('SECONDS_EACH', 3);
const rounds = numberSetting('ROUNDS', 3);
const CLIENTS = 8;
const CATCH_UP_MS = 300_000;
/** The proxy's name for both primaries. */
const WRITER = 'writer';
const SETTINGS = { autovacuum: 'off' };

interface Contender {
  readonly name: string;
  readonly server: Server;
  /** The proxy's names for its copies. */
  readonly copies: readonly string[];
  /** Settings that are reloaded before each of its measurements. */
  readonly settings: Readonly<Record<string, string>>;
  /** Waits until every copy has all WAL. */
  caughtUp(): Promise<unknown>;
}

async function aurora(bench: LabBench, net: FaultNet): Promise<Contender> {
  const server = await bench.cluster({ settings: SETTINGS });
  const routes: Record<string, Address> = {};
  for (const { id, host, port } of server.nodes()) routes[id] = await net.link(WRITER, id, { host, port });
  await server.reconfigure({ routes });
  await bench.fill(server, scale);
  const caughtUp = (): Promise<unknown> => server.caughtUp();
  return { name: 'OpenAurora', server, copies: Object.keys(routes), settings: {}, caughtUp };
}

/**
 * Most of PostgreSQL's WAL is full-page images, whose share depends on the time since the last checkpoint. A
 * measurement follows a checkpoint, when the share is largest. So it is repeated with compressed images, and
 * without any, which is the limit that PostgreSQL approaches when checkpoints are rare.
 */
async function postgres(bench: LabBench, net: FaultNet): Promise<Contender[]> {
  const copies: string[] = [];
  const server = await bench.postgres({
    standbys: 2,
    settings: SETTINGS,
    route: (standby, primary) => {
      copies.push(standby);
      return net.link(standby, WRITER, primary);
    },
  });
  await bench.fill(server, scale);
  const caughtUp = async (): Promise<unknown> => {
    const [now] = await sql<{ lsn: string }>(server, 'select pg_current_wal_flush_lsn() as lsn');
    const arrived = `select from pg_stat_replication where flush_lsn >= '${now!.lsn}'`;
    return until(async () => (await sql(server, arrived)).length === copies.length, {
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
  return [
    { name: 'PostgreSQL, 2 standbys', settings: { full_page_writes: 'on', wal_compression: 'off' } },
    { name: `with ${method}`, settings: { full_page_writes: 'on', wal_compression: method } },
    { name: 'without page images', settings: { full_page_writes: 'off', wal_compression: 'off' } },
  ].map((variant) => ({ ...variant, server, copies, caughtUp }));
}

async function measure(
  bench: LabBench,
  net: FaultNet,
  { server, copies, settings, caughtUp }: Contender,
  mbits: number,
): Promise<Record<string, number>> {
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
  await caughtUp(); // the bytes of a copy that commits did not wait for count too
  net.heal();
  return {
    [`${mbits} Mbit/s: TPC-B, ${CLIENTS} clients, tps`]: tps,
    [`${mbits} Mbit/s: bytes sent for a transaction and copy`]: sent.bytes / transactions / copies.length,
  };
}

/** Returns the paragraphs of the report. */
export async function withLimitedBandwidth(): Promise<string[]> {
  const net = new FaultNet();
  try {
    return await onBench(async (bench) => {
      const all = (await Promise.all([aurora(bench, net), postgres(bench, net)])).flat();
      for (const { server } of all.slice(0, 2)) {
        await server.settle();
        await bench.load(server, { clients: CLIENTS, seconds }); // warms up
      }
      const found = new Comparison(all.map(({ name }) => name));
      const points = rates.flatMap((mbits) => all.map((one) => ({ mbits, one })));
      await inTurns(points, rounds, async ({ mbits, one }) => {
        const figures = await measure(bench, net, one, mbits);
        say(`   ${one.name}: ${figuresText(figures)}`);
        for (const [title, value] of Object.entries(figures)) found.add(one.name, title, value);
      });
      return [found.table("The primary's line")];
    });
  } finally {
    await net.close();
  }
}
