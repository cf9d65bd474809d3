import { Args, Flags } from '@oclif/core';
import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { attachProject } from '../../src/dev/upkeep.js';

export default class DevAttach extends DevCommand {
  static override summary = "Make this repository's databases copies of a branch in an existing cluster.";
  static override description =
    'Each Git branch, including the default one, then gets a copy of that branch with a password of its own. Nothing is written to the parent.';
  static override examples = ['<%= config.bin %> dev attach ~/production-copy --parent masked'];
  static override args = {
    directory: Args.string({ description: 'directory of the cluster', required: true, ignoreStdin: true }),
  };
  static override flags = {
    parent: Flags.string({ description: 'branch to copy', helpValue: 'BRANCH', required: true }),
    database: Flags.string({
      char: 'd',
      description: "database of the URLs (default: that of the parent's URL, or its only one)",
      helpValue: 'DBNAME',
    }),
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(DevAttach);
    const { parent, database } = flags;
    await attachProject(
      findCheckout(),
      { cluster: this.requireCluster(args.directory), parent, database },
      say,
    );
    this.log(`new databases of this repository are copies of "${parent}" in "${args.directory}"`);
  }
}
