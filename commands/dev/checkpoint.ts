import { Args, Flags } from '@oclif/core';
import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { createCheckpoint, deleteCheckpoint, withStates } from '../../src/dev/undo.js';

export default class DevCheckpoint extends DevCommand {
  static override summary = "Give a name to the present state of the current Git branch's database.";
  static override description =
    'It stays until it is deleted, or until its database is pruned. "aurora dev rollback NAME" returns to it.';
  static override examples = [
    '<%= config.bin %> dev checkpoint seeded',
    '<%= config.bin %> dev checkpoint --delete seeded',
  ];
  static override args = {
    name: Args.string({ description: 'name of the checkpoint', required: true, ignoreStdin: true }),
  };
  static override flags = { delete: Flags.boolean({ description: 'delete the checkpoint instead' }) };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(DevCheckpoint);
    const change = flags.delete ? deleteCheckpoint : createCheckpoint;
    await withStates(findCheckout(), say, (work) => change(work, args.name));
    this.log(`checkpoint "${args.name}" ${flags.delete ? 'deleted' : 'created'}`);
  }
}
