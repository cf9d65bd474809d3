import { DevCommand } from '../../src/cli/dev-command.js';
import { findCheckout } from '../../src/dev/git.js';
import { statusOf, type DevStatus } from '../../src/dev/upkeep.js';
import { tableText, type Column } from '../../src/terminal/table.js';
import { shortBytes } from '../../src/terminal/units.js';

const COLUMNS: readonly Column<DevStatus['databases'][number]>[] = [
  { title: 'Git branch', cell: ({ gitBranch }) => gitBranch ?? '-' },
  { title: 'branch', cell: ({ branch }) => branch },
  { title: 'state', cell: ({ state }) => state },
  { title: 'port', align: 'right', cell: ({ port }) => String(port ?? '-') },
];

export default class DevStatusCommand extends DevCommand {
  static override summary = "Show which of this repository's databases run, without starting anything.";
  static override description = 'The exit status is 3 if their cluster is stopped, as with "aurora status".';
  static override examples = ['<%= config.bin %> dev status'];
  static override enableJsonFlag = true;

  async run(): Promise<DevStatus> {
    await this.parse(DevStatusCommand);
    const status = await statusOf(findCheckout());
    this.log(
      `project ${status.id}: cluster "${status.cluster}" is ${status.isRunning ? 'running' : 'stopped'}\n`,
    );
    this.log(tableText(COLUMNS, status.databases));
    if (status.bytes !== null) this.log(`\nThe project takes ${shortBytes(status.bytes)} of disk.`);
    if (!status.isRunning) process.exitCode = 3;
    return status;
  }
}
