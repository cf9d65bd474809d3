import { Args } from '@oclif/core';
import { ConfigCommand, configFlags } from '../../src/cli/config-command.js';
import type { SettingChange } from '../../src/cluster/computes/settings.js';
import { DbError } from '../../src/base/errors.js';

export default class ConfigSet extends ConfigCommand {
  static override summary = 'Change settings of PostgreSQL permanently.';
  static override description =
    'Runs ALTER SYSTEM on the primary, stores the result in the volume, and reloads the primary and the replicas. Settings that need a restart are listed. Settings that the cluster depends on (fsync, synchronous_standby_names, ...) cannot be changed.';
  static override examples = [
    '<%= config.bin %> config set work_mem=64MB',
    "<%= config.bin %> config set log_min_duration_statement='250ms' log_lock_waits=on",
  ];
  static override strict = false;
  static override args = {
    setting: Args.string({ ignoreStdin: true, description: 'NAME=VALUE; more may follow', required: true }),
  };
  static override flags = configFlags;

  async run(): Promise<{ changed: string[]; restart: string[] }> {
    const { argv, flags } = await this.parse(ConfigSet);
    const changes = changesIn(this.words(argv));
    return this.report(await this.settings(flags).set(changes, this.settingsOptions(flags)));
  }
}

/** `NAME=VALUE ...`, or `NAME VALUE`. Throws USAGE_SETTING. */
function changesIn(words: readonly string[]): SettingChange[] {
  if (words.length === 2 && !words[0]!.includes('=')) return [{ name: words[0]!, value: words[1]! }];
  return words.map((word) => {
    const at = word.indexOf('=');
    if (at > 0) return { name: word.slice(0, at).trim(), value: word.slice(at + 1) };
    throw new DbError('USAGE_SETTING', `"${word}" is not NAME=VALUE`, {
      hint: 'For example: aurora config set work_mem=64MB',
    });
  });
}
