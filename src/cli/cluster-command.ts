/** The base class of commands that manage a cluster: they parse, call a ClusterManager, and print. */
import { ClusterManager } from '../cluster/manager/manager.js';
import { AuroraCommand } from './command.js';

export abstract class ClusterCommand extends AuroraCommand {
  /** Prints warnings and notices to standard error, even with --silent. */
  protected readonly printWarning = (line: string): void => this.printNotice(line);

  /**
   * Returns the manager for the value of -D. ^C cancels its operations. Throws USAGE_NO_CLUSTER,
   * CLUSTER_DENIED.
   */
  protected cluster(dir: string | undefined): ClusterManager {
    return new ClusterManager(this.requireCluster(dir), { handleSignals: true });
  }

  /** Returns a function that prints a line to standard output, unless --silent was given. */
  protected printer({ silent }: { silent: boolean }): (line: string) => void {
    return (line) => {
      if (!silent) this.log(line);
    };
  }
}
