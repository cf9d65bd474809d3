import { DevCommand } from '../../src/cli/dev-command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { pruneBranches } from '../../src/dev/upkeep.js';

export default class DevPrune extends DevCommand {
  static override summary = 'Delete the databases whose Git branches are gone.';
  static override description =
    '"aurora dev list" shows them as "(gone)". Their checkpoints and earlier states go with them, and so do the copies that --keep-failed has kept. A protected one stays.';
  static override examples = ['<%= config.bin %> dev prune'];

  async run(): Promise<void> {
    await this.parse(DevPrune);
    let count = 0;
    await pruneBranches(findCheckout(), say, (name) => {
      count++;
      this.log(`branch "${name}" deleted`);
    });
    if (count === 0) this.log('No branch was deleted.');
  }
}
