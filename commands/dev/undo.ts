import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { undo, withStates } from '../../src/dev/undo.js';
import { printable } from '../../src/base/printable.js';
import { shortAge } from '../../src/terminal/units.js';

export default class DevUndo extends DevCommand {
  static override summary =
    "Return the current Git branch's data to the state before the last command that changed it.";
  static override description =
    'Repeat it to go further back. Sessions are ended, and the URL stays the same. The present state is kept for "aurora dev rollback".';
  static override examples = ['<%= config.bin %> dev undo'];

  async run(): Promise<void> {
    await this.parse(DevUndo);
    const { step, previous } = await withStates(findCheckout(), say, undo);
    this.log(
      `the data is as it was before "${printable(step.title)}", which began ${shortAge(Date.now() - step.beganMs)} ago`,
    );
    this.log(`To take this back, run: aurora dev rollback ${previous}`);
  }
}
