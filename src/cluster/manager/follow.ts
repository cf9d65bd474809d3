/** The operations of a ClusterManager with which main follows another server. */
import { existsSync } from 'node:fs';
import type { FollowStatus } from '../../compute/control/status.js';
import { DbError } from '../../base/errors.js';
import type { FirstCopyOptions } from '../follow/first-copy.js';
import type { Promoted, PromotionCheck, PromoteOptions } from '../follow/mode-change.js';
import type { Rewound } from '../follow/rewind.js';
import type { SourceOptions } from '../follow/source-url.js';
import type * as LogicalOperations from '../logical/operations.js';
import type { ResumeOptions } from '../follow/start-stop.js';
import type { LogicalOptions } from '../logical/start.js';
import type { Operation } from '../operation/operation.js';
import { begin, type OperationOptions, type OptionsOf, type Scope } from './operation.js';

export type Verified = LogicalOperations.Verified;

/** Apart from `rewinds`, the source's own and those of logical replication, they apply only to a first copy. */
export interface FollowOptions
  extends
    OperationOptions,
    LogicalOptions,
    Pick<ResumeOptions, 'rewinds'>,
    Partial<Omit<FirstCopyOptions, 'url' | keyof Operation>> {
  /** Follow one database, by logical replication. */
  readonly isLogical?: boolean;
}

export interface Following extends FollowStatus {
  /** Null unless main was rewound. */
  readonly rewound: Rewound | null;
}

export interface PromotionCheckOptions extends OperationOptions {
  /** With logical replication: do without the objects that main could not create. */
  readonly allowsMissing?: boolean;
}

export type FollowPromoteOptions = PromotionCheckOptions & OptionsOf<PromoteOptions>;

const NEW_CLUSTER = { port: 5432, storageNodes: 3 };

export class Follow {
  constructor(private readonly scope: Scope) {}

  /**
   * Copies the source into a new cluster, or gives an existing one its source. Then starts the cluster, and waits until
   * it receives WAL. Cancelling undoes a copy that is not complete. Throws FOLLOW_*, VOLUME_NOT_FOLLOWING, CLUSTER_*.
   */
  async start(url: string, options: FollowOptions = {}): Promise<Following> {
    const request = { ...NEW_CLUSTER, ...(await this.begin(options)), url };
    const { root } = request;
    if (options.isLogical)
      return { ...(await (await import('../logical/start.js')).startLogical(request)), rewound: null };
    await assertPhysical(root, 'physical replication', 'Add --logical.');
    const { clusterLayout } = await import('../directory/layout.js');
    const { awaitStreaming, resumeFollowing } = await import('../follow/start-stop.js');
    let rewound: Rewound | null = null;
    if (options.rewinds || existsSync(clusterLayout(root).manifest)) rewound = await resumeFollowing(request);
    else await (await import('../follow/first-copy.js')).copyAndStart(request);
    return { ...(await awaitStreaming(request)), rewound };
  }

  /** Makes the checks of a start with `isLogical`, and returns its notes and warnings. Throws FOLLOW_OBSTACLE. */
  async checkLogical(url: string, options: FollowOptions = {}): Promise<PromotionCheck> {
    const request = { ...NEW_CLUSTER, ...(await this.begin(options)), url };
    return { notice: (await (await import('../logical/start.js')).examineSource(request)).notice };
  }

  /** Compares main with the database that it follows by logical replication. Throws FOLLOW_*, VOLUME_NOT_FOLLOWING. */
  async verify(options: OperationOptions = {}): Promise<Verified> {
    const operation = await this.begin(options);
    const logical = await logicalOperations(operation.root);
    if (logical) return logical.verifyLogical(operation);
    throw new DbError('VOLUME_NOT_FOLLOWING', 'main does not follow a database by logical replication', {
      reaction: 'usage',
    });
  }

  /** Throws VOLUME_NOT_FOLLOWING, CLUSTER_NOT_RUNNING. */
  async status(): Promise<FollowStatus> {
    const operation = await this.begin({});
    const logical = await logicalOperations(operation.root);
    if (logical) return logical.logicalStatus(operation);
    return (await import('../follow/follower.js')).followStatus(operation.root);
  }

