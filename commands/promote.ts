import { Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag } from '../src/cli/command.js';
import { computeNameArg, silentFlag, timeoutFlag } from '../src/cli/flags/flags.js';

export default class Promote extends ClusterCommand {
  static override summary = 'Make a read replica the primary.';
  static override description = `While the primary is running, this is a switchover: the primary shuts down cleanly, the replica takes over, and the former primary becomes its replica. No acknowledged commit is lost, and there is no wait for a checkpoint or a copy. Sessions on both are terminated; clients that list all endpoints (aurora status --dsn) find the new primary. If the replica dies before it has taken over, the former primary resumes its role.

If the primary is gone or does not respond, or with --force, the replica takes over at once. The new epoch fences the former primary, which can no longer write, wherever it runs.`;
  static override examples = [
    '<%= config.bin %> promote reader1 -D ./aurora-data',
    '<%= config.bin %> promote reader1 -D ./aurora-data --force',
  ];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    force: Flags.boolean({ description: 'take over without asking the present primary to stop' }),
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(Promote);
    const say = this.printer(flags);
    const { port, tookMs } = await this.cluster(flags.pgdata).computes.promote(args.name, {
      force: flags.force,
      ...this.reporting(flags),
    });
    say(`compute "${args.name}" is the primary on port ${port} (after ${(tookMs / 1000).toFixed(1)} s)`);
  }
}
