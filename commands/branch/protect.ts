import { Flags } from '@oclif/core';
import { AuroraCommand, directoryFlag } from '../../src/cli/command.js';
import { branchArg } from '../../src/cli/branch-flags.js';
import { protectBranch } from '../../src/cluster/branches/delete.js';

export default class BranchProtect extends AuroraCommand {
  static override summary = 'Keep a branch from being deleted, reset or restored.';
  static override examples = [
    '<%= config.bin %> branch protect staging -D ./aurora-data',
    '<%= config.bin %> branch protect staging --off -D ./aurora-data',
  ];
  static override args = branchArg;
  static override flags = { ...directoryFlag, off: Flags.boolean({ description: 'remove the protection' }) };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchProtect);
    await protectBranch(this.requireCluster(flags.pgdata), args.name, !flags.off);
  }
}
