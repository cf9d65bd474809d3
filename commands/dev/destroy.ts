import { Args, Flags } from '@oclif/core';
import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { repositoryOf } from '../../src/dev/project.js';
import { destroyProject, projectToDestroy } from '../../src/dev/upkeep.js';
import { DbError } from '../../src/base/errors.js';

export default class DevDestroy extends DevCommand {
  static override summary = "Delete a project's cluster, with the databases of all its Git branches.";
  static override description =
    'After "aurora dev attach", it deletes only the branches of the project, and undoes that command.';
  static override examples = [
    '<%= config.bin %> dev destroy --force',
    '<%= config.bin %> dev destroy 3fa85f64 --force',
  ];
  static override args = {
    project: Args.string({
      description: 'ID from "aurora dev list --all" (default: this repository\'s)',
      ignoreStdin: true,
    }),
  };
  static override flags = { force: Flags.boolean({ description: 'confirm the deletion' }) };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(DevDestroy);
    const project = projectToDestroy(args.project ?? findCheckout());
    const what = `all databases of "${repositoryOf(project)}"`;
    if (!flags.force)
      throw new DbError('USAGE_OPTION', `this would delete ${what}`, {
        hint: `Confirm it with: aurora dev destroy ${project.id} --force`,
      });
    await destroyProject(project, say);
    this.log(`${what} deleted`);
  }
}
