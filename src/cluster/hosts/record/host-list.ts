/** The cluster's list of hosts, in the document that the storage nodes keep. */
import { DbError } from '../../../base/errors.js';
import type { MembersDocument } from '../../../engine/register/index.js';
import { Cluster } from '../../records/cluster.js';
import { addressOfHost, knownHosts, storeKnownHosts, type RecordedHost } from '../../records/known-hosts.js';
import { clusterLayout } from '../../directory/layout.js';
import { sameMembers } from '../../records/members-document.js';
import { changeDocument, listIn, readDocument, withDocument } from '../../connections/document.js';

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
    const { isOnNodes, document } = await changeDocument(access, (now) => {
      const hosts = hostsIn(now);
      const entry = { ...change(hosts.find((host) => host.address === address)), address };
      const hostList = [...hosts.filter((host) => host.address !== address), entry];
      return { ...sameMembers(access.layout, access.record, now), hostList } as MembersDocument;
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
