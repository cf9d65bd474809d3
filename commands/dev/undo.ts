import { Flags } from '@oclif/core';
import { DevCommand, EMPTY_UNLOGGED } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { changesText, isAny, UNLOGGED, withoutUnlogged } from '../../src/dev/summary.js';
import { undo, withStates } from '../../src/dev/undo.js';
import { printable } from '../../src/base/printable.js';
import { shortAge } from '../../src/terminal/units.js';

export default class DevUndo extends DevCommand {
  static override summary =
    "Return the current Git branch's data to the state before the last command during which it changed.";
  static override description =
    'It lists what it takes back, which includes what other programs have written since that command began. Repeat it to go further back. Sessions are ended, and the URL stays the same. The present state is kept for "aurora dev rollback".';
  static override examples = ['<%= config.bin %> dev undo --dry-run', '<%= config.bin %> dev undo'];
  static override flags = {
    'dry-run': Flags.boolean({ description: 'only say what it would take back' }),
    'empty-unlogged': EMPTY_UNLOGGED,
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(DevUndo);
    const options = { isDryRun: flags['dry-run'], dropsUnlogged: flags['empty-unlogged'] };
    const { step, changes, laterChanges, previous } = await withStates(findCheckout(), say, (work) =>
      undo(work, options),
    );
    const [is, taken] = previous === null ? ['would be', 'to take back'] : ['is', 'taken back'];
    const lines = [
      `the data ${is} as it was before "${step.title}", which began ${shortAge(Date.now() - step.beganMs)} ago`,
      `${taken}, from while it ran: ${changesText(withoutUnlogged(changes))}`,
      changes.others.includes(UNLOGGED) && 'It may have changed unlogged tables, which cannot be taken back.',
      isAny(laterChanges) && `${taken}, from other programs since: ${changesText(laterChanges)}`,
      previous !== null && `To take this back, run: aurora dev rollback ${previous}`,
    ];
    for (const line of lines) if (line) this.log(printable(line));
  }
}
