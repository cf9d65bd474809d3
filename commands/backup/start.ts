import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { timeoutFlag } from '../../src/cli/flags/flags.js';
import type { BackupReport } from '../../src/cluster/status/backup.js';
import { terminalProgress } from '../../src/terminal/progress.js';

export default class BackupStart extends ClusterCommand {
  static override summary =
    'Start a base backup now: a copy of the pages that have changed since the last one.';
  static override description =
    'A restore from a recent base backup has less WAL to replay. Any point in time can be restored without it, because WAL is archived continuously. The command returns at once, or with --wait when the base backup is complete.';
  static override examples = ['<%= config.bin %> backup start --wait'];
  static override flags = {
    ...clusterFlag,
    wait: Flags.boolean({ char: 'w', description: 'wait until it is complete' }),
    ...timeoutFlag('seconds to wait; the base backup continues after that', 86_400),
  };
  static override enableJsonFlag = true;

  async run(): Promise<{ base: BackupReport['base'] }> {
    const { flags } = await this.parse(BackupStart);
    const { backups } = this.cluster(flags.pgdata);
    if (!flags.wait) {
      await backups.start();
      for (const line of await backups.unloggedNotice()) this.printNotice(line);
      this.log('a new base backup has started; see its progress with: aurora status');
      return { base: null };
    }
    const meter = terminalProgress((line) => this.log(line));
    const base = await backups.startAndWait({ timeoutMs: flags.timeout * 1000, meter });
    for (const line of await backups.unloggedNotice()) this.printNotice(line);
    this.log(`base ${base.id} is complete`);
    return { base };
  }
}
