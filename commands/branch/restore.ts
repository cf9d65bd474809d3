import { Args } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg, setBackFlags } from '../../src/cli/flags/branch-flags.js';
import { initSqlIn } from '../../src/cli/flags/input-files.js';

export default class BranchRestore extends BranchCommand {
  static override summary = 'Restore a branch to a point in time of itself, its parent or another branch.';
  static override description =
    'The branch keeps everything that "aurora branch reset" keeps, and its sessions are terminated. Its previous state is kept as another branch if it is restored from its own history, or with --preserve-under-name. To restore the main branch, use "aurora restore --to".';
  static override examples = [
    '<%= config.bin %> branch restore dev "^self@10 minutes ago" -D ./aurora-data',
    '<%= config.bin %> branch restore staging main --preserve-under-name staging-before -D ./aurora-data',
  ];
  static override args = {
    ...branchArg,
    source: Args.string({
      description: 'BRANCH[@TIME|@LSN], ^self for the branch itself, or ^parent',
      required: true,
    }),
  };
  static override flags = {
    ...placeFlags,
    ...setBackFlags,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchRestore);
    const service = await this.branches(flags);
    const say = this.printer(flags);
    const { branch } = await service.restore(args.name, args.source, {
      preserveAs: flags['preserve-under-name'],
      initSql: await initSqlIn(flags['init-sql']),
      timeoutMs: flags.timeout * 1000,
      progress: say,
      onDirectory: (root) => this.hintAt(root),
    });
    say(`branch "${branch.name}" is as of ${branch.lsn}`);
  }
}
