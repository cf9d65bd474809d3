import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { BRANCH_COLUMNS } from '../../src/cli/flags/branch-flags.js';
import type { ListedBranch } from '../../src/cluster/branches/list/list.js';
import { tableText } from '../../src/terminal/table.js';

export default class BranchList extends BranchCommand {
  static override summary = 'List the branches of a cluster, other than main.';
  static override description =
    '"Own data" is the disk space on a storage node that a branch does not share. Expired branches are deleted before the list is made.';
  static override examples = ['<%= config.bin %> branch list -D ./aurora-data'];
  static override flags = { ...placeFlags };
  static override enableJsonFlag = true;

  async run(): Promise<{ branches: ListedBranch[] }> {
    const { flags } = await this.parse(BranchList);
    const service = await this.branches(flags);
    const branches = await service.list({ warn: this.printNotice });
    this.log(branches.length === 0 ? 'There is no branch but main.' : tableText(BRANCH_COLUMNS, branches));
    return { branches };
  }
}
