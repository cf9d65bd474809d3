/** A cluster whose primary reaches its storage nodes through a proxy, which can delay and limit the bytes. */
import type { Settings } from '../src/experiment/index.js';
import type { AuroraCluster } from '../lab/servers/aurora-cluster.js';
import { FaultNet, type Address } from '../lab/servers/fault-net.js';
import { onBench } from './benchmark.js';

/** The proxy's name for every primary. */
export const WRITER = 'writer';

export interface Network {
  readonly net: FaultNet;
  /** Starts three storage nodes and a primary. `copies`: the proxy's names for the nodes. */
  readonly cluster: (settings?: Settings) => Promise<{ server: AuroraCluster; copies: string[] }>;
}

export function onNetwork(work: (network: Network) => Promise<void>): Promise<void> {
  const net = new FaultNet();
  return onBench((bench) =>
    work({
      net,
      async cluster(settings = {}) {
        const server = await bench.cluster({ settings });
        const routes: Record<string, Address> = {};
        for (const { id, host, port } of server.nodes())
          routes[id] = await net.link(WRITER, id, { host, port });
        await server.reconfigure({ routes });
        return { server, copies: Object.keys(routes) };
      },
    }),
  ).finally(() => net.close());
}
