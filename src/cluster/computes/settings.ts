/**
 * Reads and changes PostgreSQL's settings. Changes are made by ALTER SYSTEM on the primary, and the volume
 * stores the result. While the cluster is stopped, a reset is recorded for the next start.
 */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type pg from 'pg';
import { giveTo, postgresOf } from '../../postgres/install.js';
import { settingAtStart } from '../../compute/settings/check.js';
import { recordResets } from '../../compute/settings/pending-resets.js';
import { DbError, isDbError } from '../../base/errors.js';
import { Cluster } from '../records/cluster.js';
import { withComputes } from '../status/all-computes.js';
import { withWriter, type Writer } from '../status/writer.js';
import { runSql } from './run-sql.js';
import { assertOwner } from '../directory/owner.js';

/**
 * These appear on the command line only while the stored value is unusable, so the user may still change
 * them.
 */
const OVERRIDDEN = ['wal_level', 'max_replication_slots', 'max_slot_wal_keep_size'];

export interface Setting {
  name: string;
  /** With its unit where it has one: 128MB. */
  value: string;
  default: string | null;
  /** Its origin: default, configuration file, command line, database, ... */
  source: string;
  /**
   * When a change takes effect: postmaster (a restart), sighup, superuser-backend, backend, superuser, user;
   * internal: never.
   */
  context: string;
  pendingRestart: boolean;
  description: string;
}

const QUERY = `
  select name, pg_catalog.current_setting(name) as value, boot_val as "default", source, context, pending_restart as "pendingRestart",
         short_desc as description
  from pg_catalog.pg_settings`;

/** Settings that are lists of names. ALTER SYSTEM needs a separate literal for each name (GUC_LIST_QUOTE). */
export const NAME_LISTS: ReadonlySet<string> = new Set([
  'local_preload_libraries',
  'oauth_validator_libraries',
  'output_plugin_libraries',
  'search_path',
  'session_preload_libraries',
  'shared_preload_libraries',
  'temp_tablespaces',
  'unix_socket_directories',
]);

/** `pattern`: part of a name; default: all. */
export async function listSettings(
  client: pg.Client,
  which: { pattern?: string | undefined; changedOnly: boolean },
): Promise<Setting[]> {
  const { rows } = await client.query<Setting>(
    `${QUERY} where ($1::text is null or name ilike '%' || $1 || '%')
       and (not $2 or source not in ('default', 'override', 'client') or pending_restart) order by name`,
    [which.pattern ?? null, which.changedOnly],
  );
  return rows;
}

/** The name of an extension's or application's setting, in a form that a settings file accepts. */
const CUSTOM_NAME = /^[a-z_\x80-\uffff][\w\x80-\uffff]*\.[a-z_\x80-\uffff][\w\x80-\uffff]*$/i;
/** The source of a custom setting that no loaded library has defined: pg_settings does not list these. */
const PLACEHOLDER = 'placeholder';

/**
 * Reads settings, in the order of `names`. `unset`: the value of a custom setting that has none. Throws
 * USAGE_SETTING.
 */
export async function getSettings(
  client: pg.Client,
  names: readonly string[],
  unset?: string,
): Promise<Setting[]> {
  const { rows } = await client.query<Setting>(`${QUERY} where lower(name) = any ($1)`, [
    names.map((name) => name.toLowerCase()),
  ]);
  const settings: Setting[] = [];
  for (const name of names)
    settings.push(
      rows.find((row) => row.name.toLowerCase() === name.toLowerCase()) ??
        (await placeholder(client, name, unset)),
    );
  return settings;
}

async function placeholder(client: pg.Client, name: string, unset: string | undefined): Promise<Setting> {
  if (!CUSTOM_NAME.test(name)) throw unknownSetting(name);
  const { rows } = await client.query<{ value: string | null }>(
    'select pg_catalog.current_setting($1, true) as value',
    [name],
  );
  const value = rows[0]!.value ?? unset;
  if (value === undefined) throw unknownSetting(name);
  return {
    name,
    value,
    default: null,
    source: PLACEHOLDER,
    context: 'user',
    pendingRestart: false,
    description: '',
  };
}

function unknownSetting(name: string): DbError {
  return new DbError('USAGE_SETTING', `unrecognized configuration parameter "${name}"`, {
    hint: 'List all settings with: aurora config list --all',
  });
}

export interface SettingChange {
  name: string;
  /** Null: back to the default. */
  value: string | null;
}

export interface ChangedSettings {
  /** Settings that need a restart. */
  restart: string[];
  /** Settings that were set although no loaded library defines them. */
  unchecked: string[];
  /** An LSN at which the volume has the changes. */
  lsn: string;
}

/**
 * Throws USAGE_ROLE on a replica, because the volume does not store a replica's files. `root` is the
 * session's cluster, if that is known.
 */
