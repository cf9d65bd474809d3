import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { archiveOf, placeArg } from '../../src/cli/flags/backup-flags.js';
import { baseJson, type BaseJson } from '../../src/cli/output/bases-text.js';
import type { ShownBackupSettings } from '../../src/cluster/backup/configure.js';
import { longAge, shortBytes } from '../../src/terminal/units.js';

export default class BackupShow extends ClusterCommand {
  static override summary =
    'Show the backup settings, or one base backup and the points in time that it can restore.';
  static override examples = [
    '<%= config.bin %> backup show',
    '<%= config.bin %> backup show 20260201T030000Z-0_1A2B3C40_5e0c1f',
  ];
  static override args = {
    id: Args.string({
      ignoreStdin: true,
      description:
        'the base backup, as "backup list" prints it (default: the settings of the running cluster)',
    }),
    ...placeArg,
  };
  static override flags = { ...clusterFlag };
  static override enableJsonFlag = true;

  async run(): Promise<BaseJson | ShownBackupSettings> {
    const { args, flags } = await this.parse(BackupShow);
    if (args.id === undefined) return this.showSettings(await this.cluster(flags.pgdata).backups.settings());
    const archive = await archiveOf(args.url, () => this.cluster(flags.pgdata), this.printNotice);
    const base = baseJson(await archive.get(args.id));
    this.log(`base ${base.id}`);
    this.log(`  restores from  ${base.restoresFrom} (${base.lsn})`);
    this.log(`  up to          ${base.upTo}`);
    this.log(`  made           ${base.startedAt} to ${base.finishedAt}`);
    this.log(
      `  pages          ${base.pages}, of them ${base.newPages} new; ${shortBytes(base.newBytes)} written`,
    );
    return base;
  }

  private showSettings(settings: ShownBackupSettings): ShownBackupSettings {
    const { to, encrypted, schedule, baseEvery, retentionMs, maxLagBytes } = settings;
    this.log(`backups go to ${to}${encrypted ? ', encrypted' : ''}`);
    this.log(`  schedule    ${schedule ?? 'never'}`);
    this.log(
      `  base every  ${typeof baseEvery === 'number' ? `${shortBytes(baseEvery)} of WAL` : baseEvery}`,
    );
    this.log(`  retention   ${longAge(retentionMs)}`);
    this.log(`  max lag     ${maxLagBytes === null ? 'default' : shortBytes(maxLagBytes)}`);
    return settings;
  }
}
