/** The settings of a plain PostgreSQL that a volume follows: which of them a copy takes, and their running values. */
import { confEntries, quotedValue } from '../files/named-files.js';
import { FIXED_SETTINGS, refusedSetting } from '../postgres/refused-settings.js';
import { STANDBY_VALUES } from '../postgres/settings.js';
import { connectToPrimary, defaultClientEncoding, type Source } from '../replication/source.js';
import { openSession } from './source-session.js';

/** They name the source's files, peers or passwords. */
const OF_THE_SOURCE =
  /^(port|external_pid_file|unix_socket_group|archive_.*|primary_.*|recovery_.*|sync_replication_slots|synchronized_standby_slots)$/;
/** They are sized for the source's host, and every branch would take as much. */
export const OF_ITS_HOST = /^(shared_buffers|huge_pages|huge_page_size)$/;
/** With these, a copy could pose as the source. */
export const OF_ITS_IDENTITY = /^(ssl_(cert_file|key_file|passphrase_command.*)|krb_server_keyfile)$/;
/** They replace a pg_hba.conf that cannot be taken, as one outside the data directory. */
export const LOCAL_RULES = `local   all,replication   all                peer
host    all,replication   all   samehost     scram-sha-256`;
/** Begins a comment in postgresql.conf, so that the promotion can name the setting again. */
const LEFT_OUT = '#left out: ';

/** current_setting() shows what the session's socket has for tcp_*. */
const SETTINGS = `select name, case when name like 'tcp\\_%' then reset_val else current_setting(name) end as value,
    source, boot_val as initial, category ~ '^(Client Connection Defaults|Version and Platform)' as "isSeen"
  from pg_settings where context <> 'internal' and source <> 'override' and not pending_restart
    and name not in ('application_name', 'client_encoding') and name !~ '^transaction_(isolation|read_only|deferrable)$'
  union all select name, '', 'custom', null, true from unnest($1::text[]) name
  where current_setting(name, true) is not null and name not in (select lower(name) from pg_settings)`;
const SERVER_WIDE = ['default', 'environment variable', 'configuration file', 'command line'];
/** A replication connection of ours sets these itself. */
const OF_OUR_CONNECTION = ['wal_sender_timeout', 'idle_session_timeout'];

export interface RunningValue {
  readonly value: string;
  readonly isDefault: boolean;
  /** It changes what statements mean, or how results look. */
  readonly isSeen: boolean;
}

/** By name in lower case. Without pg_read_all_settings some are missing, and custom ones such as app.x always are. */
export type RunningSettings = ReadonlyMap<string, RunningValue>;

interface Row extends Omit<RunningValue, 'isDefault'> {
  readonly name: string;
  readonly source: string;
  readonly initial: string | null;
}

export function isTaken(name: string, value: string): boolean {
  const isFixed = FIXED_SETTINGS.has(name) || name in STANDBY_VALUES || OF_THE_SOURCE.test(name);
  return !isFixed && !refusedSetting({ name, value });
}

/**
 * The server-wide values, wherever they were set: in files outside the data directory, or on the command line. A custom
 * setting can only be asked for by its name. Throws PSQL_CONNECT, FOLLOW_NO_SOURCE, and PostgreSQL's errors.
 */
export async function runningSettings(
  source: Pick<Source, 'connection'>,
  custom: readonly string[] = [],
): Promise<RunningSettings> {
  const session = await openSession(source);
  const { rows } = await session.query<Row>(SETTINGS, [custom]).finally(() => session.end());
  const encoding = await defaultClientEncoding(source);
  const running = new Map<string, RunningValue>([
    ['client_encoding', { value: encoding, isDefault: encoding === 'SQL_ASCII', isSeen: true }],
  ]);
  // A WAL sender has the settings of no role or database.
  const sender = await connectToPrimary(source);
  try {
    for (const { name, value, source: origin, initial, isSeen } of rows)
      if (SERVER_WIDE.includes(origin))
        running.set(name.toLowerCase(), { value, isDefault: origin === 'default', isSeen });
      else if (!OF_OUR_CONNECTION.includes(name)) {
        const shown = (await sender.query(`SHOW "${name}"`))[0]?.[0] ?? '';
        running.set(name.toLowerCase(), { value: shown, isDefault: shown === (initial ?? ''), isSeen });
      }
  } finally {
    sender.destroy();
  }
  return running;
}

export function settingLine(name: string, value: string): string {
  return `${name} = ${quotedValue(value).replaceAll('\n', '\\n')}`;
}

export function leftOutLine(name: string, value: string): string {
  return LEFT_OUT + settingLine(name, value);
}

/** The source's values of the settings that the first copy has left out of this postgresql.conf. */
export function leftOutOf(text: string): Map<string, string> {
  const lines = text
    .split('\n')
    .flatMap((line) => (line.startsWith(LEFT_OUT) ? line.slice(LEFT_OUT.length) : []));
  return new Map(confEntries(lines.join('\n')).map(({ name, value }) => [name, value]));
}
