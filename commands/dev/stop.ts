import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { stopProject } from '../../src/dev/upkeep.js';

export default class DevStop extends DevCommand {
  static override summary = "Stop all of this repository's databases, until their next use.";
  static override examples = ['<%= config.bin %> dev stop'];

  async run(): Promise<void> {
    await this.parse(DevStop);
    this.log((await stopProject(findCheckout(), say)) ? 'all databases stopped' : 'No database was running.');
  }
}
