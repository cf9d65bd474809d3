/**
 * `aurora host remove`: takes a host out of the cluster, whether it runs or is lost. Each step first looks at what is
 * left, so the command can be repeated after an interruption.
 */
import { DbError, ignoring } from '../../../base/errors.js';
import { withHost } from '../../branches/branch-hosts.js';
import { rootOfBranch } from '../../branches/registry/branch-directory.js';
import { changeBranch } from '../../branches/registry/hosts.js';
import { readRegistry } from '../../branches/registry/registry.js';
import type { BranchOnHost } from '../../records/branch-entries.js';
import { removeMember } from '../../change-members.js';
import { removeReplica, stopComputeNamed } from '../../computes/computes.js';
import { promote } from '../../computes/promote.js';
import type { Operation } from '../../operation/operation.js';
import type { ChangeOptions } from '../../members/change.js';
import { withComputesIn } from '../../status/all-computes.js';
import { changeHost } from '../record/host-list.js';
import { listHosts, type ListedHost } from './list.js';

/** For a switchover or a stop. The command's own limit is for the drain of a node. */
const COMPUTE_MS = 60_000;

export interface RemoveHostOptions extends Operation, Pick<ChangeOptions, 'force'> {
  /** Its address, or the name of its compute. */
  readonly host: string;
}

/** Returns the host as it was. `root` is the cluster's directory. Throws USAGE_NO_HOST, MEMBER_*, CLUSTER_*, DOCUMENT_*. */
export async function removeHost(options: RemoveHostOptions): Promise<ListedHost> {
  const { root: home, progress } = options;
  const hosts = await listHosts(home);
  const leaving = hostNamed(hosts, options.host);
  const { address } = leaving;
  const staying = hosts.filter((host) => host !== leaving && host.state === 'member');
  if (!staying.some(({ storageNodes }) => storageNodes.length > 0))
    throw new DbError('MEMBER_LAST', `host ${address} holds the only copy`);
  const able = staying.filter(({ computes }) => computes.length > 0);
  const heir = able.find(({ isHere }) => isHere) ?? able[0];
  if (!heir)
    throw new DbError('CLUSTER_PRIMARY', `no host but ${address} has a compute`, {
      hint: 'Add one on another host first: aurora replica add NAME',
    });
  const branches = readRegistry(home).all.flatMap(({ name, volumeId, hosts }) =>
    hosts?.[address] ? { name, volumeId, there: hosts[address] } : [],
  );

  await handOver(home, leaving.computes, progress);
  for (const id of leaving.storageNodes) await removeMember({ ...options, id });
  for (const name of leaving.computes) {
    progress(`removing compute "${name}"`);
    await stopIfRunning(home, name);
    await removeReplica({ root: home, name, timeoutMs: COMPUTE_MS }).catch(ignoring('CLUSTER_NO_COMPUTE'));
  }
  await changeHost(home, address, (before) => ({ state: 'removed', peer: before?.peer }));
  for (const { name, volumeId, there } of branches) {
    const root = rootOfBranch(home, name);
    const computes = there.computes.map((compute) => compute.name);
    await handOver(root, computes, progress);
    for (const compute of computes) await stopIfRunning(root, compute);
    if (await passOn(home, volumeId, address, heir, there))
      progress(`branch "${name}" is to run on ${heir.address}`);
  }
  return leaving;
}

function hostNamed(hosts: readonly ListedHost[], name: string): ListedHost {
  const host =
    hosts.find(({ address }) => address === name) ?? hosts.find(({ computes }) => computes.includes(name));
  if (host) return host;
  throw new DbError('USAGE_NO_HOST', `there is no host "${name}"`, {
    hint: `There are: ${hosts.map(({ address }) => address).join(', ')}`,
  });
}

/** Switches over, if one of these computes is the primary, and another host has a replica. */
async function handOver(
  root: string,
  leaving: readonly string[],
  progress: (line: string) => void,
): Promise<void> {
  const successor = await withComputesIn(root, async (computes, all) => {
    if (!all.some(({ name, role }) => role === 'primary' && leaving.includes(name))) return undefined;
    const others = [...all, ...computes.lost(all)].filter(({ name }) => !leaving.includes(name));
    if (computes.isPrimaryAsleep)
      for (const other of others) if (await computes.sleepsElsewhere(other)) return other;
    return others.find(({ isRunning }) => isRunning);
  });
  if (successor) await promote({ root, name: successor.name, timeoutMs: COMPUTE_MS, progress });
}

/** The host may be lost, or may be stopping the compute itself. */
function stopIfRunning(root: string, name: string): Promise<void> {
  return stopComputeNamed({ root, name, timeoutMs: COMPUTE_MS }).catch(
    ignoring('CLUSTER_NOT_RUNNING', 'CLUSTER_NO_COMPUTE', 'NODE_NO_COMPUTE'),
  );
}

/** Gives the branch to `heir`, unless another host runs it too. Returns whether it did. */
async function passOn(
  home: string,
  volumeId: string,
  from: string,
  heir: ListedHost,
  there: BranchOnHost,
): Promise<boolean> {
  let isPassed = false;
  await changeBranch(home, volumeId, (branch) => {
    const others = withHost(branch, from, undefined);
    isPassed = others === undefined;
    // The first compute has the name of its host's, for which a certificate exists.
    const computes = there.computes.map((one, i) => (i === 0 ? { ...one, name: heir.computes[0]! } : one));
    return { hosts: others ?? { [heir.address]: { ...there, computes } } };
  });
  return isPassed;
}