  /** Ends the stream, and drops the slot on the source. Main stays read-only. Throws FOLLOW_NO_SOURCE. */
  async stop(options: OperationOptions = {}): Promise<{ source: string; slot: string }> {
    const operation = await this.begin(options);
    const logical = await logicalOperations(operation.root);
    if (logical) return logical.stopLogical(operation);
    return (await import('../follow/start-stop.js')).stopFollowing(operation);
  }

  /** Checks, while the source still runs, that main would work after a promotion. Throws FOLLOW_OBSTACLE if not. */
  async checkPromotion(options: PromotionCheckOptions = {}): Promise<PromotionCheck> {
    const operation = await this.begin(options);
    const logical = await logicalOperations(operation.root);
    if (logical) return logical.rehearseLogical(operation);
    if (options.allowsMissing) throw onlyLogical();
    return (await import('../follow/mode-change.js')).rehearsePromotion(operation);
  }

  /** Makes main writable. Throws FOLLOW_INCOMPLETE if that could lose transactions, and as checkPromotion(). */
  async promote(options: FollowPromoteOptions = {}): Promise<Promoted> {
    const operation = await this.begin(options);
    if (options.createsSlot || options.after !== undefined)
      await assertPhysical(operation.root, '--after or --create-slot', 'Leave that option out.');
    const logical = await logicalOperations(operation.root);
    if (logical) return logical.promoteLogical(operation);
    if (options.allowsMissing) throw onlyLogical();
    return (await import('../follow/mode-change.js')).promoteMain(operation);
  }

  /** Stops the primary, and follows the cluster at `url`. Returns the LSN for that cluster's promote(). */
  async demote(url: string, options: OperationOptions & SourceOptions = {}): Promise<{ lsn: string }> {
    const operation = await this.begin(options);
    await assertPhysical(operation.root, 'a demotion', 'Promote it first.');
    return (await import('../follow/mode-change.js')).demoteMain(operation, url);
  }

  /** The hosts and ports of the source that keeps WAL for this directory's cluster; null if there is none. */
  async source(): Promise<string | null> {
    const { follow } = (await import('../directory/layout.js')).clusterLayout(this.scope.root);
    if (!existsSync(follow)) return null;
    const { readSource, sourceName } = await import('../../compute/replication/source.js');
    const { readLogicalSource } = await import('../../compute/replication/logical-source.js');
    const { connection } = (await readSource(follow)) ?? (await readLogicalSource(follow)) ?? {};
    return connection ? sourceName({ connection }) : null;
  }

  /** Only main follows, so a branch's manager acts on its cluster. */
  private async begin<Options extends OperationOptions>(options: Options): Promise<Options & Operation> {
    const operation = begin(this.scope, options);
    const { clusterLayout } = await import('../directory/layout.js');
    const { root, manifest } = clusterLayout(operation.root);
    const { homeOf } = await import('../branches/registry/branch-directory.js');
    return { ...operation, root: existsSync(manifest) ? homeOf(root) : root };
  }
}

/** Null unless main follows a database by logical replication. */
async function logicalOperations(root: string): Promise<typeof LogicalOperations | null> {
  const { clusterLayout } = await import('../directory/layout.js');
  const { followsLogically } = await import('../status/mode.js');
  const isLogical = existsSync(clusterLayout(root).manifest) && (await followsLogically(root));
  return isLogical ? import('../logical/operations.js') : null;
}

async function assertPhysical(root: string, what: string, hint: string): Promise<void> {
  if (await logicalOperations(root))
    throw new DbError('USAGE_ARGUMENTS', `main follows by logical replication, which rules out ${what}`, {
      hint,
    });
}

const onlyLogical = (): DbError =>
  new DbError('USAGE_ARGUMENTS', '--allow-missing applies only to following by logical replication', {
    hint: 'Leave that option out.',
  });
