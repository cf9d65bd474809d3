import { AuroraCommand, directoryFlag } from '../../src/cli/command.js';
import { BRANCH_COLUMNS } from '../../src/cli/branch-flags.js';
import { listBranches, type ListedBranch } from '../../src/cluster/branches/list.js';
import { tableText } from '../../src/terminal/table.js';

export default class BranchList extends AuroraCommand {
  static override summary = 'List the branches of a cluster, other than main.';
  static override description =
    'Own data is the disk space on a storage node that a branch does not share. Expired branches are deleted first.';
  static override examples = ['<%= config.bin %> branch list -D ./aurora-data'];
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<{ branches: ListedBranch[] }> {
    const { flags } = await this.parse(BranchList);
    const branches = await listBranches(this.requireCluster(flags.pgdata), (line) => this.note(line));
    this.log(branches.length === 0 ? 'There is no branch but main.' : tableText(BRANCH_COLUMNS, branches));
    return { branches };
  }
}
