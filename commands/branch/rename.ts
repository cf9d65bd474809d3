import { Args } from '@oclif/core';
import { AuroraCommand, directoryFlag } from '../../src/cli/command.js';
import { branchArg } from '../../src/cli/branch-flags.js';
import { renameBranch } from '../../src/cluster/branches/delete.js';

export default class BranchRename extends AuroraCommand {
  static override summary = 'Give a branch another name.';
  static override description = 'It keeps its port and its sessions.';
  static override examples = ['<%= config.bin %> branch rename dev staging -D ./aurora-data'];
  static override args = {
    ...branchArg,
    newname: Args.string({ description: 'new name', required: true }),
  };
  static override flags = { ...directoryFlag };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchRename);
    await renameBranch(this.requireCluster(flags.pgdata), args.name, args.newname);
  }
}
