/** Finds a branch again after renames, resets and restores, for a process that outlives them. */
import { Cluster } from '../../records/cluster.js';
import { homeOf } from './branch-directory.js';
import { syncBranches } from './hosts.js';
import { BranchRegistry, identityOf, type Branch } from './registry.js';

export class TrackedBranch {
  private constructor(
    readonly home: string,
    private readonly identity: string,
  ) {}

  /** Null unless `root` is the directory of a branch. Throws CLUSTER_MISSING. */
  static at(root: string): TrackedBranch | null {
    const { isBranch, volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
    if (!isBranch) return null;
    const home = homeOf(root);
    const branch = BranchRegistry.use(home, ({ all }) => all.find((one) => one.volumeId === volumeId));
    return branch ? new TrackedBranch(home, identityOf(branch)) : null;
  }

  /** The branch as this host knows it, with its directory; null once it is deleted. */
  get current(): (Branch & { readonly root: string }) | null {
    return BranchRegistry.use(this.home, (registry) => {
      const branch = registry.volumes.find((one) => identityOf(one) === this.identity && !one.isGivenUp);
      return branch ? { ...branch, root: registry.directory(branch) } : null;
    });
  }

  /**
   * Returns its volume. `askHosts`: take over the changes of other hosts first, which costs a connection to
   * each node.
   */
  async volumeId(askHosts: boolean): Promise<string | null> {
    if (askHosts) await syncBranches(this.home);
    return this.current?.volumeId ?? null;
  }
}
