import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { computeNameArg, silentFlag, timeoutFlag, stopModeFlag } from '../../src/cli/flags/flags.js';

export default class ComputeStop extends ClusterCommand {
  static override summary = 'Stop one compute; the rest of the cluster keeps running.';
  static override description =
    'Stopping the primary causes no failover: start it again, or promote a replica.';
  static override examples = ['<%= config.bin %> compute stop reader1 -D ./aurora-data'];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    mode: stopModeFlag({ default: 'fast' }),
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ComputeStop);
    await this.cluster(flags.pgdata).computes.stop(args.name, {
      mode: flags.mode,
      timeoutMs: flags.timeout * 1000,
      progress: (line) => this.log(line),
      warn: this.printNotice,
    });
    if (!flags.silent) this.log(`compute "${args.name}" stopped`);
  }
}
