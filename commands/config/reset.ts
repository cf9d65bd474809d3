import { Args } from '@oclif/core';
import { ConfigCommand, configFlags } from '../../src/cli/config-command.js';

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
    return this.report(await this.settings(flags).reset(this.words(argv), this.settingsOptions(flags)));
  }
}
