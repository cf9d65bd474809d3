import { Flags } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { branchArg } from '../../src/cli/flags/branch-flags.js';
import { silentFlag } from '../../src/cli/flags/flags.js';

export default class BranchDelete extends BranchCommand {
  static override summary = 'Delete a branch and everything that was written in it.';
  static override description =
    'Its sessions are terminated. If other branches were created from it, delete those first.';
  static override examples = ['<%= config.bin %> branch delete dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = {
    ...placeFlags,
    'if-exists': Flags.boolean({ description: 'do not fail if there is no such branch' }),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(BranchDelete);
    const service = await this.branches(flags);
    const { name } = args;
    const deleted = await service.delete(name, {
      ifExists: flags['if-exists'],
      warn: this.printNotice,
    });
    if (!flags.silent) this.log(`branch "${name}" ${deleted ? 'deleted' : 'does not exist, skipping'}`);
  }
}
