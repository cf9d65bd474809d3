import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { computeNameArg, silentFlag, suspendAfterFlag } from '../../src/cli/flags/flags.js';

export default class ComputeSet extends ClusterCommand {
  static override summary = 'Set the idle time after which a compute sleeps.';
  static override description = `While a compute sleeps, PostgreSQL and its daemon are stopped but its port stays open, and the next client wakes it. The new time applies at once, and to later starts.

Replicas sleep with their primary; a replica's own time applies only once it is the primary. Until you set one, it has the time of the primary on its host.`;
  static override examples = [
    '<%= config.bin %> compute set primary --suspend-after 5m --branch dev',
    '<%= config.bin %> compute set primary --suspend-after never',
  ];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    'suspend-after': suspendAfterFlag({ required: true }),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ComputeSet);
    const { ms, text } = flags['suspend-after'];
    const { name, role } = await this.cluster(flags.pgdata).computes.setSuspendAfter(args.name, ms);
    const when = ms === null ? 'never sleeps by itself' : `sleeps after ${text} without use`;
    if (!flags.silent)
      this.log(`compute "${name}" ${when}${role === 'replica' ? ', once it is the primary' : ''}`);
  }
}
