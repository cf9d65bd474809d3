/**
 * Which hosts run a branch. A start or stop is stored in the branch's directory, and then announced in its entry of the
 * registry, which outlives that host's volume. A host whose directory says nothing follows the entry.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isDbError } from '../../base/errors.js';
import { Cluster } from '../records/cluster.js';
import { assertUnassigned, unassignedPort } from '../records/cluster-ports.js';
import { computesDirectory } from '../files/compute-directories.js';
import { addressOfHost } from '../records/known-hosts.js';
import { clusterLayout } from '../directory/layout.js';
import { whileResetting } from '../directory/lock.js';
import { DEFAULT_COMPUTE, type Manifest } from '../records/manifest.js';
import { portIsFree } from '../ports.js';
import { homeOf } from './registry/branch-directory.js';
import { changeBranch } from './registry/hosts.js';
import { readRegistry, type Branch } from './registry/registry.js';
import type { BranchOnHost } from '../records/branch-entries.js';
import { runsHere } from '../computes/here.js';

/** Announces the last start or stop of the branch in `root`, if there are other hosts. Throws DOCUMENT_*. */
export async function announceHost(root: string): Promise<void> {
  const here = stateOf(root);
  if (!here || (here.wanted === undefined && !here.isStopUntold)) return;
  const home = homeOf(root);
  const { address, volumeId, wanted } = here;
  const entry = entryOf(home, volumeId);
  if (entry && !isDeepStrictEqual(entry.hosts?.[address], wanted))
    await changeBranch(home, volumeId, (now) => ({ hosts: withHost(now, address, wanted) }));
  if (here.isStopUntold) Cluster.use(root, ({ manifest }) => manifest.forgetStop());
}

/** The `hosts` of an entry after a change for one host. */
export function withHost(
  { hosts }: Branch,
  address: string,
  wanted: BranchOnHost | undefined,
): Branch['hosts'] {
  const others = Object.entries(hosts ?? {}).filter(([other]) => other !== address);
  const all = wanted ? [...others, [address, wanted] as const] : others;
  return all.length === 0 ? undefined : Object.fromEntries(all);
}

/**
 * Gives the directory of a branch the computes that its entry names for this host, if it says nothing itself: the volume
 * is new, or the branch's host was removed. Returns whether it did, and the branch is to be started.
 */
export async function adoptBranch(root: string, warn: (line: string) => void): Promise<boolean> {
  const home = homeOf(root);
  const missing = (): BranchOnHost | undefined => {
    const here = stateOf(root);
    if (!here || here.wanted !== undefined || here.isStopUntold || runsHere(root)) return undefined;
    return entryOf(home, here.volumeId)?.hosts?.[here.address];
  };
  if (!missing()) return false;
  return whileResetting(clusterLayout(home), async () => {
    const wanted = missing();
    if (wanted) await Cluster.use(root, ({ manifest }) => takeOn(root, manifest, wanted, warn));
    return wanted !== undefined;
  });
}

async function takeOn(
  root: string,
  manifest: Manifest,
  { computes, settings = {} }: BranchOnHost,
  warn: (line: string) => void,
): Promise<void> {
  const parent = computesDirectory(manifest.volume, manifest.computes);
  const own = manifest.computes.map(({ port }) => port);
  const taken: Parameters<Manifest['setComputes']>[0][number][] = [];
  for (const { name, port: before, options = DEFAULT_COMPUTE } of computes) {
    const isFree = (own.includes(before) || isUnassigned(root, before)) && (await portIsFree(before));
    const reserved = [...computes, ...taken].map(({ port }) => port);
    const port = isFree ? before : await unassignedPort(root, reserved);
    if (!isFree) warn(`warning: port ${before} is in use here, so its compute "${name}" gets port ${port}`);
    const dir = path.join(parent, name);
    await fs.mkdir(dir, { recursive: true, mode: 0o711 });
    // Like any primary that starts, the first one yields to a primary on another host.
    taken.push({ name, role: taken.length === 0 ? 'primary' : 'replica', port, dir, options });
  }
  manifest.setComputes(taken);
  manifest.setAutostart({ settings });
}

function isUnassigned(root: string, port: number): boolean {
  try {
    assertUnassigned(root, port);
    return true;
  } catch (err) {
    if (isDbError(err, 'CLUSTER_PORT_IN_USE')) return false;
    throw err;
  }
}

function entryOf(home: string, volumeId: string): Branch | undefined {
  return readRegistry(home).all.find((one) => one.volumeId === volumeId && one.state === 'ready');
}

interface StateHere {
  readonly address: string;
  readonly volumeId: string;
  /** Undefined: it was never started here, or was stopped. */
  readonly wanted: BranchOnHost | undefined;
  readonly isStopUntold: boolean;
}

/** Null for main, and in a cluster that has always had one host. */
function stateOf(root: string): StateHere | null {
  return Cluster.use(root, ({ manifest }) => {
    const { isBranch, network, volumeId, autostart, isStopUntold = false } = manifest.volume;
    if (!isBranch || !network) return null;
    const { storageNodes, firstVolume } = manifest.cluster;
    if (storageNodes.every(({ dir }) => dir !== '') && firstVolume.membership.retired.length === 0)
      return null;
    // The document is small, so defaults are left out.
    const computes = manifest.computes.map(({ name, port }) => {
      const options = JSON.stringify(manifest.computeOptions(name));
      const isUsual = options === JSON.stringify(DEFAULT_COMPUTE);
      return { name, port, ...(!isUsual && { options: JSON.parse(options) as typeof DEFAULT_COMPUTE }) };
    });
    const settings = autostart?.settings ?? {};
    const wanted = autostart && { computes, ...(Object.keys(settings).length > 0 && { settings }) };
    return { address: addressOfHost(network), volumeId, wanted, isStopUntold };
  });
}
