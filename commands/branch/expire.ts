import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';

export default class BranchExpire extends ClusterCommand {
  static override summary = 'Delete the branches that have expired.';
  static override description =
    'A running storage node does this by itself when a branch is due. It also removes what an interrupted "branch create" has left. The exit status is 1 if a branch could not be deleted.';
  static override examples = ['<%= config.bin %> branch expire -D ./aurora-data'];
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<{ deleted: string[] }> {
    const { flags } = await this.parse(BranchExpire);
    const deleted = await this.cluster(flags.pgdata).branches.deleteExpired({
      warn: (line) => {
        process.exitCode = 1;
        this.printNotice(line);
      },
    });
    for (const name of deleted) this.log(`branch "${name}" deleted`);
    return { deleted };
  }
}
