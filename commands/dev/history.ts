import { Flags } from '@oclif/core';
import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { changesText } from '../../src/dev/summary.js';
import { listStates, withStates, type DevState, type Work } from '../../src/dev/undo.js';
import { tableText, type Column } from '../../src/terminal/table.js';
import { shortAge } from '../../src/terminal/units.js';

const TABLES_MAX = 8;

const COLUMNS: readonly Column<DevState>[] = [
  { title: 'state', cell: ({ name }) => name },
  { title: 'when', cell: ({ time }) => `${shortAge(Date.now() - Date.parse(time))} ago` },
  { title: 'before', cell: ({ before }) => before ?? '(a checkpoint)' },
  { title: 'changed', cell: ({ changes }) => (changes ? changesText(changes, TABLES_MAX) : '') },
];

interface DevHistory {
  /** The oldest comes first. */
  readonly states: DevState[];
}

export default class DevHistoryCommand extends DevCommand {
  static override summary = "List the earlier states of the current Git branch's database.";
  static override description =
    'These are its checkpoints, and the state before each recent command, undo, rollback and reset, with what was committed while that ran, by any program. --json names all tables. "aurora dev rollback" returns to any of them.';
  static override examples = ['<%= config.bin %> dev history'];
  static override flags = {
    limit: Flags.integer({
      char: 'n',
      description: 'number of commands to list',
      default: 20,
      min: 1,
      helpValue: 'N',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<DevHistory> {
    const { flags } = await this.parse(DevHistoryCommand);
    const list = (work: Work): Promise<DevState[]> => {
      const { length } = work.states.steps;
      if (length > flags.limit)
        say(`note: these are the last ${flags.limit} of ${length} commands; -n lists more`);
      return listStates(work, flags.limit);
    };
    const states = await withStates(findCheckout(), say, list, { onlyReads: true });
    this.log(states.length === 0 ? 'This database has no earlier state yet.' : tableText(COLUMNS, states));
    return { states };
  }
}
