/** The base class of commands that manage a cluster: they parse, call a ClusterManager, and print. */
import { ClusterManager } from '../cluster/manager/manager.js';
import type { MemberOptions } from '../cluster/manager/storage.js';
import type { Operation } from '../cluster/operation/operation.js';
import { AuroraCommand } from './command.js';

export abstract class ClusterCommand extends AuroraCommand {
  /**
   * Returns the manager for the value of -D. ^C cancels its operations. Throws USAGE_NO_CLUSTER,
   * CLUSTER_DENIED.
   */
  protected cluster(dir: string | undefined): ClusterManager {
    return new ClusterManager(this.requireCluster(dir), { handleSignals: true });
  }

  /** The options of an operation that reports its steps and its warnings. */
  protected reporting(flags: {
    timeout: number;
    silent: boolean;
  }): Pick<Operation, 'timeoutMs' | 'progress' | 'warn'> {
    return { timeoutMs: flags.timeout * 1000, progress: this.printer(flags), warn: this.printNotice };
  }

  /** The options of a change of the members, from `changeFlags`. */
  protected changing(flags: { timeout: number; silent: boolean; force: boolean }): MemberOptions {
    return { timeoutMs: flags.timeout * 1000, force: flags.force, progress: this.printer(flags) };
  }
}
