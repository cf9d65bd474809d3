/**
 * `aurora import --check`: finds which parts of a PostgreSQL server an import would copy, change or leave
 * behind. It only reads, from a data directory or through a session, so the server may be running.
 */
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { namedFiles, type PlacedValue } from '../../compute/files/named-files.js';
import { giveTo, type PgInstall } from '../../compute/postgres/install.js';
import { FIXED_VALUES } from '../../compute/postgres/settings.js';
import { withoutEffect } from '../../compute/settings/without-effect.js';
import { assertSupportedCluster, parseControlFile } from '../../engine/control/index.js';
import { isDbError } from '../../engine/errors.js';
import { DEFAULT_MAJOR, MAJORS_TEXT, majorWith } from '../../engine/majors.js';
import { findDirectories, list, readOptional, refusal } from '../../storage/import/import-source.js';
import { checkAdoptedSettings } from './import-checks.js';
import { extensionsIn, unloggedRelations } from './source-catalogs.js';

export interface ImportSurvey {
  /** PostgreSQL's major version. */
  version: string;
  /** Reasons why an import would fail, or give a cluster that does not work. */
  obstacles: string[];
  slots: string[];
  /** Unlogged sequences, and unlogged tables with pages, as database.schema.name. */
  unlogged: string[];
  /** Directories of the tablespaces outside the data directory. */
  tablespaces: string[];
  checksums: boolean;
  settingsWithoutEffect: string[];
  /** `installed`: in the PostgreSQL that the cluster would use; null when that has no pg_config to ask. */
  extensions: { name: string; installed: boolean | null }[];
  /** Limits of this survey. */
  notes: string[];
}

type Found = Omit<ImportSurvey, 'extensions' | 'settingsWithoutEffect'> & {
  extensions: string[];
  settings: Iterable<readonly [string, PlacedValue]>;
};

/** Finds the programs that the import would use. */
type FindInstall = (postgresMajor: number) => Promise<PgInstall>;

const isServed = (version: string): boolean => majorWith('postgresMajor', Number(version)) !== undefined;

const otherVersion = (version: string): string =>
  `import takes PostgreSQL ${MAJORS_TEXT}, not ${version}: run pg_upgrade first, or move by pg_dump or logical replication (docs/MOVING.md)`;

/** Throws IMPORT_NOT_A_CLUSTER, IMPORT_TABLESPACE. */
export async function surveyDirectory(dataDir: string, find: FindInstall): Promise<ImportSurvey> {
  const version = (await readOptional(path.join(dataDir, 'PG_VERSION')))?.toString().trim();
  const image = await readOptional(path.join(dataDir, 'global', 'pg_control'));
  if (version === undefined || image === null)
    throw refusal(
      'IMPORT_NOT_A_CLUSTER',
      `${dataDir} is not a PostgreSQL data directory`,
      `Give the data directory of PostgreSQL ${MAJORS_TEXT}.`,
    );
  if (!isServed(version))
    throw refusal(
      'IMPORT_NOT_A_CLUSTER',
      otherVersion(version),
      'For the other checks, give a connection string of the running server.',
    );
  const control = parseControlFile(image);
  const install = await find(control.postgresMajor);
  const { directories } = await findDirectories(dataDir, control);
  const links = (await list(path.join(dataDir, 'pg_tblspc'))).filter((entry) => entry.isSymbolicLink());
  const obstacles = ['backup_label', 'recovery.signal', 'standby.signal']
    .filter((name) => existsSync(path.join(dataDir, name)))
    .map((name) => `it is a backup or a standby (${name}): promote it first`);
  const scratch = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-check-'));
  try {
    assertSupportedCluster(control);
    await giveTo(install, scratch);
    await checkAdoptedSettings(install, dataDir, scratch);
  } catch (err) {
    if (!isDbError(err)) throw err;
    obstacles.push([err.message, err.hint].filter(Boolean).join('. '));
  } finally {
    await fs.rm(scratch, { recursive: true, force: true });
  }
  return surveyOf(install, {
    version,
    obstacles,
    slots: (await list(path.join(dataDir, 'pg_replslot'))).map(({ name }) => name),
    unlogged: await unloggedRelations({ dataDir, directories, control }),
    tablespaces: await Promise.all(
      links.map(({ name }) => fs.readlink(path.join(dataDir, 'pg_tblspc', name))),
    ),
    checksums: control.dataChecksumVersion !== 0,
    settings: (await namedFiles(dataDir, {})).values,
    extensions: await extensionsIn({ dataDir, directories }),
    notes: existsSync(path.join(dataDir, 'postmaster.pid'))
      ? [
          'the server may be running: its files lack changes since its last CHECKPOINT, and the import needs it stopped',
        ]
      : [],
  });
}

/**
 * `connect` opens a session in the named database, or by default in the one that the user gave. Throws what
 * `connect` throws.
 */
