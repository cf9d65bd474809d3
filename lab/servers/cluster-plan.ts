/** Turns the options of `bench.cluster()` into plain data: checked, and with the settings of each daemon. */
import { isObject } from '../../src/base/rules.js';
import { NETWORK_SWITCHES } from '../../src/engine/lab/switches.js';
import type { ClusterOptions, DaemonSettings } from '../../src/experiment/index.js';
import { badSetting, checkClusterOptions, checkDaemonSettings, nodeIds } from './options.js';
import { withModules, type ModuleFinder } from './user-modules.js';

export interface ClusterPlan extends Pick<
  ClusterOptions,
  'copies' | 'writeQuorum' | 'zones' | 'settings' | 'processorShare'
> {
  readonly compute: DaemonSettings;
  /** By the id of the storage node. */
  readonly nodes: Readonly<Record<string, DaemonSettings>>;
}

/** Throws LAB_SETTINGS. */
export async function clusterPlan(options: ClusterOptions, find: ModuleFinder): Promise<ClusterPlan> {
  checkClusterOptions(options);
  const { copies, writeQuorum, zones, settings, processorShare, storage = {}, compute = {} } = options;
  const nodes: Record<string, DaemonSettings> = {};
  for (const id of nodeIds(options)) {
    const own = typeof storage === 'function' ? storage(id) : storage;
    nodes[id] = await daemonPlan('storage', own ?? {}, options, find);
  }
  const ofCompute = await daemonPlan('compute', compute, options, find);
  return { copies, writeQuorum, zones, settings, processorShare, nodes, compute: ofCompute };
}

/** Returns one daemon's settings, with the cluster's policies unless it has its own. Throws LAB_SETTINGS. */
export async function daemonPlan(
  kind: 'compute' | 'storage',
  own: DaemonSettings,
  cluster: ClusterOptions,
  find: ModuleFinder,
): Promise<DaemonSettings> {
  if (!isObject(own)) throw badSetting(`"${kind}" must be an object of settings`);
  const { policies } = cluster;
  const settings = await withModules({ ...(policies && { policies }), ...own }, find);
  checkDaemonSettings(kind, settings, nodeIds(cluster));
  // A reader with settings of its own is as far from storage as the primary, unless they say otherwise.
  const inherited = Object.entries(cluster.compute?.['switches'] ?? {}).filter(
    ([name]) => kind === 'compute' && NETWORK_SWITCHES.some((one) => one === name),
  );
  const { switches = {} } = settings;
  if (!isObject(switches)) return settings;
  // The pool and borrowed files would serve reads without the processor of a storage node.
  if (kind === 'compute' && cluster.processorShare !== undefined)
    inherited.push(['borrowing', false], ['pagePool', switches['remoteMemory'] === 'always']);
  if (inherited.length === 0) return settings;
  return { ...settings, switches: { ...Object.fromEntries(inherited), ...switches } };
}
