/** The checks of a source before its first copy. They only read, in ordinary sessions of the replication role. */
import type pg from 'pg';
import { findPostgres, type FindOptions, type PgInstall } from '../../compute/postgres/install.js';
import { inventoryOf, LIBC_LOCALE } from '../../compute/postgres/inventory.js';
import { openSession } from '../../compute/settings/source-session.js';
import { FOLLOWER_NAME } from '../../compute/replication/source.js';
import { DbError } from '../../engine/errors.js';
import { MAJORS_TEXT, majorWith, type Major } from '../../engine/majors.js';
import { surveyServer } from '../create/import-survey.js';

const SERVER = `select current_setting('server_version_num')::int as version,
  current_setting('max_slot_wal_keep_size') as "slotLimit",
  current_setting('synchronous_standby_names') as "standbyNames",
  (select rolname::text from pg_roles where oid = 10) as superuser,
  array(select rm_name from pg_get_wal_resource_managers() where not rm_builtin) as managers`;

/** The locales that have a version, and that a database uses by default, or for an index or a partition key. */
const LOCALES = `select case provider when 'c' then '${LIBC_LOCALE}' || libc else icu end as locale, version from (
    select collprovider, collcollate, colllocale, pg_collation_actual_version(oid) from pg_collation where oid in (
      select unnest(indcollation::oid[]) from pg_index union select rngcollation from pg_range
      union select unnest(partcollation::oid[]) from pg_partitioned_table)
    union select datlocprovider, datcollate, datlocale, pg_database_collation_actual_version(oid) from pg_database
      where datname = current_database()
  ) as used (provider, libc, icu, version) where provider in ('c', 'i') and version is not null`;
const FOREIGN_SERVERS = `select format('%I.%I', current_database(), srvname) as name from pg_foreign_server`;

interface Server {
  version: number;
  slotLimit: string;
  standbyNames: string;
  superuser: string;
  managers: string[];
}

export interface SourceSurvey {
  readonly major: Major;
  readonly superuser: string;
  /** The directories of its tablespaces. */
  readonly tablespaces: readonly string[];
  readonly warnings: readonly string[];
}

export interface SurveyOptions extends Pick<FindOptions, 'bindir' | 'user' | 'progress'> {
  /** Other versions of collations are a warning, and not an obstacle. */
  readonly ignoresCollations: boolean;
}

/** Throws FOLLOW_OBSTACLE, PSQL_CONNECT, and as findPostgres(). */
export async function surveySource(connection: string, options: SurveyOptions): Promise<SourceSurvey> {
  const open = (database?: string): Promise<pg.Client> => openSession({ connection }, database);
  const first = await open();
  const { server, major } = await describe(first).finally(() => first.end());
  const install = await findPostgres({ ...options, postgresMajor: major.postgresMajor });
  const locales = new Map<string, string>();
  const foreign: string[] = [];
  const openAndRead = async (database?: string): Promise<pg.Client> => {
    const client = await open(database);
    if (database === undefined) return client;
    try {
      for (const { locale, version } of (await client.query<{ locale: string; version: string }>(LOCALES))
        .rows)
        locales.set(locale, version);
      foreign.push(...(await client.query<{ name: string }>(FOREIGN_SERVERS)).rows.map(({ name }) => name));
      return client;
    } catch (err) {
      await client.end();
      throw err;
    }
  };
  const found = await surveyServer(openAndRead, () => Promise.resolve(install));
  const collations = await otherCollations(install, locales);
  assertNoObstacles([
    ...found.obstacles,
    ...server.managers.map((name) => `storage nodes cannot replay the WAL of its resource manager "${name}"`),
    ...synchronousObstacles(server.standbyNames),
    ...(options.ignoresCollations
      ? []
      : collations.map((text) => `${text}: use a host like the source's, or --ignore-collations`)),
  ]);
  const named = (what: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${what}: ${names.join(', ')}`];
  const minor = server.version % 10_000;
  const warnings = [
    ...(server.slotLimit === '-1'
      ? [
          "while this cluster is stopped or behind, its slot can fill the source's disk: set max_slot_wal_keep_size there",
        ]
      : []),
    ...(minor > Number(install.version.split('.')[1])
      ? [
          `the source has PostgreSQL ${major.postgresMajor}.${minor}, which is newer than ${install.version} here`,
        ]
      : []),
    ...collations.map((text) => `${text}: REINDEX in each branch, and after a promotion`),
    ...named('unlogged tables and sequences are not in the WAL, and are empty here', found.unlogged),
    ...named('foreign servers of a branch connect to the same hosts as those of the source', foreign),
    ...found.notes.filter((note) => note.startsWith('database ')),
  ];
  return { major, superuser: server.superuser, tablespaces: found.tablespaces, warnings };
}

async function describe(client: pg.Client): Promise<{ server: Server; major: Major }> {
  const { rows } = await client.query<{ server_version_num: string }>('show server_version_num');
  const version = Math.floor(Number(rows[0]!.server_version_num) / 10_000);
  const major = majorWith('postgresMajor', version);
  if (!major)
    assertNoObstacles([`it has PostgreSQL ${version}, and not ${MAJORS_TEXT}: use logical replication`]);
  return { server: (await client.query<Server>(SERVER)).rows[0]!, major: major! };
}

/** PostgreSQL must not be able to choose the follower as a synchronous standby. */
export function synchronousObstacles(standbyNames: string): string[] {
  const names = standbyNames.toLowerCase().split(/[\s,()"]+/);
  if (!names.includes('*') && !names.includes(FOLLOWER_NAME)) return [];
  return [
    `with synchronous_standby_names = '${standbyNames}' its commits could wait for us: list its standbys by name`,
  ];
}

/** A text index is ordered by the source's library, and another version may not find its rows. */
async function otherCollations(install: PgInstall, locales: ReadonlyMap<string, string>): Promise<string[]> {
  if (locales.size === 0) return [];
  const { collations } = await inventoryOf(install, [...locales.keys()]);
  return [...locales]
    .filter(([locale, version]) => collations[locale] !== version)
    .map(([locale, version]) => {
      const here = collations[locale] ?? 'does not exist';
      return `locale "${locale.replace(LIBC_LOCALE, '')}" has version ${version} there, but ${here} here`;
    });
}

/** Throws FOLLOW_OBSTACLE unless the list is empty. */
export function assertNoObstacles(obstacles: readonly string[]): void {
  if (obstacles.length === 0) return;
  const lines = obstacles.map((line) => `\n  - ${line}`).join('');
  throw new DbError('FOLLOW_OBSTACLE', `cannot follow the source:${lines}`, {
    reaction: 'usage',
    hint: 'Nothing was changed.',
    details: { obstacles },
  });
}
