/** The work of the cert commands: issuing, listing and renewing certificates. */
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { DbError, isDbError } from '../../base/errors.js';
import { isDue } from '../../net/security/renewal.js';
import { daysUntil, type TlsFiles, type TlsIdentity } from '../../net/security/tls.js';
import { CertificateAuthority, describeCertificate, type MemberCertificate } from './certificates.js';
import { type ClusterLayout } from '../directory/layout.js';
import { type VolumeInfo } from '../records/manifest.js';
import { Cluster } from '../records/cluster.js';
import { certificateEnd } from '../../net/node-problems.js';

/** Lists this host's certificates. Throws CLUSTER_NO_TLS. */
export function listCertificates(root: string): MemberCertificate[] {
  const { layout, volume } = tlsCluster(root);
  return certificateFiles(layout.tls, volume.tls).map((file) => describeCertificate(file));
}

/** Warns about this host's certificates that expire soon. */
export function certificateWarnings(dir: string, tls: VolumeInfo['tls']): string[] {
  return certificateFiles(dir, tls).flatMap((file) => {
    try {
      const { identity, notAfter } = describeCertificate(file);
      const end = certificateEnd(daysUntil(notAfter));
      const remedy = tls?.kind === 'own' && identity !== '' ? 'run "aurora cert renew"' : 'replace it';
      return end === null ? [] : `the certificate ${file} ${end}: ${remedy}`;
    } catch (err) {
      if (isDbError(err, 'USAGE_TLS')) return err.message;
      throw err;
    }
  });
}

function certificateFiles(dir: string, tls: VolumeInfo['tls']): string[] {
  if (tls?.kind === 'given') return [tls.caFile, tls.certFile];
  if (!tls || !existsSync(dir)) return [];
  return readdirSync(dir)
    .filter((name) => name.endsWith('.pem') || name === 'ca.crt')
    .sort()
    .map((name) => path.join(dir, name));
}

/**
 * Issues new keys and certificates for the same addresses, for all members or for those that are due. Running
 * daemons load them within seconds. Throws CLUSTER_NO_CA.
 */
export async function renewCertificates(root: string, onlyDue = false): Promise<MemberCertificate[]> {
  const { layout } = ownAuthority(root);
  const authority = await CertificateAuthority.open(layout.tls);
  for (const { identity, hosts, notAfter } of listCertificates(root))
    if (identity !== '' && (!onlyDue || isDue(notAfter)))
      await authority.issue(identity as TlsIdentity, hosts);
  return listCertificates(root);
}

/**
 * Issues a certificate for a member on another machine, into a directory that the user copies there. Throws
 * CLUSTER_NO_CA, USAGE_TLS.
 */
export async function issueCertificate(
  root: string,
  identity: TlsIdentity,
  hosts: readonly string[],
  outDir: string,
): Promise<TlsFiles> {
  if (identity.startsWith('node:') && hosts.length === 0)
    throw new DbError('USAGE_TLS', 'a storage node needs the address at which others connect to it', {
      hint: 'Give it with --host, once for each address or name.',
    });
  const { layout } = ownAuthority(root);
  return (await CertificateAuthority.open(layout.tls)).issue(identity, hosts, path.resolve(outDir));
}

function ownAuthority(root: string): { layout: ClusterLayout; volume: VolumeInfo } {
  const cluster = tlsCluster(root);
  if (cluster.volume.tls?.kind === 'own') return cluster;
  throw new DbError('CLUSTER_NO_CA', `cluster "${cluster.layout.root}" uses given certificates`, {
    hint: 'Renew them where they came from, and put them in place of the old files: running daemons load them automatically.',
  });
}

function tlsCluster(root: string): { layout: ClusterLayout; volume: VolumeInfo } {
  return Cluster.use(root, ({ layout, manifest }) => {
    const { volume } = manifest;
    if (volume.tls && (volume.tls.kind === 'given' || existsSync(layout.tls))) return { layout, volume };
    throw new DbError('CLUSTER_NO_TLS', `cluster "${layout.root}" has no certificates`, {
      hint: 'Its daemons speak plain text on the loopback interface. Create a cluster with: aurora initdb --tls',
    });
  });
}

/** Parses `node:ID`, `compute:NAME` or `tool`. Throws USAGE_TLS. */
export function identityArgument(text: string): TlsIdentity {
  if (text === 'tool' || /^(node|compute):[A-Za-z0-9_-]{1,32}$/.test(text)) return text as TlsIdentity;
  throw new DbError('USAGE_TLS', `"${text}" is neither node:ID nor compute:NAME nor tool`);
}
