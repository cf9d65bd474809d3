/** Updates the records of a host that starts, before any storage node can be asked. */
import { quorumOf } from '../../../engine/quorum/index.js';
import { parseDocument } from '../../../engine/register/index.js';
import { Identity } from '../../../storage/identity.js';
import { Cluster } from '../../records/cluster.js';
import { storeKnownHosts } from '../../records/known-hosts.js';
import { adoptMembers, type KnownMembers } from '../../status/sync-members.js';
import { hostsIn } from '../record/host-list.js';

/**
 * Hosts that join change the members on the storage nodes, and this directory learns of it only from a later command.
 * Until then the host would take itself for the only voter, and wait for peers that may not run `aurora serve` yet.
 */
export function adoptFromOwnNodes(root: string): void {
  Cluster.use(root, ({ layout, manifest: { stored, cluster } }) => {
    for (const { dir } of stored.storageNodes) {
      const known = dir === '' ? undefined : Identity.membershipIn(dir);
      if (known) adoptMembers(layout, stored, { ...known, retired: [] });
    }
    // A host may stop before it has copied the newest list of hosts, and would then wait for a peer that was removed. If
    // it has all voters, what they have all accepted is the cluster's document.
    const { configuration, storageNodes } = cluster.firstVolume;
    const [text, ...others] = quorumOf(configuration).voters.map((voter) => {
      const dir = storageNodes.find(({ id }) => id === voter)?.dir;
      return dir ? Identity.documentIn(dir) : undefined;
    });
    if (text !== undefined && others.every((other) => other === text))
      storeKnownHosts(layout, hostsIn(parseDocument(text)));
  });
}

export function adoptFromPeer(root: string, members: KnownMembers): void {
  Cluster.use(root, ({ layout, manifest }) => adoptMembers(layout, manifest.stored, members));
}
