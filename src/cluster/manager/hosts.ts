/** The operations of a ClusterManager on hosts. To add one, a member creates a token, and the new host joins with it. */
import { errorMessage } from '../../base/errors.js';
import type { Joined, JoinOptions } from '../hosts/join/join.js';
import type { HostPart } from '../hosts/join/token.js';
import type { ListedHost } from '../hosts/retire/list.js';
import { begin, type OperationOptions, type Scope } from './operation.js';
import type { MemberOptions } from './storage.js';

const DEFAULT_TTL_MS = 3_600_000;

export interface TokenOptions {
  /** What the new host will run. Default: a storage node and a compute. */
  readonly parts?: readonly HostPart[];
  /** The name of its compute. Default: derived from its address. */
  readonly name?: string;
  /** How long the token is valid. Default: one hour. */
  readonly ttlMs?: number;
}

export interface JoinHostOptions
  extends
    OperationOptions,
    Pick<JoinOptions, 'port' | 'passphrase' | 'onImport'>,
    Partial<
      Pick<JoinOptions, 'listen' | 'advertise' | 'zone' | 'walDir' | 'cacheBytes' | 'pgBindir' | 'runAs'>
    > {}

export class Hosts {
  constructor(private readonly scope: Scope) {}

  /** Returns a token for one new host. Throws CLUSTER_NO_NETWORK, CLUSTER_NO_CA. */
  async createToken(options: TokenOptions = {}): Promise<string> {
    const { createToken } = await import('../hosts/join/invite.js');
    const { HOST_PARTS } = await import('../hosts/join/token.js');
    const { parts = HOST_PARTS, name = null, ttlMs = DEFAULT_TTL_MS } = options;
    return createToken({ root: this.scope.root, parts, name, ttlMs });
  }

  /**
   * Makes this host a member of the token's cluster. The manager's directory must be empty, or not exist yet.
   * Cancelling affects only the addition of the storage node, which storage.add() can continue, or its restore from
   * backups, which is undone. Throws
   * USAGE_TOKEN, CLUSTER_NOT_EMPTY, CLUSTER_CLOCK, NET_CONNECT.
   */
  async join(token: string, options: JoinHostOptions): Promise<Joined> {
    const { root, timeoutMs, progress, cancellation } = begin(this.scope, options);
    const { joinCluster } = await import('../hosts/join/join.js');
    const { listen, advertise } = options;
    const joined = await joinCluster({
      ...options,
      root,
      token,
      listen,
      advertise,
      timeoutMs,
      progress,
      cancellation,
    });
    const { recordOwnHost } = await import('../hosts/record/host-list.js');
    await recordOwnHost(root, { hasJoined: true }).catch((err: unknown) =>
      progress(`warning: this host is not in the cluster's list of hosts yet: ${errorMessage(err)}`),
    );
    return joined;
  }

  /** Throws CLUSTER_NO_NETWORK. */
  async list(options: OperationOptions = {}): Promise<ListedHost[]> {
    const { warn } = begin(this.scope, options);
    return (await import('../hosts/retire/list.js')).listHosts(await this.home(), warn);
  }

  /** Lets a host of `aurora serve` join. False: it is a member. Throws USAGE_ADDRESS, CLUSTER_NO_NETWORK, DOCUMENT_*. */
  async invite(advertise: string): Promise<boolean> {
    const { addressOfHost } = await import('../records/known-hosts.js');
    const { networkOf } = await import('../network.js');
    const { changeHost } = await import('../hosts/record/host-list.js');
    const { listHosts } = await import('../hosts/retire/list.js');
    const [home, address] = [await this.home(), addressOfHost(networkOf('*', advertise)!)];
    if ((await listHosts(home)).some((host) => host.address === address && host.state === 'member'))
      return false;
    await changeHost(home, address, (before) => (before?.state === 'member' ? before : { state: 'invited' }));
    return true;
  }

  /** `host`: its address, or the name of its compute. Can be repeated. Throws USAGE_NO_HOST, MEMBER_*, DOCUMENT_*. */
  async remove(host: string, options: MemberOptions = {}): Promise<ListedHost> {
    const { timeoutMs, progress, cancellation } = begin(this.scope, options);
    const { removeHost } = await import('../hosts/retire/remove.js');
    const { force = false } = options;
    return removeHost({ root: await this.home(), host, force, timeoutMs, progress, cancellation });
  }

  private async home(): Promise<string> {
    return (await import('../branches/registry/branch-directory.js')).homeOf(this.scope.root);
  }
}
