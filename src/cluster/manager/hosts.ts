/**
 * The operations of a ClusterManager on hosts, and on the TLS certificates by which they know each other. To add a host, a
 * member creates a token, and the new host joins with it.
 */
import type { TlsFiles } from '../../net/security/tls.js';
import type { TokenOptions } from '../hosts/join/invite.js';
import type { Joined, JoinOptions } from '../hosts/join/join.js';
import type { ListedHost } from '../hosts/retire/list.js';
import type { MemberCertificate } from '../tls/certificates.js';
import { begin, type OperationOptions, type OptionsOf, type Scope } from './operation.js';
import type { MemberOptions } from './storage.js';

export class Hosts {
  constructor(private readonly scope: Scope) {}

  /** Returns a token for one new host. Throws CLUSTER_NO_NETWORK, CLUSTER_NO_CA. */
  async createToken(options: TokenOptions = {}): Promise<string> {
    return (await import('../hosts/join/invite.js')).createToken({ ...options, root: this.scope.root });
  }

  /**
   * Makes this host a member of the token's cluster. The manager's directory must be empty, or not exist yet.
   * Cancelling affects only the addition of the storage node, which storage.add() can continue, or its restore from
   * backups, which is undone. Throws
   * USAGE_TOKEN, CLUSTER_NOT_EMPTY, CLUSTER_CLOCK, NET_CONNECT.
   */
  async join(token: string, options: OptionsOf<JoinOptions, 'token'>): Promise<Joined> {
    return (await import('../hosts/join/join.js')).joinCluster({ ...begin(this.scope, options), token });
  }

  /** Throws CLUSTER_NO_NETWORK. */
  async list(options: OperationOptions = {}): Promise<ListedHost[]> {
    const { warn } = begin(this.scope, options);
    return (await import('../hosts/retire/list.js')).listHosts(await this.home(), warn);
  }

  /** Lets a host of `aurora serve` join. False: it is a member. Throws USAGE_ADDRESS, CLUSTER_NO_NETWORK, DOCUMENT_*. */
  async invite(advertise: string): Promise<boolean> {
    return (await import('../hosts/retire/list.js')).inviteHost(await this.home(), advertise);
  }

  /** `host`: its address, or the name of its compute. Can be repeated. Throws USAGE_NO_HOST, MEMBER_*, DOCUMENT_*. */
  async remove(host: string, options: MemberOptions = {}): Promise<ListedHost> {
    const { removeHost } = await import('../hosts/retire/remove.js');
    return removeHost({ ...begin(this.scope, options), root: await this.home(), host });
  }

  private async home(): Promise<string> {
    return (await import('../branches/registry/branch-directory.js')).homeOf(this.scope.root);
  }
}

/** All of these can throw CLUSTER_NO_TLS. */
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
