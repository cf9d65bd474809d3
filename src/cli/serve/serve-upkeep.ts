/** The flags and environment variables of `aurora serve` for clients' TLS and for backups. */
import { isIP } from 'node:net';
import path from 'node:path';
import { Flags, type Interfaces } from '@oclif/core';
import { lastDue } from '../../archive/schedule.js';
import { storePlace } from '../../archive/stores/open.js';
import { DbError } from '../../base/errors.js';
import { microsOf, parseMoment } from '../../engine/moment.js';
import { certificateLifetimeMs } from '../../net/security/renewal.js';
import type { BackupWish, RestoreWish, ServeSettings } from '../../serve/settings.js';
import { readGiven } from '../../serve/upkeep/given-certificate.js';
import { baseEveryFlag, passphrase, retentionFlag } from '../flags/backup-flags.js';
import { passwordIn } from '../flags/input-files.js';

const HOST_NAME = /^(\*\.)?[a-z\d_]([\w.-]{0,251}[a-z\d])?$/i;

export const upkeepFlags = {
  ssl: Flags.boolean({
    allowNo: true,
    description:
      "offer clients TLS, with a certificate that the cluster's CA (tls/ca.crt) issues and renews (default: AURORA_SSL, or off)",
  }),
  'ssl-hosts': Flags.string({
    env: 'AURORA_SSL_HOSTS',
    helpValue: 'HOST,...',
    description: "names in that certificate, besides localhost, the peers' and that of --public-address",
  }),
  'ssl-cert': Flags.string({
    env: 'AURORA_SSL_CERT',
    helpValue: 'FILE',
    description:
      'offer clients TLS with this certificate, the same on all hosts; it is read again when it changes',
  }),
  'ssl-key': Flags.string({
    env: 'AURORA_SSL_KEY',
    helpValue: 'FILE',
    description: "file with that certificate's private key",
  }),
  'backup-to': Flags.string({
    env: 'AURORA_BACKUP_TO',
    helpValue: 'URL',
    description: 'destination of backups, as for "aurora backup configure" (default: they stay as they are)',
  }),
  'backup-schedule': Flags.string({
    env: 'AURORA_BACKUP_SCHEDULE',
    helpValue: 'CRON',
    description: 'schedule of base backups, or never (default: as before, or 0 3 * * *)',
  }),
  'backup-base-every': baseEveryFlag({
    env: 'AURORA_BACKUP_BASE_EVERY',
    description:
      'also take a base backup after this much WAL: 4GB, auto, never (default: as before, or auto)',
  }),
  'backup-retention': retentionFlag({
    env: 'AURORA_BACKUP_RETENTION',
    description: 'how far back a restore can go: 12h, 30d, 8w (default: as before, or 30d)',
  }),
  'backup-passphrase-file': Flags.string({
    env: 'AURORA_BACKUP_PASSPHRASE_FILE',
    helpValue: 'FILE',
    description:
      'file with a passphrase that encrypts the backups (default: AURORA_BACKUP_PASSPHRASE, or none)',
  }),
  'restore-from': Flags.string({
    env: 'AURORA_RESTORE_FROM',
    helpValue: 'URL',
    description:
      'make a new cluster from these backups, as "aurora restore" does; --backup-to must be another place',
  }),
  'restore-target': Flags.string({
    env: 'AURORA_RESTORE_TARGET',
    helpValue: 'MOMENT',
    description: 'time or LSN up to which they are restored (default: their end)',
  }),
};

type UpkeepFlags = Partial<Interfaces.InferredFlags<typeof upkeepFlags>>;

/** `names`: those by which other settings say that clients reach the cluster. Throws USAGE_TLS. */
export function sslSettings(
  flags: Omit<UpkeepFlags, 'ssl'> & { readonly ssl: boolean | undefined },
  isShared: boolean,
  names: readonly string[],
): ServeSettings['ssl'] {
  certificateLifetimeMs(); // an invalid one is reported now, not at the first renewal
  const { ssl, 'ssl-cert': certFile, 'ssl-key': keyFile, 'ssl-hosts': given = '' } = flags;
  if (ssl === false) return null;
  if (Boolean(certFile) !== Boolean(keyFile))
    throw new DbError('USAGE_TLS', '--ssl-cert and --ssl-key need each other');
  if (certFile && keyFile) {
    const files = { certFile: path.resolve(certFile), keyFile: path.resolve(keyFile) };
    readGiven(files);
    return files;
  }
  const hosts = given.split(/[\s,]+/).filter((host) => host !== '');
  if (!ssl && hosts.length > 0) throw new DbError('USAGE_TLS', '--ssl-hosts needs --ssl');
  const wrong = hosts.find((host) => !isIP(host) && !HOST_NAME.test(host));
  if (wrong !== undefined)
    throw new DbError('USAGE_TLS', `"${wrong}" in --ssl-hosts is neither a host name nor an address`);
  return ssl ? { hosts: [...hosts, ...names], isShared } : null;
}

/** Checks what can be checked without the destination. Throws USAGE_BACKUP_*, BACKUP_NO_CREDENTIALS, USAGE_SCHEDULE, USAGE_PASSWORD. */
export function backupWish(flags: UpkeepFlags): BackupWish | null {
  const { 'backup-to': to, 'backup-retention': retentionMs, 'backup-passphrase-file': file } = flags;
  const schedule = flags['backup-schedule'] || undefined;
  const baseEvery = flags['backup-base-every'];
  if (!to) {
    if (baseEvery !== undefined)
      throw new DbError('USAGE_BACKUP_SETTINGS', '--backup-base-every needs --backup-to');
    if (schedule === undefined && retentionMs === undefined) return null;
    throw new DbError('USAGE_BACKUP_SETTINGS', '--backup-schedule and --backup-retention need --backup-to');
  }
  storePlace(to);
  if (schedule !== undefined && schedule !== 'never') lastDue(schedule, new Date());
  return {
    to,
    schedule: schedule === 'never' ? null : schedule,
    baseEvery,
    retentionMs,
    passphrase: file ? passwordIn(file) : passphrase(),
  };
}

/** Throws USAGE_RESTORE, USAGE_MOMENT, MOMENT_AHEAD, and as backupWish(). */
export function restoreWish(flags: UpkeepFlags): RestoreWish | null {
  const { 'restore-from': url, 'restore-target': moment, 'backup-passphrase-file': file } = flags;
  if (!url) {
    if (!moment) return null;
    throw new DbError('USAGE_RESTORE', '--restore-target needs --restore-from');
  }
  storePlace(url);
  const target = moment ? parseMoment(moment, new Date()) : ({ kind: 'latest' } as const);
  if (target.kind === 'time' && target.micros > microsOf(new Date()))
    throw new DbError('MOMENT_AHEAD', `"${moment}" is in the future`);
  return { url, target, passphrase: file ? passwordIn(file) : passphrase() };
}
