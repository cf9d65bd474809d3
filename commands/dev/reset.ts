import { Flags } from '@oclif/core';
import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { reset, resetSource, resetToEmpty, withStates, type Work } from '../../src/dev/undo.js';

export default class DevReset extends DevCommand {
  static override summary =
    "Replace the current Git branch's data with a new copy of its parent, or with none.";
  static override description =
    'Its sessions are ended, and its URL stays the same. "aurora dev undo" brings its data back.';
  static override examples = [
    '<%= config.bin %> dev reset',
    '<%= config.bin %> dev reset --from feature/prices',
    '<%= config.bin %> dev reset --empty',
  ];
  static override flags = {
    from: Flags.string({ description: 'copy the database of this Git branch instead', helpValue: 'BRANCH' }),
    empty: Flags.boolean({
      description: 'drop all databases and roles, so that it is as in a new project',
      exclusive: ['from'],
    }),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(DevReset);
    const change = async (work: Work): Promise<void> => {
      const { name } = work.ready.entry;
      if (flags.empty) this.log(`database "${await resetToEmpty(work)}" of branch "${name}" is empty`);
      else this.log(`branch "${name}" is a new copy of "${await reset(work, flags.from)}"`);
    };
    await withStates(findCheckout(), say, change, {
      allowsTemporary: flags.empty,
      sourceOf: flags.empty ? undefined : (ownership, key) => resetSource(ownership, key, flags.from),
    });
  }
}
