/** What a directory says about its servers on this host. No daemon is asked, and little is imported, so it is quick. */
import { rm } from 'node:fs/promises';
import { computePid, storagePid } from '../directory/running.js';
import { Cluster } from '../records/cluster.js';
import type { ComputeInfo, ComputeOptions, VolumeInfo } from '../records/cluster-info.js';

/** Whether a compute of this directory runs or sleeps. Throws as Cluster.open(). */
export function runsHere(root: string): boolean {
  return Cluster.use(root, ({ layout, manifest }) =>
    manifest.computes.some(({ name }) => computePid(layout, name) !== null),
  );
}

/** False if all storage nodes are on this host, and none runs. */
export function hasStorage(home: string): boolean {
  return Cluster.use(home, ({ layout, manifest }) =>
    manifest.storageNodes.some(({ id, dir }) => dir === '' || storagePid(layout, id) !== null),
  );
}

/** The first compute of a directory that has one, with the volume that it serves. */
export function primaryHere(root: string): ComputeInfo & { volume: VolumeInfo; options: ComputeOptions } {
  return Cluster.use(root, ({ manifest }) => {
    const primary = manifest.computes[0]!;
    return { ...primary, volume: manifest.volume, options: manifest.computeOptions(primary.name) };
  });
}

/** Removes the directories of stopped computes, whose caches may be as large as the database. Returns them. */
export async function removeCaches(root: string): Promise<string[]> {
  const directories = Cluster.use(root, ({ manifest }) => manifest.computes.map(({ dir }) => dir));
  for (const dir of directories) await rm(dir, { recursive: true, force: true });
  return directories;
}
