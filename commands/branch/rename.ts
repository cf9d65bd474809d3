import { Args } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg } from '../../src/cli/flags/branch-flags.js';

export default class BranchRename extends BranchCommand {
  static override summary = 'Give a branch another name.';
  static override description = 'It keeps its port and its sessions.';
  static override examples = ['<%= config.bin %> branch rename dev staging -D ./aurora-data'];
  static override args = {
    ...branchArg,
    newname: Args.string({ description: 'new name', required: true }),
  };
  static override flags = { ...placeFlags };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchRename);
    const service = await this.branches(flags);
    await service.rename(args.name, args.newname);
  }
}
