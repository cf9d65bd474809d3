import chalk from 'chalk';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { backupLine } from '../../src/cli/output/backup-line.js';
import type { BackupReport } from '../../src/cluster/status/backup.js';
import { printable } from '../../src/base/printable.js';

export default class BackupCheck extends ClusterCommand {
  static override summary = 'Check that backups are being made, and that their destination works.';
  static override description =
    "Writes, reads, lists and deletes a test object, and checks that every object that a restore needs exists. If one is missing, the storage nodes are asked for a new base backup. Exit status: 0 if current writes could be restored, and the last ones of main's earlier volumes until their backups expire; otherwise 1, including before the first base backup is complete.";
  static override examples = ['<%= config.bin %> backup check -D ./aurora-data'];
  static override flags = { ...clusterFlag };
  static override enableJsonFlag = true;

  async run(): Promise<{ notes: readonly string[]; backup: BackupReport | null }> {
    const { flags } = await this.parse(BackupCheck);
    const { url, notes, backup } = await this.cluster(flags.pgdata).backups.check();
    this.log(`${url} can write, read, list and delete objects`);
    for (const note of notes) this.log(`note: ${note}`);
    if (backup) this.log(backupLine(backup));
    if (backup?.problem) this.log(chalk.red(printable(backup.problem)));
    process.exitCode = backup && backup.problem === null ? 0 : 1;
    return { notes, backup };
  }
}