export async function assertPrimary(client: pg.Client, root: string | null): Promise<void> {
  const { rows } = await client.query<{ so: boolean }>('select pg_catalog.pg_is_in_recovery() as so');
  if (!rows[0]!.so) return;
  const all =
    root === null
      ? []
      : await Cluster.use(root, (cluster) => withComputes(cluster, async (_, found) => found));
  // A follower's standby keeps its settings in the cluster's directory.
  const isFollower = (writer: Writer | null): boolean =>
    writer?.status?.follow !== undefined && writer.compute.isHere && writer.compute.port === client.port;
  if (root !== null && (await withWriter(root, isFollower))) return;
  const primary = all.find(({ role, isHere }) => role === 'primary' && !isHere);
  throw new DbError('USAGE_ROLE', 'this server is a replica: settings are changed on the primary', {
    hint: `Run the same command ${primary ? `on ${primary.host}` : 'against the primary, which "aurora status" names'}.`,
  });
}

/**
 * Makes the changes in order. If PostgreSQL refuses one, the earlier ones stay. Throws USAGE_SETTING,
 * SQL_FAILED.
 */
export async function changeSettings(
  client: pg.Client,
  changes: readonly SettingChange[],
): Promise<ChangedSettings> {
  const known = await getSettings(
    client,
    changes.map(({ name }) => name),
    '',
  );
  // The file's entry for a fixed setting has no effect, so it can always be reset.
  const fixed = known.find(
    ({ name, source, context }, i) =>
      context === 'internal' ||
      (source === 'command line' && changes[i]!.value !== null && !OVERRIDDEN.includes(name)),
  );
  if (fixed)
    throw new DbError(
      'USAGE_SETTING',
      fixed.context === 'internal'
        ? `parameter "${fixed.name}" cannot be changed`
        : `parameter "${fixed.name}" is fixed on PostgreSQL's command line`,
      {
        hint:
          fixed.context === 'internal'
            ? 'It is fixed when PostgreSQL is built, or when the cluster is created.'
            : 'The cluster depends on it, or "aurora start -o" sets it; the port is changed with "aurora start -p".',
      },
    );
  for (const [i, { value }] of changes.entries()) assertLibrariesNamed(known[i]!.name, value);
  for (const [i, { value }] of changes.entries()) {
    const { name } = known[i]!;
    const sql =
      value === null
        ? `ALTER SYSTEM RESET ${quoteName(name)}`
        : `ALTER SYSTEM SET ${quoteName(name)} TO ${literals(name, value)}`;
    await runSql(client, sql, value === null ? `could not reset "${name}"` : `could not set "${name}"`);
  }
  await runSql(client, 'SELECT pg_catalog.pg_reload_conf()', 'could not reload the settings');
  const restart = known.filter(({ context }) => context === 'postmaster').map(({ name }) => name);
  const { rows } = await client.query<{ lsn: string }>(
    `select case when pg_catalog.pg_is_in_recovery() then pg_catalog.pg_last_wal_replay_lsn()
       else pg_catalog.pg_current_wal_flush_lsn() end::text as lsn`,
  );
  const unchecked = known
    .filter(({ source }, i) => source === PLACEHOLDER && changes[i]!.value !== null)
    .map(({ name }) => name);
  return { restart, unchecked, lsn: rows[0]!.lsn };
}

/** ALTER SYSTEM cannot store an empty list. It would store an empty name, which no session could load. */
function assertLibrariesNamed(name: string, value: string | null): void {
  if (value !== null && NAME_LISTS.has(name) && name.endsWith('_libraries') && namesIn(value).includes(''))
    throw new DbError('USAGE_SETTING', `parameter "${name}" cannot have an empty name of a library`, {
      hint: `To go back to the default, run: aurora config reset ${name}`,
    });
}

/** A name with a dot belongs to an extension, and is quoted as two identifiers. */
function quoteName(name: string): string {
  return name
    .split('.')
    .map((part) => `"${part.replaceAll('"', '""')}"`)
    .join('.');
}

function literals(name: string, value: string): string {
  const parts = NAME_LISTS.has(name) ? namesIn(value) : [value];
  return parts.map((part) => `'${part.replaceAll("'", "''")}'`).join(', ');
}

/** Splits a list such as `"$user", public`, and removes the quotes, because ALTER SYSTEM adds its own. */
function namesIn(list: string): string[] {
  const parts = (list.match(/(?:"[^"]*"|[^,])+/g) ?? ['']).map((part) => part.trim());
  return parts.map((part) => (/^".*"$/s.test(part) ? part.slice(1, -1).replaceAll('""', '"') : part));
}

/**
 * Records settings that the next start of a stopped cluster will reset. Throws USAGE_SETTING for an unknown
 * name.
 */
export function resetAtNextStart(root: string, names: readonly string[]): Promise<void> {
  return Cluster.use(root, async ({ layout, manifest: { volume } }) => {
    const install = await postgresOf(volume);
    const directory = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-config-'));
    try {
      for (const file of ['postgresql.conf', 'postgresql.auto.conf'])
        await fs.writeFile(path.join(directory, file), '');
      await giveTo(install, directory);
      for (const name of names) {
        if (name.includes('.')) continue; // an extension's setting is known only to a server that has loaded it
        await settingAtStart(install, directory, {}, name).catch((err: unknown) => {
          // Some settings have no value without a data directory.
          if (isDbError(err) && err.message.includes('unrecognized configuration parameter'))
            throw unknownSetting(name);
        });
      }
    } finally {
      await fs.rm(directory, { recursive: true, force: true });
    }
    assertOwner(layout);
    recordResets(layout.resets, names);
  });
}
