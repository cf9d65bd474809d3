import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { BRANCH_COLUMNS, branchArg } from '../../src/cli/branch-flags.js';
import type { ListedBranch } from '../../src/cluster/branches/list.js';

export default class BranchGet extends ClusterCommand {
  static override summary = 'Show one branch.';
  static override examples = ['<%= config.bin %> branch get dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<ListedBranch> {
    const { args, flags } = await this.parse(BranchGet);
    const branch = await this.cluster(flags.pgdata).branches.get(args.name, { warn: this.printWarning });
    const lines = BRANCH_COLUMNS.map(({ title, cell }) => [title, cell(branch)] as const);
    lines.push(['directory', branch.directory]);
    this.log(
      lines
        .map(([title, text]) => `${title.padEnd(10)}${typeof text === 'string' ? text : text.text}`)
        .join('\n'),
    );
    return branch;
  }
}
