/** Flags and arguments of the backup commands, and the backups that they name. */
import { Args, Flags } from '@oclif/core';
import { BASE_EVERY_MIN, MAX_LAG_MIN, RETENTION_MS_MIN, type BaseEvery } from '../../archive/settings.js';
import { BackupArchive } from '../../cluster/manager/backups.js';
import type { ClusterManager } from '../../cluster/manager/manager.js';
import { bytesOf, durationOf } from './flags.js';
import { passwordIn } from './input-files.js';

/** A retention period, such as `30d`. */
export const retentionFlag = Flags.custom<number>({
  description: 'how far back a restore can go: 12h, 30d, 8w (default: 30d)',
  helpValue: 'TIME',
  parse: async (input) => {
    const ms = durationOf(input);
    if (!(ms >= RETENTION_MS_MIN)) throw new Error(`invalid retention "${input}": use 12h, 30d or 8w`);
    return ms;
  },
});

export const maxLagFlag = Flags.custom<number>({
  description:
    'maximum WAL to keep while the store is unreachable, e.g. 20GB (default: until the disk is nearly full)',
  helpValue: 'SIZE',
  parse: async (input) => {
    const bytes = bytesOf(input);
    if (!(bytes >= MAX_LAG_MIN)) throw new Error(`invalid size "${input}": use 64MB or more`);
    return bytes;
  },
});

export const baseEveryFlag = Flags.custom<BaseEvery>({
  description:
    'also take a base backup after this much WAL, e.g. 4GB, or never; auto: half the size of the database, at least 1GB, at most hourly, and only with a schedule (default: auto)',
  helpValue: 'SIZE',
  parse: async (input) => {
    if (input === 'auto' || input === 'never') return input;
    const bytes = bytesOf(input);
    if (!(Number.isSafeInteger(bytes) && bytes >= BASE_EVERY_MIN))
      throw new Error(`invalid size "${input}": use 64MB or more, auto or never`);
    return bytes;
  },
});

export const placeArg = {
  url: Args.string({
    ignoreStdin: true,
    description:
      'where the backups are, s3://BUCKET/PREFIX or file:///PATH (default: those of the cluster, which must run)',
  }),
};

export const PASSPHRASE_VARIABLE = 'AURORA_BACKUP_PASSPHRASE';

/** From that variable, or else from the file that AURORA_BACKUP_PASSPHRASE_FILE names. Throws USAGE_PASSWORD. */
export function passphrase(): string | null {
  const file = process.env['AURORA_BACKUP_PASSPHRASE_FILE'];
  return process.env[PASSPHRASE_VARIABLE] || (file ? passwordIn(file) : null);
}

/** Opens the backups at `url` or, without one, those of the running cluster. */
export function archiveOf(
  url: string | undefined,
  cluster: () => ClusterManager,
  warn: (line: string) => void,
): Promise<BackupArchive> {
  return url === undefined
    ? cluster().backups.archive(passphrase(), { warn })
    : BackupArchive.open(url, passphrase());
}
