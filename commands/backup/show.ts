import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { archiveOf, placeArg } from '../../src/cli/flags/backup-flags.js';
import { baseJson, type BaseJson } from '../../src/cli/output/bases-text.js';
import { shortBytes } from '../../src/terminal/units.js';

export default class BackupShow extends ClusterCommand {
  static override summary = 'Show one base backup: its contents, and the points in time that it can restore.';
  static override examples = ['<%= config.bin %> backup show 20260201T030000Z-0_1A2B3C40'];
  static override args = {
    id: Args.string({
      ignoreStdin: true,
      description: 'the base backup, as "backup list" prints it',
      required: true,
    }),
    ...placeArg,
  };
  static override flags = { ...clusterFlag };
  static override enableJsonFlag = true;

  async run(): Promise<BaseJson> {
    const { args, flags } = await this.parse(BackupShow);
    const archive = await archiveOf(args.url, () => this.cluster(flags.pgdata));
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
}
