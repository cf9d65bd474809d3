import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { timeoutFlag } from '../../src/cli/flags.js';
import type { BackupReport } from '../../src/cluster/status/backup.js';
import { terminalProgress } from '../../src/terminal/progress.js';

export default class BackupStart extends ClusterCommand {
  static override summary = 'Begin a new base now: a copy of the pages that have changed since the last one.';
  static override description = `Restores from it have less log to replay. Any moment can be restored without it, too, because the log is archived all the time. The command returns at once; with --wait when the base is
complete.`;
  static override examples = ['<%= config.bin %> backup start --wait'];
  static override flags = {
    ...clusterFlag,
    wait: Flags.boolean({ char: 'w', description: 'wait until it is complete' }),
    ...timeoutFlag('seconds to wait; the base goes on by itself', 86_400),
  };
  static override enableJsonFlag = true;

  async run(): Promise<{ base: BackupReport['base'] }> {
    const { flags } = await this.parse(BackupStart);
    const { backups } = this.cluster(flags.pgdata);
    if (!flags.wait) {
      await backups.start();
      this.log('a new base is begun; see its progress with: aurora status');
      return { base: null };
    }
    const meter = terminalProgress((line) => this.log(line));
    const base = await backups.startAndWait({ timeoutMs: flags.timeout * 1000, meter });
    this.log(`base ${base.id} is complete`);
    return { base };
  }
}
