/** Finds a branch again after renames, resets and restores, for a process that outlives them. */
import { Cluster } from '../../records/cluster.js';
import { homeOf } from './branch-directory.js';
import { syncBranches } from './hosts.js';
import { directoryOf, MAIN, readRegistry, type Branch } from './registry.js';

export class TrackedBranch {
  private constructor(
    readonly home: string,
    private readonly id: string,
  ) {}

  /** Null unless `root` is the directory of a branch. Throws CLUSTER_MISSING. */
  static at(root: string): TrackedBranch | null {
    const { isBranch, volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
    if (!isBranch) return null;
    const home = homeOf(root);
    const branch = readRegistry(home).holderOf(volumeId);
    return branch && branch.id !== MAIN ? new TrackedBranch(home, branch.id) : null;
  }

  /** The branch as this host knows it, with its directory; null once it is deleted. */
  get current(): (Branch & { readonly root: string }) | null {
    const branch = readRegistry(this.home).withId(this.id);
    return branch ? { ...branch, root: directoryOf(this.home, branch) } : null;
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
