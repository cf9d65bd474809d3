import { Args } from '@oclif/core';
import { DevCommand, EMPTY_UNLOGGED } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { rollBack, withStates } from '../../src/dev/undo.js';

export default class DevRollback extends DevCommand {
  static override summary =
    "Return the current Git branch's data to a checkpoint, or to another earlier state.";
  static override description =
    'Sessions are ended, and the URL stays the same. "aurora dev undo" takes a rollback back.';
  static override examples = [
    '<%= config.bin %> dev rollback seeded',
    '<%= config.bin %> dev rollback 3fa85f',
  ];
  static override args = {
    state: Args.string({
      description: 'a name from "aurora dev history"',
      required: true,
      ignoreStdin: true,
    }),
  };
  static override flags = { 'empty-unlogged': EMPTY_UNLOGGED };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(DevRollback);
    await withStates(findCheckout(), say, (work) => rollBack(work, args.state, flags['empty-unlogged']));
    this.log(`the data is as it was at "${args.state}"`);
  }
}
