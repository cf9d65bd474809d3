import { Args } from '@oclif/core';
import { AuroraCommand } from '../../src/cli/command.js';
import { builtInExperiment } from '../../lab/experiments/all.js';
import { copyExperiment } from '../../lab/experiments/copy.js';
import { makeEmpty } from '../../lab/run/lab.js';

export default class LabCopy extends AuroraCommand {
  static override summary = 'Copy the source of a built-in experiment, to change it and run it as your own.';
  static override description =
    'Prints the path of the copy, which "aurora lab run" takes. It imports "openaurora/lab", so put it into a project that has the package.';
  static override examples = ['<%= config.bin %> lab copy buffer-size ./mine'];
  static override args = {
    name: Args.string({ required: true, ignoreStdin: true, description: 'name of an experiment' }),
    directory: Args.string({ ignoreStdin: true, description: 'empty or new directory (default: NAME)' }),
  };

  async run(): Promise<void> {
    const { args } = await this.parse(LabCopy);
    const { name } = builtInExperiment(args.name);
    const { directory = name } = args;
    await makeEmpty(directory, 'the copy');
    this.log(copyExperiment(name, directory));
  }
}
