import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg, setBackFlags } from '../../src/cli/flags/branch-flags.js';
import { initSqlIn } from '../../src/cli/flags/input-files.js';

export default class BranchReset extends BranchCommand {
  static override summary = 'Reset a branch to the current state of its parent.';
  static override description =
    'Its changes are lost, unless --preserve-under-name keeps them. The branch keeps its name, ports, replicas, idle time, history window, backups, its own password, its allowed destinations, and the settings of "aurora config set"; its sessions are ended. Its init SQL runs again first, and if that fails the branch stays as it was.';
  static override examples = ['<%= config.bin %> branch reset dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = {
    ...placeFlags,
    ...setBackFlags,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchReset);
    const service = await this.branches(flags);
    const say = this.printer(flags);
    const { branch, from } = await service.reset(args.name, {
      preserveAs: flags['preserve-under-name'],
      initSql: await initSqlIn(flags['init-sql']),
      timeoutMs: flags.timeout * 1000,
      progress: say,
      onDirectory: (root) => this.hintAt(root),
    });
    say(`branch "${branch.name}" is as of ${branch.lsn} of its parent, "${from}"`);
  }
}
