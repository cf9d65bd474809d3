/** The cluster's list of hosts, in the document that the storage nodes keep, and the description of this host. */
import { DbError } from '../../../base/errors.js';
import type { MembersDocument } from '../../../engine/register/index.js';
import { Cluster } from '../../records/cluster.js';
import { addressOfHost, knownHosts, storeKnownHosts, type RecordedHost } from '../../records/known-hosts.js';
import { clusterLayout } from '../../directory/layout.js';
import { computePid, isStorageActive } from '../../directory/running.js';
import type { ClusterTls, MembershipInfo, VolumeInfo } from '../../records/manifest.js';
import type { KnownMembers } from '../../status/sync-members.js';
import { amendDocument, listIn, readDocument, withDocument } from '../../connections/document.js';

export interface HostDescription extends Pick<VolumeInfo, 'postgresMajor' | 'network' | 'copies'> {
  readonly clusterId: string;
  readonly tlsKind: ClusterTls['kind'] | undefined;
  readonly isSpread: boolean;
  readonly members: KnownMembers;
  /** The members whose storage nodes are on this host. */
  readonly ownMembers: MembershipInfo['members'];
  /** Another host has a storage node. */
  readonly hasOthers: boolean;
  /** This host's copy of the list. */
  readonly hosts: readonly RecordedHost[];
  /** A storage node or one of main's computes runs here. */
  readonly isRunning: boolean;
}

export const hostsIn = (document: MembersDocument | null): readonly RecordedHost[] =>
  listIn<RecordedHost>(document, 'hostList', 'address');

/** Updates this host's copy. Throws DOCUMENT_*. */
export function syncHosts(home: string): Promise<void> {
  return withDocument(home, async (access) => {
    const { isOnNodes, document } = await readDocument(access);
    if (isOnNodes) storeKnownHosts(access.layout, hostsIn(document));
  });
}

/** Replaces a host's entry by the result of `change`. Throws DOCUMENT_*. */
export function changeHost(
  home: string,
  address: string,
  change: (before: RecordedHost | undefined) => Omit<RecordedHost, 'address'>,
): Promise<void> {
  return withDocument(home, async (access) => {
    const { isOnNodes, document } = await amendDocument(access, (now) => {
      const hosts = hostsIn(now);
      const entry = { ...change(hosts.find((host) => host.address === address)), address };
      return { hostList: [...hosts.filter((host) => host.address !== address), entry] };
    });
    if (!isOnNodes)
      throw new DbError('DOCUMENT_TOO_FEW', 'too few storage nodes can store the list of hosts', {
        hint: 'Check with "aurora storage status" that most of them run.',
      });
    storeKnownHosts(access.layout, hostsIn(document));
  });
}

/** This host as its directory describes it; null without a network. */
export function ownHost(home: string): Required<Pick<RecordedHost, 'address' | 'nodes' | 'computes'>> | null {
  return Cluster.use(home, ({ manifest: { volume, stored, computes } }) => {
    if (!volume.network) return null;
    const isMember = (id: string): boolean => stored.membership.members.some((member) => member.id === id);
    return {
      address: addressOfHost(volume.network),
      nodes: stored.storageNodes.flatMap(({ id, dir }) => (dir !== '' && isMember(id) ? id : [])),
      computes: computes.map(({ name }) => name).sort(),
    };
  });
}

/** What this host's directory says about the host and its cluster. Throws as Cluster.open(). */
export function describeHost(home: string): HostDescription {
  return Cluster.use(home, ({ layout, manifest: { volume, stored, storageNodes, computes, cluster } }) => {
    const { members, settled, retired } = stored.membership;
    return {
      clusterId: stored.volumeId,
      postgresMajor: volume.postgresMajor,
      network: volume.network,
      tlsKind: volume.tls?.kind,
      copies: volume.copies,
      isSpread: cluster.isSpread,
      members: { configuration: stored.configuration, settled, retired },
      ownMembers: members.filter(({ id }) =>
        stored.storageNodes.some((node) => node.id === id && node.dir !== ''),
      ),
      hasOthers: storageNodes.some(({ dir }) => dir === ''),
      hosts: knownHosts(layout),
      isRunning:
        storageNodes.some(({ id }) => isStorageActive(layout, id)) ||
        computes.some(({ name }) => computePid(layout, name) !== null),
    };
  });
}

/** Whether this host's copy of the list says that it was removed. */
export function isRemoved(home: string): boolean {
  const address = ownHost(home)?.address;
  return knownHosts(clusterLayout(home)).some((host) => host.address === address && host.state === 'removed');
}

/**
 * Enters this host as a member, with its present daemons. Only a join, which a person has allowed, undoes a removal.
 * Throws as changeHost().
 */
export async function recordOwnHost(
  home: string,
  { peer, hasJoined = false }: { readonly peer?: string | undefined; readonly hasJoined?: boolean },
): Promise<void> {
  const own = ownHost(home);
  if (!own || own.nodes.length + own.computes.length === 0) return;
  const next = (before: RecordedHost | undefined): RecordedHost =>
    before?.state === 'removed' && !hasJoined
      ? before
      : { ...before, ...own, state: 'member', peer: peer ?? before?.peer };
  const known = knownHosts(clusterLayout(home)).find(({ address }) => address === own.address);
  if (JSON.stringify(known) !== JSON.stringify(next(known))) await changeHost(home, own.address, next);
}
