import { AuroraCommand, directoryFlag } from '../../src/cli/command.js';
import { branchArg, setBack, setBackFlags } from '../../src/cli/branch-flags.js';

export default class BranchReset extends AuroraCommand {
  static override summary = 'Reset a branch to the present state of its parent.';
  static override description =
    'Its changes are lost, unless --preserve-under-name keeps them. The branch keeps its name, ports, replicas, idle time, history window, backups, and the settings of "aurora config set"; its sessions are ended.';
  static override examples = ['<%= config.bin %> branch reset dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = {
    ...directoryFlag,
    ...setBackFlags,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchReset);
    const say = (line: string): void => {
      if (!flags.silent) this.log(line);
    };
    const { branch, from } = await setBack(
      this.requireCluster(flags.pgdata),
      args.name,
      { name: '^parent', moment: null },
      flags,
      { progress: say, onDirectory: (root) => this.hintAt(root) },
    );
    say(`branch "${branch.name}" is as of ${branch.lsn} of its parent, "${from}"`);
  }
}
