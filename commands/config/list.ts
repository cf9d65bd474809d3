import { Args, Flags } from '@oclif/core';
import { ConfigCommand, configFlags } from '../../src/cli/config-command.js';
import type { Setting } from '../../src/cluster/computes/settings.js';
import { paintLines, piece, tableLines } from '../../src/terminal/table.js';

/** Width of the table when the output is not a terminal. */
const WIDTH = 120;

export default class ConfigList extends ConfigCommand {
  static override summary = "List PostgreSQL's settings and where they come from.";
  static override description =
    'Without --all only settings that differ from their default are listed. A mark after the value says that a change waits for a restart.';
  static override examples = [
    '<%= config.bin %> config list',
    '<%= config.bin %> config list --all autovacuum',
  ];
  static override args = {
    pattern: Args.string({ ignoreStdin: true, description: 'only names with this in them' }),
  };
  static override flags = {
    ...configFlags,
    all: Flags.boolean({ char: 'a', description: 'include settings that are at their default' }),
  };

  async run(): Promise<Setting[]> {
    const { args, flags } = await this.parse(ConfigList);
    const options = { ...this.settingsOptions(flags), pattern: args.pattern, all: flags.all };
    const { settings, restartAdvice } = await this.settings(flags).list(options);
    if (settings.length > 0)
      this.log(
        paintLines(
          tableLines<Setting>(
            [
              { title: 'name', cell: ({ name }) => name },
              {
                title: 'value',
                cell: ({ value, pendingRestart }) =>
                  piece(pendingRestart ? `${value} *` : value, pendingRestart ? 'doubtful' : 'plain'),
              },
              { title: 'source', rank: 2, cell: ({ source }) => source },
              { title: 'changed by', rank: 3, cell: ({ context }) => changedBy(context) },
            ],
            settings,
            process.stdout.columns || WIDTH,
          ),
        ),
      );
    if (restartAdvice !== null) this.log(`\n* waits for a restart: ${restartAdvice}`);
    return settings;
  }
}

function changedBy(context: string): string {
  if (context === 'postmaster') return 'restart';
  return context === 'internal' ? 'nothing' : 'reload';
}
