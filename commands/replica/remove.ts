import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { computeNameArg, silentFlag, timeoutFlag, stopModeFlag } from '../../src/cli/flags/flags.js';

export default class ReplicaRemove extends ClusterCommand {
  static override summary = 'Stop a read replica and remove it from the cluster.';
  static override description =
    'A replica whose host is lost can be removed on any other host: aurora status then no longer lists it.';
  static override examples = ['<%= config.bin %> replica remove reader1 -D ./aurora-data'];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    mode: stopModeFlag({ default: 'fast' }),
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ReplicaRemove);
    await this.cluster(flags.pgdata).computes.removeReplica(args.name, {
      mode: flags.mode,
      timeoutMs: flags.timeout * 1000,
    });
    if (!flags.silent) this.log(`replica "${args.name}" removed`);
  }
}
