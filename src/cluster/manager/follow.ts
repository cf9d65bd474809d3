/** The operations of a ClusterManager with which main follows another server. */
import { existsSync } from 'node:fs';
import type { FollowStatus } from '../../compute/control/status.js';
import { DbError } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import type { FirstCopyOptions } from '../follow/first-copy.js';
import type { Promoted, PromotionCheck } from '../follow/mode-change.js';
import type { Rewound } from '../follow/rewind.js';
import type { SourceOptions } from '../follow/source-url.js';
import type * as LogicalOperations from '../logical/operations.js';
import type { LogicalOptions } from '../logical/start.js';
import { begin, type Operation, type OperationOptions, type Scope } from './operation.js';

export type Verified = LogicalOperations.Verified;

/** Apart from `rewinds`, the source's own and those of logical replication, they apply only to a first copy. */
export interface FollowOptions
  extends
    OperationOptions,
    LogicalOptions,
    Partial<Omit<FirstCopyOptions, 'root' | 'url' | keyof OperationOptions>> {
  /** Return main to the last point that it has in common with the source. */
  readonly rewinds?: boolean;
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

export interface FollowPromoteOptions extends PromotionCheckOptions {
  /** Promote without knowing that the source has stopped, or that all its WAL has arrived. */
  readonly force?: boolean;
  /** The LSN of the source's shutdown checkpoint. */
  readonly after?: string | undefined;
  /** Create the slot "former_source". Default: only if the source is a cluster. */
  readonly createsSlot?: boolean;
}

const NEW_CLUSTER = { port: 5432, storageNodes: 3 };

export class Follow {
  constructor(private readonly scope: Scope) {}

  /**
   * Copies the source into a new cluster, or gives an existing one its source. Then starts the cluster, and waits until
   * it receives WAL. Cancelling undoes a copy that is not complete. Throws FOLLOW_*, VOLUME_NOT_FOLLOWING, CLUSTER_*.
   */
  async start(url: string, options: FollowOptions = {}): Promise<Following> {
    const operation = await this.begin(options);
    const { root, timeoutMs, progress, warn } = operation;
    if (options.isLogical) {
      const { startLogical } = await import('../logical/start.js');
      return {
        ...(await startLogical({ ...NEW_CLUSTER, ...options, root, url, timeoutMs, progress, warn })),
        rewound: null,
      };
    }
    await assertPhysical(root, 'physical replication', 'Add --logical.');
    const { clusterLayout } = await import('../directory/layout.js');
    const { awaitStreaming, resumeFollowing } = await import('../follow/start-stop.js');
    const { rewinds = false } = options;
    let rewound: Rewound | null = null;
    if (rewinds || existsSync(clusterLayout(root).manifest))
      rewound = await resumeFollowing({ ...options, root, url, rewinds, timeoutMs, progress, warn });
    else await copyAndStart(operation, { ...NEW_CLUSTER, ...options, root, url });
    return { ...(await awaitStreaming(root, timeoutMs)), rewound };
  }

  /** Makes the checks of a start with `isLogical`, and returns its notes and warnings. Throws FOLLOW_OBSTACLE. */
  async checkLogical(url: string, options: FollowOptions = {}): Promise<PromotionCheck> {
    const { root, timeoutMs, progress } = await this.begin(options);
    const { examineSource } = await import('../logical/start.js');
    return {
      notice: (await examineSource({ ...NEW_CLUSTER, ...options, root, url, timeoutMs, progress })).notice,
    };
  }

  /** Compares main with the database that it follows by logical replication. Throws FOLLOW_*, VOLUME_NOT_FOLLOWING. */
  async verify(options: OperationOptions = {}): Promise<Verified> {
    const { root, timeoutMs, warn } = await this.begin(options);
    const logical = await logicalOperations(root);
    if (logical) return logical.verifyLogical(root, { timeoutMs, warn });
    throw new DbError('VOLUME_NOT_FOLLOWING', 'main does not follow a database by logical replication', {
      reaction: 'usage',
    });
  }

  /** Throws VOLUME_NOT_FOLLOWING, CLUSTER_NOT_RUNNING. */
  async status(): Promise<FollowStatus> {
    const { root, timeoutMs } = await this.begin({});
    const logical = await logicalOperations(root);
    if (logical) return logical.logicalStatus(root, timeoutMs);
    return (await import('../follow/follower.js')).followStatus(root);
  }

  /** Ends the stream, and drops the slot on the source. Main stays read-only. Throws FOLLOW_NO_SOURCE. */
  async stop(options: OperationOptions = {}): Promise<{ source: string; slot: string }> {
    const { root, timeoutMs } = await this.begin(options);
    const logical = await logicalOperations(root);
    if (logical) return logical.stopLogical(root, timeoutMs);
    return (await import('../follow/start-stop.js')).stopFollowing(root, timeoutMs);
  }

  /** Checks, while the source still runs, that main would work after a promotion. Throws FOLLOW_OBSTACLE if not. */
  async checkPromotion(options: PromotionCheckOptions = {}): Promise<PromotionCheck> {
    const { root, timeoutMs, warn } = await this.begin(options);
    const logical = await logicalOperations(root);
    const { allowsMissing = false } = options;
    if (logical) return logical.rehearseLogical(root, { timeoutMs, warn, allowsMissing });
    if (allowsMissing) throw onlyLogical();
    return (await import('../follow/mode-change.js')).rehearsePromotion(root, timeoutMs);
  }

  /** Makes main writable. Throws FOLLOW_INCOMPLETE if that could lose transactions, and as checkPromotion(). */
  async promote(options: FollowPromoteOptions = {}): Promise<Promoted> {
    const { root, timeoutMs, warn } = await this.begin(options);
    const { force = false, createsSlot = false, allowsMissing = false } = options;
    if (createsSlot || options.after !== undefined)
      await assertPhysical(root, '--after or --create-slot', 'Leave that option out.');
    const logical = await logicalOperations(root);
    if (logical) return logical.promoteLogical(root, force, { timeoutMs, warn, allowsMissing });
    if (allowsMissing) throw onlyLogical();
    const after = options.after === undefined ? null : parseLsn(options.after);
    const { promoteMain } = await import('../follow/mode-change.js');
    return promoteMain({ root, force, after, createsSlot, timeoutMs });
  }

  /** Stops the primary, and follows the cluster at `url`. Returns the LSN for that cluster's promote(). */
  async demote(url: string, options: OperationOptions & SourceOptions = {}): Promise<{ lsn: string }> {
    const { root, timeoutMs } = await this.begin(options);
    await assertPhysical(root, 'a demotion', 'Promote it first.');
    return (await import('../follow/mode-change.js')).demoteMain({ ...options, root, url, timeoutMs });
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
  private async begin(options: OperationOptions): Promise<Operation> {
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

async function copyAndStart(operation: Operation, options: FirstCopyOptions): Promise<void> {
  const { root, timeoutMs, progress, cancellation } = operation;
  const { Interrupt } = await import('../daemons/interrupt.js');
  const interrupt = new Interrupt(undefined, cancellation);
  try {
    await (await import('../follow/first-copy.js')).copySource({ ...options, signal: interrupt.signal });
  } finally {
    interrupt.release();
    interrupt.check();
  }
  await (await import('../daemons/start.js')).startCluster({ root, timeoutMs, wait: true, progress });
}
