import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { branchArg } from '../../src/cli/branch-flags.js';

export default class BranchRename extends ClusterCommand {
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
    await this.cluster(flags.pgdata).branches.rename(args.name, args.newname);
  }
}
