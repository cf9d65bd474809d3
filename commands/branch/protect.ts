import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { branchArg } from '../../src/cli/branch-flags.js';

export default class BranchProtect extends ClusterCommand {
  static override summary = 'Keep a branch from being deleted, reset or restored.';
  static override examples = [
    '<%= config.bin %> branch protect staging -D ./aurora-data',
    '<%= config.bin %> branch protect staging --off -D ./aurora-data',
  ];
  static override args = branchArg;
  static override flags = { ...directoryFlag, off: Flags.boolean({ description: 'remove the protection' }) };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchProtect);
    await this.cluster(flags.pgdata).branches.protect(args.name, !flags.off);
  }
}
