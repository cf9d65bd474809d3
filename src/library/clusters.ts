/**
 * The library's ways to a cluster. Each loads its implementation when it is called, so that a program
 * that only uses the engine does not pay for it.
 */
import { API_OPTIONS, CLUSTER_OPTIONS, warnOfUnknown } from './options.js';
import type { ApiOptions, Cluster, ClusterOptions, LocalCluster } from './types.js';

/** What implementation.ts exports. */
export interface Implementation {
  create(options: ClusterOptions): Promise<LocalCluster>;
  open(directory: string): Promise<LocalCluster>;
  openOrCreate(options: ClusterOptions & { readonly directory: string }): Promise<LocalCluster>;
  connect(options: ApiOptions): Promise<Cluster>;
}

/** The compiler would follow a literal, and publish the types of all of src/cluster with the library's. */
const IMPLEMENTATION: string = './implementation.js';

async function load(): Promise<Implementation> {
  return ((await import(IMPLEMENTATION)) as { implementation: Implementation }).implementation;
}

/** Creates a cluster on this host, and starts it. If the start fails, it is closed again. */
export async function createCluster(options: ClusterOptions = {}): Promise<LocalCluster> {
  warnOfUnknown('createCluster', options, CLUSTER_OPTIONS);
  return (await load()).create(options);
}

/** Opens an existing cluster on this host, without starting it. Throws CLUSTER_MISSING. */
export async function openCluster(directory: string): Promise<LocalCluster> {
  return (await load()).open(directory);
}

/**
 * Opens the cluster in a directory, after creating it if there is none, and starts it. Several programs may call this at
 * once. The options for a new cluster do not change an existing one. Closing it leaves it running.
 */
export async function openOrCreateCluster(
  options: ClusterOptions & { readonly directory: string },
): Promise<LocalCluster> {
  warnOfUnknown('openOrCreateCluster', options, CLUSTER_OPTIONS);
  return (await load()).openOrCreate(options);
}

/** Uses a cluster through `aurora api`. The first request is sent when a method is called. */
export async function connectCluster(options: ApiOptions): Promise<Cluster> {
  warnOfUnknown('connectCluster', options, API_OPTIONS);
  return (await load()).connect(options);
}
