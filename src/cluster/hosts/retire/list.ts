/** The hosts of a cluster with what runs on each: those of its list, and any others that have a storage node or compute. */
import { DbError, isDbError } from '../../../base/errors.js';
import { endpointOf } from '../../../storage/config.js';
import { syncBranches } from '../../branches/registry/hosts.js';
import { readRegistry } from '../../branches/registry/registry.js';
import { networkOf } from '../../network.js';
import { addressOfHost, knownHosts, type RecordedHost } from '../../records/known-hosts.js';
import { clusterLayout } from '../../directory/layout.js';
import { withComputesIn } from '../../status/all-computes.js';
import { changeHost, ownHost, syncHosts } from '../record/host-list.js';

export interface ListedHost {
  /** As its --advertise. */
  readonly address: string;
  /** invited: it may join. removed: it may not, and runs nothing. */
  readonly state: RecordedHost['state'];
  /** The command has run on this host. */
  readonly isHere: boolean;
  readonly storageNodes: string[];
  /** Main's primary and replicas. */
  readonly computes: string[];
  /** The other branches that should run there. */
  readonly branches: string[];
}

/** Throws CLUSTER_NO_NETWORK. */
function assertNetwork(home: string): void {
  if (ownHost(home) === null)
    throw new DbError('CLUSTER_NO_NETWORK', `cluster "${home}" listens on this host alone`, {
      hint: 'Stop it, and give it an address that other hosts reach: aurora start --listen ADDRESS',
    });
}

/** Without `warn`, a list that cannot be read is an error. Throws CLUSTER_NO_NETWORK, DOCUMENT_*. */
export async function listHosts(home: string, warn?: (line: string) => void): Promise<ListedHost[]> {
  assertNetwork(home);
  await syncBranches(home);
  await syncHosts(home).catch((err: unknown) => {
    if (!warn || !isDbError(err, 'DOCUMENT_TOO_FEW')) throw err;
    warn('warning: too few storage nodes answer, so this is what this host has last heard');
  });
  const own = ownHost(home)!;
  const recorded = new Map(knownHosts(clusterLayout(home)).map((host) => [host.address, host]));
  recorded.set(own.address, { state: 'member', ...recorded.get(own.address), ...own });
  const { members, computes } = await withComputesIn(home, async (known, all, cluster) => ({
    members: cluster.manifest.stored.configuration.members,
    computes: known.unremoved(all),
  }));
  const addressOf = (list: 'nodes' | 'computes', name: string, host: string): string => {
    const there = [...recorded.values()].filter(
      ({ address }) => (endpointOf(address)?.host ?? address) === host,
    );
    return (
      there.find((one) => one[list]?.includes(name))?.address ??
      (there.length === 1 ? there[0]!.address : host)
    );
  };
  const nodesAt = members.map(({ id, host }) => ({ name: id, at: addressOf('nodes', id, host) }));
  const computesAt = computes.map(({ name, host }) => ({ name, at: addressOf('computes', name, host) }));
  const branches = readRegistry(home).all;
  const addresses = new Set([...recorded.keys(), ...[...nodesAt, ...computesAt].map(({ at }) => at)]);
  return [...addresses].sort().map((address) => {
    const namesIn = (daemons: typeof nodesAt): string[] =>
      daemons.flatMap(({ name, at }) => (at === address ? name : []));
    return {
      address,
      state: recorded.get(address)?.state ?? 'member',
      isHere: address === own.address,
      storageNodes: namesIn(nodesAt),
      computes: namesIn(computesAt),
      branches: branches.flatMap(({ name, hosts }) => (hosts?.[address] ? name : [])),
    };
  });
}

/** Lets a host of `aurora serve` join. False: it is a member. Throws USAGE_ADDRESS, CLUSTER_NO_NETWORK, DOCUMENT_*. */
export async function inviteHost(home: string, advertise: string): Promise<boolean> {
  const address = addressOfHost(networkOf('*', advertise)!);
  if ((await listHosts(home)).some((host) => host.address === address && host.state === 'member'))
    return false;
  await changeHost(home, address, (before) => (before?.state === 'member' ? before : { state: 'invited' }));
  return true;
}
