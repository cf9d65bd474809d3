/** Certificates for daemons and tools of a cluster, from its own CA or from given files. */
import { DbError } from '../../base/errors.js';
import { secretOf } from '../files/file-trouble.js';
import { TlsCredentials, type TlsFiles, type TlsIdentity } from '../../net/security/tls.js';
import { ensureMember, memberFiles } from './certificates.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { VolumeInfo } from '../records/manifest.js';

/**
 * Returns the "tls" entry of a daemon's configuration; null when the cluster uses plain text. With the
 * cluster's own CA the certificate is first issued or renewed if that is due. `hosts`: the addresses at which
 * a storage node is dialled. Throws CLUSTER_NO_CA when it is due and the CA's key is not here.
 */
export async function memberTls(
  layout: ClusterLayout,
  volume: VolumeInfo,
  identity: TlsIdentity,
  hosts: readonly string[] = [],
): Promise<TlsFiles | null> {
  if (!volume.tls) return null;
  return volume.tls.kind === 'own' ? ensureMember(layout.tls, identity, hosts) : filesOf(volume.tls);
}

/** For StorageClientOptions. */
export interface ToolAccess {
  readonly secret: Buffer;
  readonly volumeId: string;
  readonly role: 'tool';
  readonly tls: TlsCredentials | null;
}

/** Returns the credentials with which a tool connects to storage nodes. Throws USAGE_SECRET, USAGE_TLS. */
export function toolAccess(layout: ClusterLayout, volume: VolumeInfo): ToolAccess {
  const { volumeId, tls } = volume;
  const files = !tls ? null : tls.kind === 'own' ? memberFiles(layout.tls, 'tool') : filesOf(tls);
  return {
    secret: secretOf(layout),
    volumeId,
    role: 'tool',
    tls: files === null ? null : TlsCredentials.load(files),
  };
}

/** Checks that the user's certificate is valid for every member that runs on this host. Throws USAGE_TLS. */
export function checkGivenTls(files: TlsFiles, identities: readonly TlsIdentity[]): void {
  const found = TlsCredentials.load(files).identities;
  const missing = identities.filter((identity) => !found.includes(identity));
  if (missing.length === 0) return;
  throw new DbError('USAGE_TLS', `the certificate ${files.certFile} is not of ${missing.join(', ')}`, {
    hint: `Its subject alternative names must hold ${missing.map((identity) => `URI:openaurora:${identity}`).join(', ')}.`,
  });
}

function filesOf({ caFile, certFile, keyFile }: TlsFiles): TlsFiles {
  return { caFile, certFile, keyFile };
}
