/**
 * Gives a loopback-only cluster addresses that other hosts can reach, when it is started with --listen. Also
 * checks that this host still has its address.
 */
import { DbError, isDbError } from '../../base/errors.js';
import { isLoopback } from '../../net/security/tls.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { ClusterTls, Manifest } from '../records/manifest.js';
import { computePid, isStorageActive } from '../directory/running.js';
import { nodeAddress, type Network } from '../network.js';
import { portIsFree } from '../ports.js';
import { shellWord } from '../../base/shell-word.js';
import { CertificateAuthority } from '../tls/certificates.js';

/**
 * Stores the new addresses, and creates a certificate authority if the cluster has none, because traffic
 * between hosts is always encrypted. All members must be on this host and stopped, so that the next start can
 * give each of them all the new addresses. Throws CLUSTER_RUNNING, CLUSTER_SPREAD.
 */
export async function moveToNetwork(
  layout: ClusterLayout,
  manifest: Manifest,
  network: Network,
): Promise<void> {
  const { volume, storageNodes, computes } = manifest;
  const { listen, advertise } = volume.network ?? {};
  if (listen === network.listen && advertise === network.advertise) return;
  if (
    storageNodes.some(({ id }) => isStorageActive(layout, id)) ||
    computes.some(({ name }) => computePid(layout, name) !== null)
  )
    throw new DbError(
      'CLUSTER_RUNNING',
      'the cluster runs: its addresses change between a stop and a start',
      {
        hint: `Stop it first: aurora stop -D ${shellWord(layout.root)}`,
      },
    );
  if (storageNodes.some(({ dir }) => dir === ''))
    throw new DbError('CLUSTER_SPREAD', 'other hosts know the storage nodes of this one by their addresses', {
      hint: rejoinHint(manifest),
    });
  const ports = new Map<string, number>();
  for (const { id } of storageNodes) ports.set(id, (await nodeAddress(network, [...ports.values()])).port);
  let tls: ClusterTls | undefined;
  if (!volume.tls && !isLoopback(network.listen)) {
    const authority = await CertificateAuthority.create(layout.tls, volume.volumeId);
    await authority.issue('tool', []);
    tls = { kind: 'own' };
  }
  manifest.setNetwork(network, ports, tls);
}

/** Returns CLUSTER_PORT when this host no longer has the address that its daemons listen on; else null. */
export async function lostAddress(layout: ClusterLayout, manifest: Manifest): Promise<DbError | null> {
  const listen = manifest.volume.network?.listen;
  if (listen === undefined) return null;
  try {
    await portIsFree(0, listen);
    return null;
  } catch (cause) {
    if (!isDbError(cause)) throw cause;
    if ((cause.cause as NodeJS.ErrnoException).code !== 'EADDRNOTAVAIL') return cause;
    return new DbError('CLUSTER_PORT', `this host does not have the address ${listen} any more`, {
      hint: manifest.storageNodes.some(({ dir }) => dir === '')
        ? rejoinHint(manifest)
        : `Stop it if it runs, and start with the new one: aurora start --listen ADDRESS -D ${shellWord(layout.root)}`,
      cause,
    });
  }
}

function rejoinHint({ storageNodes, computes }: Manifest): string {
  const removals = [
    ...storageNodes.filter(({ dir }) => dir !== '').map(({ id }) => `aurora storage remove ${id}`),
    ...computes.map(({ name }) => `aurora replica remove ${name}`),
  ];
  return `Give it its former address, or stop it and join again in an empty directory ("aurora token create" on another host prints the command), then on that other host: ${removals.join(' && ')}`;
}
