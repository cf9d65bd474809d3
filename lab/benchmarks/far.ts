/**
 * npm run bench -- far: a commit with hosts that are some distance apart. One client's TPC-B on OpenAurora with
 * three storage nodes and on PostgreSQL with two synchronous standbys, whose connections all go through the
 * same proxy, which holds bytes back in each direction. DELAYS ("0,1,2", milliseconds each way), SECONDS_EACH
 * (6), ROUNDS (3, the median counts). Prints Markdown.
 */
import type { LabBench } from '../servers/bench.js';
import { FaultNet, type Address } from '../servers/fault-net.js';
import { median } from '../statistics.js';
import { inTurns } from '../turns.js';
import { numberSetting, numbersSetting, onBench, print, say, table } from './benchmark.js';

const delays = numbersSetting('DELAYS', '0,1,2');
const seconds = numberSetting('SECONDS_EACH', 6);
const rounds = numberSetting('ROUNDS', 3);
const SCALE = 10;

/** The proxy's names for the primary, and for the storage nodes and standbys. */
const WRITER = 'writer';
const COPIES = ['1', '2', '3', 's1', 's2'];

/** Returns the rows of the table. */
async function measure(bench: LabBench, net: FaultNet): Promise<string[][]> {
  const cluster = await bench.cluster();
  const routes: Record<string, Address> = {};
  for (const { id, host, port } of cluster.nodes()) routes[id] = await net.link(WRITER, id, { host, port });
  await cluster.reconfigure({ routes });
  const postgres = await bench.postgres({
    standbys: 2,
    route: (standby, primary) => net.link(standby, WRITER, primary),
  });
  const servers = [cluster, postgres];
  for (const server of servers) await bench.fill(server, SCALE);
  const points = delays.flatMap((delay) => servers.map((server) => ({ delay, server })));
  const found = await inTurns(points, rounds, async ({ delay, server }) => {
    net.between(WRITER, COPIES, delay === 0 ? 'pass' : delay);
    const { latencyMs } = await bench.load(server, { clients: 1, seconds });
    say(
      `${delay} ms each way: ${server === cluster ? 'OpenAurora' : 'PostgreSQL'}: ${latencyMs.toFixed(1)} ms a transaction`,
    );
    return latencyMs;
  });
  return delays.map((delay, i) => {
    const [ours, theirs] = [median(found[2 * i]!), median(found[2 * i + 1]!)];
    return [`${delay} ms`, `${ours.toFixed(1)} ms`, `${theirs.toFixed(1)} ms`, (ours / theirs).toFixed(2)];
  });
}

const net = new FaultNet();
try {
  const rows = await onBench((bench) => measure(bench, net));
  print(table(['Between hosts, each way', 'OpenAurora', 'PostgreSQL, 2 standbys', 'ratio'], rows));
} finally {
  await net.close();
}
