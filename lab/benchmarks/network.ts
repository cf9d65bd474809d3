/** Servers whose primaries reach their copies through one proxy, which can delay, limit and count the bytes. */
import type { Settings } from '../../src/experiment/index.js';
import type { AuroraCluster } from '../servers/aurora-cluster.js';
import type { LabBench } from '../servers/bench.js';
import { FaultNet, type Address } from '../servers/fault-net.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { onBench } from './benchmark.js';

/** The proxy's name for every primary. */
export const WRITER = 'writer';

export interface Network {
  readonly bench: LabBench;
  readonly net: FaultNet;
  /** Starts three storage nodes and a primary. `copies`: the proxy's names for the nodes. */
  readonly cluster: (settings?: Settings) => Promise<{ server: AuroraCluster; copies: string[] }>;
  /** Starts a primary with two synchronous standbys. */
  readonly postgres: (settings?: Settings) => Promise<{ server: PlainPostgres; copies: string[] }>;
}

export function onNetwork(work: (network: Network) => Promise<void>): Promise<void> {
  const net = new FaultNet();
  return onBench((bench) =>
    work({
      bench,
      net,
      async cluster(settings = {}) {
        const server = await bench.cluster({ settings });
        const routes: Record<string, Address> = {};
        for (const { id, host, port } of server.nodes())
          routes[id] = await net.link(WRITER, id, { host, port });
        await server.reconfigure({ routes });
        return { server, copies: Object.keys(routes) };
      },
      async postgres(settings = {}) {
        const route = (standby: string, primary: Address): Promise<Address> =>
          net.link(standby, WRITER, primary);
        return { server: await bench.postgres({ standbys: 2, settings, route }), copies: ['s1', 's2'] };
      },
    }),
  ).finally(() => net.close());
}