export async function surveyServer(
  connect: (database?: string) => Promise<pg.Client>,
  find: FindInstall,
): Promise<ImportSurvey> {
  const inDatabase = async (
    database: string | undefined,
    queries: readonly string[],
  ): Promise<string[][]> => {
    const client = await connect(database);
    try {
      const answers: string[][] = [];
      for (const text of queries)
        answers.push((await client.query<[string]>({ text, rowMode: 'array' })).rows.map(([value]) => value));
      return answers;
    } finally {
      await client.end();
    }
  };
  const [[version = ''] = [], [checksums] = [], slots = [], tablespaces = [], settings = [], databases = []] =
    await inDatabase(undefined, [
      "select (current_setting('server_version_num')::int / 10000)::text",
      'show data_checksums',
      'select slot_name from pg_replication_slots where not temporary order by 1',
      "select pg_tablespace_location(oid) from pg_tablespace where pg_tablespace_location(oid) like '/%' order by 1",
      "select name || '=' || current_setting(name) from pg_settings where source = 'configuration file' order by 1",
      'select datname from pg_database where datallowconn order by 1',
    ]);
  const install = await find(isServed(version) ? Number(version) : DEFAULT_MAJOR.postgresMajor);
  const found: Found = {
    version,
    obstacles: isServed(version) ? [] : [otherVersion(version)],
    slots,
    unlogged: [],
    tablespaces,
    checksums: checksums === 'on',
    settings: settings.map((text) => {
      const at = text.indexOf('=');
      return [text.slice(0, at), { value: text.slice(at + 1), where: 'configuration file' }] as const;
    }),
    extensions: [],
    notes: ['settings files and preloaded libraries are checked only when the data directory is given'],
  };
  for (const database of databases)
    try {
      const [unlogged = [], extensions = []] = await inDatabase(database, [
        `select format('%I.%I.%I', current_database(), nspname, relname) from pg_class c join pg_namespace n on n.oid = relnamespace
         where relpersistence = 'u' and relkind in ('r', 'S') and pg_relation_size(c.oid) > 0 order by 1`,
        'select extname from pg_extension',
      ]);
      found.unlogged.push(...unlogged);
      found.extensions.push(...extensions);
    } catch (err) {
      // Managed services have internal databases that customers cannot connect to.
      if (!isDbError(err, 'PSQL_CONNECT')) throw err;
      found.notes.push(`database "${database}" was not checked: ${err.message}`);
    }
  return surveyOf(install, found);
}

async function surveyOf(install: PgInstall, { settings, ...found }: Found): Promise<ImportSurvey> {
  const directory = await extensionDirectory(install);
  const extensions = [...new Set(found.extensions)].sort().map((name) => ({
    name,
    installed: directory === null ? null : existsSync(path.join(directory, `${name}.control`)),
  }));
  const missing = extensions
    .filter(({ installed }) => installed === false)
    .map(
      ({ name }) => `extension ${name} is not in ${directory}: install it (docs/EXTENSIONS.md), or drop it`,
    );
  return {
    ...found,
    obstacles: [...found.obstacles, ...missing],
    // The port is an option of the import.
    settingsWithoutEffect: [...settings].flatMap((one) =>
      one[0] === 'port' ? [] : (withoutEffect([one], FIXED_VALUES) ?? []),
    ),
    extensions,
  };
}

async function extensionDirectory({ bindir }: PgInstall): Promise<string | null> {
  const program = path.join(bindir, 'pg_config');
  if (!existsSync(program)) return null;
  return path.join((await promisify(execFile)(program, ['--sharedir'])).stdout.trim(), 'extension');
}

/** The survey as lines for the user, obstacles last. */
export function surveyLines(survey: ImportSurvey): string[] {
  const named = (what: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${what}: ${names.join(', ')}`];
  const extensions = (installed: boolean | null): string[] =>
    survey.extensions.filter((one) => one.installed === installed).map(({ name }) => name);
  return [
    `comes along: databases, roles, passwords and settings of PostgreSQL ${survey.version}`,
    ...named('comes along: extensions', extensions(true)),
    ...named('comes along, if they are installed here: extensions', extensions(null)),
    ...named('changes: tablespaces move into the volume', survey.tablespaces),
    ...(survey.checksums
      ? ['changes: data checksums are verified, then off; storage nodes have their own']
      : []),
    ...survey.settingsWithoutEffect.map((text) => `changes: ${text}`),
    ...named('stays behind: replication slots, whose consumers must start again', survey.slots),
    ...named('stays behind: contents of unlogged relations (SET LOGGED keeps them)', survey.unlogged),
    ...survey.notes.map((text) => `note: ${text}`),
    ...survey.obstacles.map((text) => `obstacle: ${text}`),
    ...(survey.obstacles.length === 0 ? ['no obstacle was found'] : []),
  ];
}
