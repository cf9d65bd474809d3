import { AuroraCommand, directoryFlag } from '../../src/cli/command.js';
import { BRANCH_COLUMNS, branchArg } from '../../src/cli/branch-flags.js';
import { showBranch, type ListedBranch } from '../../src/cluster/branches/list.js';

export default class BranchGet extends AuroraCommand {
  static override summary = 'Show one branch.';
  static override examples = ['<%= config.bin %> branch get dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<ListedBranch> {
    const { args, flags } = await this.parse(BranchGet);
    const branch = await showBranch(this.requireCluster(flags.pgdata), args.name, (line) => this.note(line));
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
