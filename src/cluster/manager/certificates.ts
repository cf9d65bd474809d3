/** The operations of a ClusterManager on TLS certificates. All can throw CLUSTER_NO_TLS. */
import type { TlsFiles } from '../../net/security/tls.js';
import type { MemberCertificate } from '../tls/certificates.js';
import type { Scope } from './operation.js';

export class Certificates {
  constructor(private readonly scope: Scope) {}

  /** Lists this host's certificates, including that of the certificate authority. */
  async list(): Promise<MemberCertificate[]> {
    return (await import('../tls/tool.js')).listCertificates(this.scope.root);
  }

  /**
   * Gives each member on this host a new key and certificate, and lists them. `onlyDue`: only those in the last third
   * of their lifetime. Throws CLUSTER_NO_CA.
   */
  async renew({ onlyDue = false } = {}): Promise<MemberCertificate[]> {
    return (await import('../tls/tool.js')).renewCertificates(this.scope.root, onlyDue);
  }

  /**
   * Writes the files for a member on another machine into `directory`. `member` is node:ID, compute:NAME or
   * tool. A storage node needs the `hosts` at which others reach it. Throws USAGE_TLS, CLUSTER_NO_CA.
   */
  async issue(member: string, directory: string, hosts: readonly string[] = []): Promise<TlsFiles> {
    const { identityArgument, issueCertificate } = await import('../tls/tool.js');
    return issueCertificate(this.scope.root, identityArgument(member), hosts, directory);
  }
}
