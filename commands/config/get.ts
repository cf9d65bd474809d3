import { Args } from '@oclif/core';
import { ConfigCommand, configFlags } from '../../src/cli/config-command.js';
import type { Setting } from '../../src/cluster/computes/settings.js';
import { printable } from '../../src/base/printable.js';

export default class ConfigGet extends ConfigCommand {
  static override summary = 'Print settings of PostgreSQL.';
  static override description =
    'One value a line, in the order asked for; --json gives all details of each setting.';
  static override examples = [
    '<%= config.bin %> config get work_mem',
    '<%= config.bin %> config get work_mem shared_buffers --json',
  ];
  static override strict = false;
  static override args = {
    name: Args.string({
      ignoreStdin: true,
      description: 'name of a setting; more may follow',
      required: true,
    }),
  };
  static override flags = configFlags;

  async run(): Promise<Setting[]> {
    const { argv, flags } = await this.parse(ConfigGet);
    const settings = await this.settings(flags).get(this.words(argv), this.settingsOptions(flags));
    // A script gets each value as it is; on a terminal it stays text.
    for (const { value } of settings) this.log(process.stdout.isTTY ? printable(value) : value);
    return settings;
  }
}
