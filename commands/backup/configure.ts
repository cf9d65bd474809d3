import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import {
  baseEveryFlag,
  maxLagFlag,
  passphrase,
  PASSPHRASE_VARIABLE,
  retentionFlag,
} from '../../src/cli/flags/backup-flags.js';
import { promptPasswords } from '../../src/terminal/progress.js';
import { DbError } from '../../src/base/errors.js';

export default class BackupConfigure extends ClusterCommand {
  static override usage = ['backup configure [OPTION]...', 'backup configure --off'];
  static override summary = 'Enable backups of a running cluster, or change their settings.';
  static override description = `Storage nodes archive WAL continuously, and copy the pages when a base backup is due; computes are not involved. A setting that is not given keeps its value.

Credentials are read from the usual S3 variables (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE, AWS_PROFILE) and passed to the storage nodes, which keep them in files that only their owner can read. Run this command again when they change. A cloud's temporary credentials are not passed on: each host fetches its own from the source that its environment names.

Encrypted backups (--encrypt) cannot be restored without the passphrase, so keep a copy of it elsewhere. It is read from ${PASSPHRASE_VARIABLE}, or prompted for.`;
  static override examples = [
    '<%= config.bin %> backup configure --to s3://bucket/prefix --encrypt',
    "<%= config.bin %> backup configure --schedule '0 */6 * * *' --retention 90d",
    '<%= config.bin %> backup configure --to file:///mnt/backups',
  ];
  static override flags = {
    ...clusterFlag,
    to: Flags.string({
      description:
        'destination of the backups: s3://BUCKET/PREFIX, or a directory that all hosts share, file:///PATH',
      helpValue: 'URL',
    }),
    schedule: Flags.string({
      description: 'schedule of base backups, in cron syntax; never: only on request (default: 0 3 * * *)',
      helpValue: 'CRON',
    }),
    'base-every': baseEveryFlag(),
    retention: retentionFlag(),
    encrypt: Flags.boolean({
      description: 'encrypt all objects with a passphrase (default: as before, also in a new destination)',
      allowNo: true,
    }),
    'take-over': Flags.boolean({
      description: 'continue the backups of the cluster that this one was copied from, which then loses them',
      dependsOn: ['to'],
    }),
    'max-lag': maxLagFlag(),
    off: Flags.boolean({
      description: 'stop making backups; existing ones are kept',
      exclusive: ['to', 'schedule', 'base-every', 'retention', 'encrypt', 'max-lag'],
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<{ to: string | null; notes: readonly string[] }> {
    const { flags } = await this.parse(BackupConfigure);
    const { backups } = this.cluster(flags.pgdata);
    if (flags.off) {
      await backups.disable();
      this.log('no more backups are made');
      return { to: null, notes: [] };
    }
    const { url, notes, settings } = await backups.configure({
      to: flags.to,
      schedule: flags.schedule === 'never' ? null : flags.schedule,
      baseEvery: flags['base-every'],
      retentionMs: flags.retention,
      maxLagBytes: flags['max-lag'],
      encrypt: flags.encrypt,
      takeOver: flags['take-over'],
      passphrase: passphrase() ?? (flags.encrypt ? await asked() : null),
    });
    for (const note of notes) this.printNotice(`note: ${note}`);
    for (const line of await backups.unloggedNotice()) this.printNotice(line);
    this.log(
      `backups go to ${url}${settings.key === null ? '' : ', encrypted'}; check them with: aurora status`,
    );
    return { to: url, notes };
  }
}

async function asked(): Promise<string> {
  const [first, again] = await promptPasswords(['Enter passphrase for the backups: ', 'Enter it again: ']);
  if (first !== again) throw new DbError('USAGE_PASSWORD', "Passphrases didn't match.");
  return first!;
}
