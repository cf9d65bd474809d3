import { AuroraCommand } from '../../src/cli/command.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import { resetBranch } from '../../src/dev/upkeep.js';

export default class DevReset extends AuroraCommand {
  static override summary = "Replace the current Git branch's database with a new copy of its parent.";
  static override description = 'Its changes are lost and its sessions are ended. Its URL stays the same.';
  static override examples = ['<%= config.bin %> dev reset'];
  protected override syncsMain = false;

  async run(): Promise<void> {
    await this.parse(DevReset);
    const { name, from } = await resetBranch(findCheckout(), say);
    this.log(`branch "${name}" is a new copy of "${from}"`);
  }
}
