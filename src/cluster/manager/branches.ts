/** The operations of a ClusterManager on branches. Those that name a branch can throw BRANCH_UNKNOWN. */
import { isDbError } from '../../base/errors.js';
import type { Access, AccessOptions } from '../branches/access.js';
import type { BranchEntry, BranchServer } from '../branches/list/entries.js';
import type { BranchDetails, ListedBranch } from '../branches/list/list.js';
import type { NewBranch, NewBranchRequest } from '../branches/create/new-branch.js';
import type { RestoreBranchOptions, RestoredBranch } from '../restore/of-branch.js';
import type { VolumeUpgrade } from '../branches/create/set-up.js';
import type { RestoredInPlace } from '../restore/in-place.js';
import type { ShownBranch } from '../branches/registry/shown.js';
import { announceBranch, begin, type OperationOptions, type OptionsOf, type Scope } from './operation.js';

export type { BranchDetails, NewBranch };

export type BranchOptions = OperationOptions & Pick<RestoreBranchOptions, 'onDirectory' | 'initSqlSignal'>;

export interface NewBranchOptions extends OptionsOf<NewBranchRequest, 'name' | 'upgrade'> {
  /** A later major version of PostgreSQL, to which the branch is upgraded. Default: the parent's. */
  readonly postgresMajor?: number;
  /** The directory of that version's programs. Default: the first that is found. */
  readonly pgBindir?: string;
}

export type ResetOptions = BranchOptions & Pick<RestoreBranchOptions, 'preserveAs' | 'initSql'>;

export interface DeleteOptions extends OperationOptions {
  /** Return null if there is no such branch. */
  readonly ifExists?: boolean;
}

export class Branches {
  constructor(private readonly scope: Scope) {}

  /**
   * Creates a branch and starts its server. If that fails or is cancelled, the branch is deleted, so that the
   * call can be repeated; after CLUSTER_TIMEOUT it may stay, and its server then continues to start. Throws
   * BRANCH_EXISTS, BRANCH_DIFFERS, USAGE_BRANCH_NAME, USAGE_INIT_SQL, USAGE_PASSWORD, MOMENT_TOO_OLD,
   * MOMENT_AHEAD.
   */
  async create(name: string, options: NewBranchOptions = {}): Promise<NewBranch> {
    const request = { ...begin(this.scope, options), name };
    const { newBranch } = await import('../branches/create/new-branch.js');
    const { postgresMajor } = options;
    let upgrade: VolumeUpgrade | undefined;
    if (postgresMajor !== undefined) {
      const root = (await import('../branches/registry/branch-directory.js')).homeOf(request.root);
      const { volumeUpgrade } = await import('../upgrade/upgrade-volume.js');
      upgrade = await volumeUpgrade({ ...request, root, postgresMajor, purpose: 'branch' });
    }
    const created = await newBranch({ ...request, upgrade });
    await announceBranch({ ...request, root: created.root });
    return created;
  }

  /** Lists all branches except main, after deleting those that have expired. */
  async list(options: OperationOptions = {}): Promise<ListedBranch[]> {
    const { root, warn } = begin(this.scope, options);
    return (await import('../branches/list/list.js')).listBranches(root, warn);
  }

  /** Deletes the branches that have expired, and returns their names. Each failure is a warning. */
  async deleteExpired(options: OperationOptions = {}): Promise<string[]> {
    const { root, warn } = begin(this.scope, options);
    const home = (await import('../branches/registry/branch-directory.js')).homeOf(root);
    await (await import('../branches/registry/hosts.js')).syncBranches(home);
    return (await import('../branches/delete/delete.js')).deleteExpired(home, warn);
  }

  /** Returns a branch, or main, with its URL. */
  async get(name: string, options: OperationOptions & AccessOptions = {}): Promise<BranchDetails> {
    const { root, warn } = begin(this.scope, options);
    return (await import('../branches/list/list.js')).showBranch(root, name, warn, options);
  }

  /** Lists main and all branches as the registry has them, which is much quicker than list(). */
  async entries(): Promise<BranchEntry[]> {
    return (await import('../branches/list/entries.js')).branchEntries(this.scope.root);
  }

