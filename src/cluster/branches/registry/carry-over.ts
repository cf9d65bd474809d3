/**
 * The transfer of a branch's computes on this host to the directory of its new volume, at a reset or restore.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { moveGatewayRecords } from '../../../gateway/record.js';
import { Cluster } from '../../records/cluster.js';
import { unassignedPort } from '../../records/cluster-ports.js';
import { computesDirectory } from '../../files/compute-directories.js';
import { clusterLayout } from '../../directory/layout.js';

/**
 * Gives `to` the computes of `from`, with their roles, ports and options. None of its own may run. Safe to
 * repeat.
 */
export async function copyComputes(from: string, to: string): Promise<void> {
  const computes = Cluster.use(from, ({ manifest }) =>
    manifest.computes.map((compute) => ({ ...compute, options: manifest.computeOptions(compute.name) })),
  );
  await Cluster.use(to, async ({ manifest }) => {
    const parent = computesDirectory(manifest.volume, manifest.computes);
    const copies = computes.map((compute) => ({ ...compute, dir: path.join(parent, compute.name) }));
    for (const { dir } of copies) await fs.mkdir(dir, { recursive: true, mode: 0o711 });
    manifest.setComputes(copies);
  });
}

/**
 * Leaves a branch's previous state with one compute on a new port: replicas, ports and gateways are `next`'s
 * now.
 */
export async function retireComputes(previous: string, next: string): Promise<void> {
  const port = await unassignedPort(previous);
  const replicas = Cluster.use(previous, ({ manifest }) => {
    const [primary, ...others] = manifest.computes;
    if (primary) manifest.setComputes([{ ...primary, port, options: manifest.computeOptions(primary.name) }]);
    return others;
  });
  for (const { dir } of replicas) await fs.rm(dir, { recursive: true, force: true });
  moveGatewayRecords(clusterLayout(previous).run, clusterLayout(next).run);
}
