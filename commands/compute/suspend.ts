import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { computeNameArg, silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';

export default class ComputeSuspend extends ClusterCommand {
  static override summary = 'Put a primary and its replicas to sleep now; the next client wakes them.';
  static override description =
    'Idle sessions are closed. A compute with an open transaction, a subscription, a replication connection, or anything that a restart would destroy (an advisory lock, LISTEN, rows of a temporary table) stays awake, and the command fails.';
  static override examples = ['<%= config.bin %> compute suspend primary --branch dev'];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    ...timeoutFlag('seconds to wait for a moment when it is not in use', 10),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ComputeSuspend);
    const name = await this.cluster(flags.pgdata).computes.suspend(args.name, {
      timeoutMs: flags.timeout * 1000,
    });
    if (!flags.silent) this.log(`compute "${name}" is asleep`);
  }
}
