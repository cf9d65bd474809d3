import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { archiveOf, placeArg } from '../../src/cli/backup-flags.js';
import { basesJson, basesText, type BasesJson } from '../../src/cli/bases-text.js';

export default class BackupList extends ClusterCommand {
  static override summary = 'List the bases, and the moments that can be restored.';
  static override description =
    'A base restores any moment from its newest commit up to the first gap in the log after it. Each object that a base needs is checked; a base that lacks one is named below the table.';
  static override examples = [
    '<%= config.bin %> backup list -D ./aurora-data',
    '<%= config.bin %> backup list s3://bucket/prefix',
  ];
  static override args = { ...placeArg };
  static override flags = { ...clusterFlag };
  static override enableJsonFlag = true;

  async run(): Promise<BasesJson> {
    const { args, flags } = await this.parse(BackupList);
    const archive = await archiveOf(args.url, () => this.cluster(flags.pgdata));
    const survey = await archive.list();
    this.log(basesText(survey));
    return basesJson(survey);
  }
}
