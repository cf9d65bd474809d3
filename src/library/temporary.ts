/** The directory of a temporary cluster. */
import { promises as fs } from 'node:fs';
import { destroyCluster, REMOVAL } from '../cluster/destroy.js';
import { clusterIn } from './leftovers.js';

/** Stops the cluster, which may be unfinished, and removes all its files. */
export async function removeTemporary(temporary: string): Promise<void> {
  await destroyCluster(clusterIn(temporary));
  await fs.rm(temporary, REMOVAL);
}
