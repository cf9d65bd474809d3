import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';

export default class FollowStop extends ClusterCommand {
  static override summary = 'Stop following, and drop the replication slot on the source.';
  static override description = `Main keeps what it has received, and stays read-only. "aurora follow start URL" continues for as long as the source still has the WAL. The command also works while the cluster is stopped; run it before you remove the cluster's directory.

With logical replication, it also drops the publications and the event triggers. A later start then copies all tables again.`;
  static override examples = ['<%= config.bin %> follow stop -D ./copy'];
  static override flags = { ...directoryFlag, ...timeoutFlag(), ...silentFlag };

  async run(): Promise<void> {
    const { flags } = await this.parse(FollowStop);
    const { source, slot } = await this.cluster(flags.pgdata).follow.stop({
      timeoutMs: flags.timeout * 1000,
    });
    this.printer(flags)(`stopped following ${source}, and dropped slot "${slot}"; main stays read-only`);
  }
}
