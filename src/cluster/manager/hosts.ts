/** The operations of a ClusterManager that add a host: a member creates a token, and the new host joins with it. */
import type { Joined, JoinOptions } from '../hosts/join/join.js';
import type { HostPart } from '../hosts/join/token.js';
import { begin, type OperationOptions, type Scope } from './operation.js';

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

  /** Returns a token for one new host. Throws CLUSTER_NO_NETWORK, CLUSTER_NO_CA, CLUSTER_OLD_NODES. */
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
    return joinCluster({ ...options, root, token, listen, advertise, timeoutMs, progress, cancellation });
  }
}
