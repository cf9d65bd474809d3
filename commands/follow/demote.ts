import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';
import { sourceArg, sourceOptions } from '../../src/cli/flags/follow-flags.js';

export default class FollowDemote extends ClusterCommand {
  static override summary = 'Stop writing, and follow the cluster that follows this one.';
  static override description = `This is the first half of a switchover between two clusters. It checks that the other one has nearly caught up, shuts the primary down, and prints the position of the shutdown checkpoint. Give that to "aurora follow promote --after" in the other cluster, or in this one to go back. Neither accepts writes in between. Both commands can be repeated.`;
  static override examples = [
    '<%= config.bin %> follow demote postgresql://replicator@west.example -D ./east',
  ];
  static override args = sourceArg('URL or connection string of the other cluster');
  static override flags = { ...directoryFlag, ...timeoutFlag(), ...silentFlag };
  static override enableJsonFlag = true;

  async run(): Promise<{ lsn: string }> {
    const { args, flags } = await this.parse(FollowDemote);
    const demoted = await this.cluster(flags.pgdata).follow.demote(args.url, {
      ...sourceOptions(args.url),
      timeoutMs: flags.timeout * 1000,
      warn: this.printNotice,
    });
    const say = this.printer(flags);
    say(`main is read-only; its shutdown checkpoint is at ${demoted.lsn}`);
    say(`now run in the other cluster: aurora follow promote --after ${demoted.lsn}`);
    return demoted;
  }
}
