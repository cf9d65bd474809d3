/** The operations of a ClusterManager on branches. Those that name a branch can throw BRANCH_UNKNOWN. */
import { errorMessage, isDbError } from '../../engine/errors.js';
import type { CreatedBranch } from '../branches/create.js';
import type { ListedBranch } from '../branches/list.js';
import type { Branch } from '../branches/registry.js';
import type { RestoreBranchOptions, RestoredBranch } from '../branches/restore.js';
import type { RestoredInPlace } from '../restore/in-place.js';
import { begin, type Operation, type OperationOptions, type Scope } from './operation.js';

export interface BranchOptions extends OperationOptions {
  /** Called with the branch's directory as soon as that is known, and again if it changes. */
  readonly onDirectory?: (root: string) => Promise<void>;
}

export interface NewBranchOptions extends BranchOptions {
  /** BRANCH, BRANCH@TIME or BRANCH@LSN. Default: main. */
  readonly parent?: string;
  /** Default: it does not expire. */
  readonly expiresAt?: Date | null;
  /** Default: any free port. */
  readonly port?: number;
  /** The idle time after which its compute sleeps. Default: never. */
  readonly suspendAfterMs?: number;
  /** Whether to start its server. Default: true. */
  readonly start?: boolean;
}

export interface NewBranch extends CreatedBranch {
  /** Lines about the subscriptions and jobs that are disabled in the branch. */
  readonly notice: readonly string[];
}

export interface ResetOptions extends BranchOptions {
  /** Keep the previous state as a branch with this name. */
  readonly preserveAs?: string;
}

export class Branches {
  constructor(private readonly scope: Scope) {}

  /**
   * Creates a branch and starts its server. If that fails or is cancelled, the branch is deleted, so that the
   * call can be repeated; after CLUSTER_TIMEOUT it stays, and its server continues to start. Throws
   * BRANCH_EXISTS, USAGE_BRANCH_NAME, MOMENT_TOO_OLD, MOMENT_AHEAD.
   */
  async create(name: string, options: NewBranchOptions = {}): Promise<NewBranch> {
    const operation = begin(this.scope, options);
    const { parseLsn } = await import('../../engine/lsn.js');
    const { parseBranchAt } = await import('../branches/branch-directory.js');
    const { copyNotice } = await import('../branches/copy-notice.js');
    const { createBranch } = await import('../branches/create.js');
    const { MAIN } = await import('../branches/registry.js');
    const { parent = MAIN, expiresAt = null, port, suspendAfterMs, start = true } = options;
    const created = await createBranch({
      root: operation.root,
      name,
      from: parseBranchAt(parent),
      expiresAt,
      port,
      suspendAfterMs,
      isAwaited: start,
      progress: operation.warn,
    });
    // Read while the server starts.
    const notice = copyNotice(created.root, parseLsn(created.branch.lsn));
    await options.onDirectory?.(created.root);
    if (start) await startOrDelete(created, operation);
    return { ...created, notice: await notice };
  }

  /** Lists all branches except main, after deleting those that have expired. */
  async list(options: OperationOptions = {}): Promise<ListedBranch[]> {
    const { root, warn } = begin(this.scope, options);
    return (await import('../branches/list.js')).listBranches(root, warn);
  }

  async get(name: string, options: OperationOptions = {}): Promise<ListedBranch> {
    const { root, warn } = begin(this.scope, options);
    return (await import('../branches/list.js')).showBranch(root, name, warn);
  }

  /** As restore(), to the current state of the branch's parent. Throws BRANCH_NO_PARENT. */
  reset(name: string, options: ResetOptions = {}): Promise<RestoredBranch> {
    return this.restore(name, '^parent', options);
  }

  /**
   * Replaces a branch's data with that of `source`: BRANCH, ^self or ^parent, optionally followed by @TIME or
   * @LSN. Its server is restarted if it was running; cancelling undoes only that start. Throws
   * BRANCH_PROTECTED, BRANCH_HAS_CHILDREN.
   */
  async restore(name: string, source: string, options: ResetOptions = {}): Promise<RestoredBranch> {
    const { parseBranchAt } = await import('../branches/branch-directory.js');
    const preserveAs = options.preserveAs ?? null;
    return this.replaceData({ name, source: parseBranchAt(source), preserveAs }, options);
  }

  /**
   * ClusterManager.restore() for a branch: `to` has the same forms, and the previous state is always kept.
   */
  async restoreInPlace(name: string, to: string, options: BranchOptions = {}): Promise<RestoredInPlace> {
    const { parseMoment } = await import('../../engine/moment.js');
    const { homeOf } = await import('../branches/branch-directory.js');
    const { MAIN } = await import('../branches/registry.js');
    const { isName } = await import('../restore/in-place.js');
    const source =
      to === MAIN || isName(homeOf(this.scope.root), to)
        ? { name: to, moment: null }
        : { name, moment: parseMoment(to, new Date()) };
    const { branch, keptAs, ran } = await this.replaceData(
      { name, source, preserveAs: null, keeps: true },
      options,
    );
    return { lsn: source.moment && branch.lsn, keptAs: keptAs!, running: ran };
  }

  /** Throws BRANCH_EXISTS, USAGE_BRANCH_NAME. */
  async rename(name: string, newName: string): Promise<void> {
    await (await import('../branches/delete.js')).renameBranch(this.scope.root, name, newName);
  }

  /** A protected branch cannot be deleted, reset or restored. */
  async protect(name: string, isProtected = true): Promise<void> {
    await (await import('../branches/delete.js')).protectBranch(this.scope.root, name, isProtected);
  }

  /** Null: the branch does not expire. */
  async setExpiration(name: string, expiresAt: Date | null): Promise<void> {
    await (await import('../branches/delete.js')).setExpiration(this.scope.root, name, expiresAt);
  }

  /** Stops a branch's computes and deletes its data. Throws BRANCH_PROTECTED, BRANCH_HAS_CHILDREN. */
  async delete(name: string, options: OperationOptions = {}): Promise<Branch> {
    const { root, warn } = begin(this.scope, options);
    return (await import('../branches/delete.js')).deleteBranch({ root, name, progress: warn });
  }

  private async replaceData(
    wanted: Pick<RestoreBranchOptions, 'name' | 'source' | 'preserveAs' | 'keeps'>,
    options: BranchOptions,
  ): Promise<RestoredBranch> {
    const { root, timeoutMs, progress, cancellation } = begin(this.scope, options);
    const { onDirectory } = options;
    const { restoreBranch } = await import('../branches/restore.js');
    return restoreBranch({ ...wanted, root, timeoutMs, progress, cancellation, onDirectory });
  }
}

async function startOrDelete(
  { root, branch: { name } }: CreatedBranch,
  { timeoutMs, warn, cancellation }: Operation,
): Promise<void> {
  const { startOrUndo } = await import('../daemons/interrupt.js');
  const { deleteBranch } = await import('../branches/delete.js');
  try {
    await startOrUndo({ root, timeoutMs, wait: true, settings: {} }, cancellation);
  } catch (err) {
    // A session may have started it first.
    if (isDbError(err, 'CLUSTER_RUNNING')) return;
    if (!isDbError(err, 'CLUSTER_TIMEOUT'))
      await deleteBranch({ root, name, progress: warn }).catch((left: unknown) =>
        warn(`warning: "aurora branch delete ${name}" removes its remains: ${errorMessage(left)}`),
      );
    throw err;
  }
}
