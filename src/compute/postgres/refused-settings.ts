/**
 * The PostgreSQL settings that OpenAurora fixes, and the values that it cannot work with. One list serves the
 * command line, ALTER SYSTEM and settings files. Values that a volume has already stored do not prevent a
 * start (`insteadOfRefused` in settings.ts).
 */
import { DbError, type ErrorCode } from '../../base/errors.js';

/**
 * Settings on PostgreSQL's command line, which no user can change (settings.ts gives them their values;
 * docs/ARCHITECTURE.md, "One commit").
 */
export const FIXED_SETTINGS: ReadonlySet<string> = new Set([
  'archive_mode',
  'fsync',
  'full_page_writes',
  'restart_after_crash',
  'synchronous_standby_names',
  'wal_log_hints',
  'hba_file',
  'ident_file',
  'data_directory',
  'config_file',
  'listen_addresses',
  'logging_collector',
  'unix_socket_directories',
  'unix_socket_permissions',
]);

/** More than the WAL gate and the shipper's backlog together let the slot of the shipper lag. */
const SLOT_MEGABYTES_MIN = 256;

export interface RefusedSetting {
  readonly name: string;
  /** Takes the value in lower case. */
  refuses(value: string): boolean;
  /** The value that PostgreSQL runs with where a refused one is stored. */
  readonly instead: string;
  readonly why: string;
  readonly hint: string;
}

const isOn = (value: string): boolean => !['off', 'false', 'no', '0'].includes(value);

/** Values that are refused explicitly, because a user would notice too late that they do not work. */
export const REFUSED_SETTINGS: readonly RefusedSetting[] = [
  {
    name: 'archive_mode',
    refuses: isOn,
    instead: 'off',
    why: 'a compute does not keep the WAL: segments that it had not archived when it ended would be missing from the archive, and WAL that no write quorum has would be in it',
    hint: 'The storage nodes keep the WAL. Backups are made with pg_basebackup -X stream, or pg_dump.',
  },
  {
    name: 'io_method',
    refuses: (value) => value === 'io_uring',
    instead: 'worker',
    why: 'its reads would not see pages that are still in storage',
    hint: 'Use worker or sync.',
  },
  {
    name: 'ssl_sni',
    refuses: isOn,
    instead: 'off',
    why: 'the volume does not keep pg_hosts.conf and its certificates, and a gateway would show another certificate than the server',
    hint: 'Use ssl_cert_file, with a certificate for all host names.',
  },
  {
    name: 'wal_level',
    refuses: (value) => value === 'minimal',
    instead: 'replica',
    why: 'storage builds all pages from the WAL, so every change must be in it',
    hint: 'Use replica, or logical to publish changes.',
  },
  {
    name: 'max_slot_wal_keep_size',
    refuses: (value) => megabytes(value) >= 0 && megabytes(value) < SLOT_MEGABYTES_MIN,
    instead: '-1',
    why: `below ${SLOT_MEGABYTES_MIN}MB it could invalidate the slot through which the WAL goes to storage`,
    hint: `Use ${SLOT_MEGABYTES_MIN}MB or more, or -1 for no limit.`,
  },
];

export interface SettingValue {
  readonly name: string;
  readonly value: string;
}

/** Returns the rule that refuses this value of a setting, or null. */
export function refusedSetting({ name, value }: SettingValue): RefusedSetting | null {
  const entry = REFUSED_SETTINGS.find((one) => one.name === name.toLowerCase());
  return entry?.refuses(value.trim().toLowerCase()) ? entry : null;
}

/** NaN for a value that is no size: PostgreSQL refuses that itself. */
function megabytes(value: string): number {
  const [, number, unit = 'mb'] = /^(.*?)\s*([kmgt]?b)?$/.exec(value)!;
  return Number(number || NaN) * 1024 ** (['b', 'kb', 'mb', 'gb', 'tb'].indexOf(unit) - 2);
}

/** The refusal as an error, for commands and PostgreSQL's users alike. */
export function refusal(code: ErrorCode, { name, why, hint }: RefusedSetting, value: string): DbError {
  return new DbError(code, `"${name}" cannot be "${value}" here: ${why}`, { reaction: 'usage', hint });
}

/**
 * Returns the refused values that are in effect in a settings file. A later line overrides an earlier one.
 */
export function refusedInFile(text: string): { setting: RefusedSetting; value: string }[] {
  const last = new Map(settingsIn(text).map(({ name, value }) => [name.toLowerCase(), value]));
  return [...last].flatMap(([name, value]) => {
    const setting = refusedSetting({ name, value });
    return setting ? [{ setting, value }] : [];
  });
}

/**
 * Throws COMPUTE_BAD_SETTINGS if a settings file has a refused value that `before`, the volume's version, did
 * not have. A value stored by an older release is ignored, and does not prevent changes to the rest of the
 * file.
 */
export function refuseNewInFile(text: string, before: string): void {
  const known = new Set(refusedInFile(before).map(({ setting }) => setting));
  const found = refusedInFile(text).find(({ setting }) => !known.has(setting));
  if (found) throw refusal('COMPUTE_BAD_SETTINGS', found.setting, found.value);
}

/**
 * Settings in the order of their lines, by the rules of guc-file.l: NAME [=] VALUE, with '' and backslashes
 * in quotes, and # for comments.
 */
export function settingsIn(text: string): SettingValue[] {
  const line =
    /^[ \t\r]*([A-Za-z_][\w$]*(?:\.[A-Za-z_][\w$]*)?)[ \t\r]*=?[ \t\r]*('(?:[^'\\\n]|\\.|'')*'|[^\s#'=]+)/gm;
  return [...text.matchAll(line)].map(([, name, value]) => ({
    name: name!,
    value: value!.startsWith("'")
      ? value!.slice(1, -1).replace(/''|\\(.)/g, (_, c?: string) => c ?? "'")
      : value!,
  }));
}