  /** Returns the present name of the branch with this label; null if it has been deleted. */
  async nameOf(label: string): Promise<string | null> {
    return (await this.entries()).find((one) => one.label === label)?.name ?? null;
  }

  /** The address and state of a branch's primary; null if it has none. */
  async server(name: string): Promise<BranchServer | null> {
    return (await import('../branches/list/entries.js')).branchServer(this.scope.root, name);
  }

  /** The URLs that get() has, without the rest. */
  async access(name: string, options: AccessOptions = {}): Promise<Access | null> {
    return (await import('../branches/list/entries.js')).branchAccess(this.scope.root, name, options);
  }

  /** Whether the superuser has no password, although TCP needs one. Null: the branch's server does not run here. */
  async lacksPassword(name: string): Promise<boolean | null> {
    return (await import('../branches/passwords/missing-password.js')).lacksPassword(this.scope.root, name);
  }

  /** As restore(), to the current state of the branch's parent. Throws BRANCH_NO_PARENT. */
  reset(name: string, options: ResetOptions = {}): Promise<RestoredBranch> {
    return this.restore(name, '^parent', options);
  }

  /**
   * Replaces a branch's data with that of `source`: BRANCH, ^self or ^parent, optionally followed by @TIME or
   * @LSN. Its server is restarted if it was running. Cancelling during its init SQL leaves it as it was,
   * and later undoes only that start. Throws BRANCH_PROTECTED, BRANCH_HAS_CHILDREN, BRANCH_NO_INIT_SQL.
   */
  async restore(name: string, source: string, options: ResetOptions = {}): Promise<RestoredBranch> {
    const { parseBranchAt } = await import('../branches/registry/branch-at.js');
    return this.replaceData({ ...options, name, source: await parseBranchAt(this.scope.root, source) });
  }

  /**
   * ClusterManager.restore() for a branch: `to` has the same forms, and the previous state is always kept.
   */
  async restoreInPlace(name: string, to: string, options: BranchOptions = {}): Promise<RestoredInPlace> {
    const source = (await import('../restore/of-branch.js')).sourceInPlace(this.scope.root, name, to);
    const { branch, keptAs, ran } = await this.replaceData({ ...options, name, source, keeps: true });
    return { lsn: source.moment && branch.lsn, keptAs: keptAs!, running: ran };
  }

  /** Throws BRANCH_EXISTS, USAGE_BRANCH_NAME. */
  async rename(name: string, newName: string): Promise<void> {
    await (await import('../branches/delete/delete.js')).renameBranch(this.scope.root, name, newName);
  }

  /** A protected branch cannot be deleted, reset or restored. */
  async protect(name: string, isProtected = true): Promise<void> {
    await (await import('../branches/delete/delete.js')).protectBranch(this.scope.root, name, isProtected);
  }

  /**
   * Replaces the list of servers outside a branch that its PostgreSQL may connect to. Each is HOST:PORT, HOST, the path
   * of a socket, or "all". Throws USAGE_DESTINATION, BRANCH_SUBSCRIBED.
   */
  async setDestinations(name: string, destinations: readonly string[]): Promise<void> {
    await (await import('../branches/destinations.js')).setDestinations(this.scope.root, name, destinations);
  }

  /** Null: the branch does not expire. */
  async setExpiration(name: string, expiresAt: Date | null): Promise<void> {
    await (await import('../branches/delete/delete.js')).setExpiration(this.scope.root, name, expiresAt);
  }

  /** Stops a branch's computes and deletes its data. Throws BRANCH_PROTECTED, BRANCH_HAS_CHILDREN. */
  async delete(name: string, options: DeleteOptions = {}): Promise<ShownBranch | null> {
    const { root, warn } = begin(this.scope, options);
    const { deleteBranch } = await import('../branches/delete/delete.js');
    try {
      return await deleteBranch({ root, name, progress: warn });
    } catch (err) {
      if (options.ifExists && isDbError(err, 'BRANCH_UNKNOWN')) return null;
      throw err;
    }
  }

  private async replaceData(options: OptionsOf<RestoreBranchOptions>): Promise<RestoredBranch> {
    const restored = await (
      await import('../restore/of-branch.js')
    ).restoreBranch(begin(this.scope, options));
    await announceBranch({ root: restored.root, warn: options.progress });
    return restored;
  }
}
