import { Args } from '@oclif/core';
import { ConfigCommand, configFlags } from '../../src/cli/config-command.js';
import { recordSettings } from '../../src/cluster/branches/settings.js';
import { resetAtNextStart } from '../../src/cluster/computes/settings.js';

export default class ConfigReset extends ConfigCommand {
  static override summary = 'Undo changes of "aurora config set" or ALTER SYSTEM.';
  static override description =
    'The setting returns to its value in postgresql.conf, or else to its default. If the cluster is stopped, this takes effect at the next start.';
  static override examples = ['<%= config.bin %> config reset work_mem'];
  static override strict = false;
  static override args = {
    name: Args.string({
      ignoreStdin: true,
      description: 'name of a setting; more may follow',
      required: true,
    }),
  };
  static override flags = configFlags;

  async run(): Promise<{ changed: string[]; restart: string[] }> {
    const { argv, flags } = await this.parse(ConfigReset);
    const names = this.words(argv);
    const changes = names.map((name) => ({ name, value: null }));
    const stopped = await this.stoppedCluster(flags);
    if (stopped !== null) {
      await resetAtNextStart(stopped, names);
      await recordSettings(stopped, changes);
      this.log(`the cluster is stopped: ${names.join(', ')} will be reset with its next start`);
      return { changed: names, restart: [] };
    }
    const { restart } = await this.change(flags, changes);
    return { changed: names, restart };
  }
}
