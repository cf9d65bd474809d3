import { Flags } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg } from '../../src/cli/flags/branch-flags.js';

export default class BranchProtect extends BranchCommand {
  static override summary = 'Keep a branch from being deleted, reset or restored.';
  static override examples = [
    '<%= config.bin %> branch protect staging -D ./aurora-data',
    '<%= config.bin %> branch protect staging --off -D ./aurora-data',
  ];
  static override args = branchArg;
  static override flags = { ...placeFlags, off: Flags.boolean({ description: 'remove the protection' }) };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchProtect);
    const service = await this.branches(flags);
    await service.protect(args.name, !flags.off);
  }
}
