/** The checks of a source before its first copy. They only read, in ordinary sessions of the replication role. */
import type pg from 'pg';
import { findPostgres, type FindOptions } from '../../postgres/install.js';
import { needsOfSetting, refuseFor } from '../../postgres/needs.js';
import { openSession } from '../../compute/settings/source-session.js';
import { runningSettings, type RunningSettings } from '../../compute/settings/source-settings.js';
import { mayWaitForFollower } from '../../compute/replication/source.js';
import { MAJORS_TEXT, majorWith, notYetSupported, type Major } from '../../engine/majors.js';
import { examineServer } from '../create/import-survey.js';

const SERVER = `select current_setting('server_version_num')::int as version,
  current_setting('max_slot_wal_keep_size') as "slotLimit",
  current_setting('synchronous_standby_names') as "standbyNames",
  array(select rm_name from pg_get_wal_resource_managers() where not rm_builtin) as managers`;

interface Server {
  version: number;
  slotLimit: string;
  standbyNames: string;
  managers: string[];
}

export interface SourceSurvey {
  readonly major: Major;
  readonly superuser: string;
  /** The directories of its tablespaces. */
  readonly tablespaces: readonly string[];
  readonly running: RunningSettings;
  readonly warnings: readonly string[];
}

export interface SurveyOptions extends Pick<FindOptions, 'bindir' | 'user' | 'progress'> {
  /** Indexes that this host would sort differently are a warning, and not an obstacle. */
  readonly ignoresCollations: boolean;
}

/** Throws FOLLOW_OBSTACLE, PSQL_CONNECT, and as findPostgres(). */
export async function surveySource(connection: string, options: SurveyOptions): Promise<SourceSurvey> {
  const open = (database?: string): Promise<pg.Client> => openSession({ connection }, database);
  const first = await open();
  const { server, major } = await describe(first).finally(() => first.end());
  const install = await findPostgres({ ...options, postgresMajor: major.postgresMajor });
  const running = await runningSettings({ connection });
  // The copy leaves out a setting of the whole server that does not work here.
  const needs = [...running]
    .flatMap(([name, { value }]) => needsOfSetting(name, value))
    .map((need) => ({ ...need, isOptional: true }));
  const searchPath = running.get('dynamic_library_path')?.value;
  const found = await examineServer(open, () => Promise.resolve(install), { needs, searchPath });
  const { survey, superuser, orders } = found;
  assertNoObstacles([
    ...survey.obstacles,
    ...server.managers.map((name) => `storage nodes cannot replay the WAL of its resource manager "${name}"`),
    ...synchronousObstacles(server.standbyNames),
    ...(options.ignoresCollations
      ? []
      : orders.map((text) => `${text}: use a host like the source's, or --ignore-collations`)),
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
    ...orders.map((text) => `${text}: REINDEX in each branch, and after a promotion`),
    ...named('unlogged tables and sequences are not in the WAL, and are empty here', survey.unlogged),
    ...named(
      'foreign servers of a branch connect to the same hosts as those of the source',
      found.foreignServers,
    ),
    ...found.warnings,
  ];
  return { major, superuser, tablespaces: survey.tablespaces, running, warnings };
}

async function describe(client: pg.Client): Promise<{ server: Server; major: Major }> {
  const { rows } = await client.query<{ server_version_num: string }>('show server_version_num');
  const version = Math.floor(Number(rows[0]!.server_version_num) / 10_000);
  const major = majorWith('postgresMajor', version);
  if (!major)
    assertNoObstacles([
      notYetSupported(version) ??
        `it has PostgreSQL ${version}, and not ${MAJORS_TEXT}: use logical replication`,
    ]);
  return { server: (await client.query<Server>(SERVER)).rows[0]!, major: major! };
}

/** PostgreSQL must not be able to choose the follower as a synchronous standby. */
export function synchronousObstacles(standbyNames: string): string[] {
  if (!mayWaitForFollower(standbyNames)) return [];
  return [
    `with synchronous_standby_names = '${standbyNames}' its commits could wait for us: list its standbys by name`,
  ];
}

/** Throws FOLLOW_OBSTACLE unless the list is empty. */
export function assertNoObstacles(obstacles: readonly string[]): void {
  refuseFor(obstacles, 'FOLLOW_OBSTACLE', 'cannot follow the source');
}
