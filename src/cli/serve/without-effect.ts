/** Names the flags and variables of `aurora serve` that have no effect together with its other settings. */
import path from 'node:path';
import { DEFAULT_PEER_PORT, type ServeSettings } from '../../serve/settings.js';

export function withoutEffect(
  flags: Readonly<Record<string, unknown>>,
  { root, peers, gateway, api, ssl, backups, restore }: ServeSettings,
  env: NodeJS.ProcessEnv,
): string[] {
  const lines: string[] = [];
  /** `names`: variables, and flags without their dashes. */
  const unless = (isUsed: unknown, why: string, ...names: string[]): void => {
    for (const name of isUsed ? [] : names)
      if (flags[name] ?? env[name]) lines.push(`${name in flags ? `--${name}` : name} has no effect ${why}`);
  };
  unless(peers, 'without --peers', 'secret-file', 'AURORA_SECRET');
  unless(peers || flags['peer-port'] === DEFAULT_PEER_PORT, 'without --peers', 'peer-port');
  unless(!flags['secret-file'], 'beside a file with the secret', 'AURORA_SECRET');
  unless(gateway, 'without a gateway', 'public-address', 'branches');
  unless(api, 'while the API has no port', 'AURORA_API_KEY_FILE');
  unless(!api || !env['AURORA_API_KEY_FILE'], 'beside AURORA_API_KEY_FILE', 'AURORA_API_KEY');
  unless(ssl, 'because TLS is turned off', 'ssl-cert', 'ssl-key', 'ssl-hosts');
  unless(!ssl || 'hosts' in ssl, 'beside --ssl-cert', 'ssl-hosts');
  unless(backups ?? restore, 'without --backup-to', 'backup-passphrase-file', 'AURORA_BACKUP_PASSPHRASE');
  unless(
    !backups || !flags['backup-passphrase-file'],
    'beside a file with the passphrase',
    'AURORA_BACKUP_PASSPHRASE',
  );
  unless(
    path.resolve(env['PGDATA'] ?? '') === root,
    `here: the data is in ${root}, which must be on a volume`,
    'PGDATA',
  );
  unless(
    false,
    'here: the storage node keeps the WAL; see "aurora storage start --wal-dir"',
    'POSTGRES_INITDB_WALDIR',
  );
  return lines;
}
