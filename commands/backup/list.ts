import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { archiveOf, placeArg } from '../../src/cli/flags/backup-flags.js';
import { basesJson, basesText, type BasesJson } from '../../src/cli/output/bases-text.js';
import { shellWord } from '../../src/base/shell-word.js';

interface ListJson extends BasesJson {
  /** The URLs of the backups of main's earlier volumes, which can be listed in the same way. */
  earlier: string[];
}

export default class BackupList extends ClusterCommand {
  static override summary = 'List the base backups, and the points in time that can be restored.';
  static override description =
    'A base backup can restore any point from its newest commit up to the first gap in the WAL that follows it. Every object that it needs is checked; incomplete base backups are listed below the table.';
  static override examples = [
    '<%= config.bin %> backup list -D ./aurora-data',
    '<%= config.bin %> backup list s3://bucket/prefix',
  ];
  static override args = { ...placeArg };
  static override flags = { ...clusterFlag };
  static override enableJsonFlag = true;

  async run(): Promise<ListJson> {
    const { args, flags } = await this.parse(BackupList);
    const archive = await archiveOf(args.url, () => this.cluster(flags.pgdata), this.printNotice);
    const survey = await archive.list();
    this.log(basesText(survey, await archive.archivedAt()));
    const earlier = (await archive.earlierMains()).map(({ url }) => url);
    if (earlier.length > 0) this.log('\nEarlier volumes of main have backups too. List them with:');
    for (const url of earlier) this.log(`    aurora backup list ${shellWord(url)}`);
    return { ...basesJson(survey), earlier };
  }
}
