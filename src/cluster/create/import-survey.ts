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
import { giveTo, type PgInstall } from '../../postgres/install.js';
import {
  checkNeeds,
  refuseFor,
  roleNeeds,
  type Findings,
  type Need,
  type Query,
  type UsedLocale,
} from '../../postgres/needs.js';
import { FIXED_VALUES } from '../../compute/postgres/settings.js';
import { versionedColumns, versionObstacles } from '../../postgres/type-versions.js';
import { withoutEffect } from '../../compute/settings/without-effect.js';
import { assertSupportedCluster, parseControlFile } from '../../engine/control/index.js';
import { superuserObstacles } from '../../engine/copies/superuser.js';
import { isDbError } from '../../base/errors.js';
import { DEFAULT_MAJOR, MAJORS_TEXT, majorOf, majorWith, notYetSupported } from '../../engine/majors.js';
import {
  findDirectories,
  list,
  readOptional,
  refusal,
  type SourceCluster,
} from '../../storage/import/import-source.js';
import { column, readServer, type Database, type Server } from '../survey.js';
import { checkAdoptedSettings, superuserOf } from './import-checks.js';
import { checkDirectoryNeeds } from './import-needs.js';
import { extensionsIn, unloggedRelations, versionObstaclesIn } from './source-catalogs.js';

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
  notYetSupported(version) ??
  `import takes PostgreSQL ${MAJORS_TEXT}, not ${version}: run pg_upgrade first, or move by pg_dump or logical replication (docs/migrate/MOVING.md)`;

const SETTINGS = `select name, current_setting(name) as value from pg_settings where source = 'configuration file' order by 1`;
const SLOTS = 'select slot_name from pg_replication_slots where not temporary order by 1';
const TABLESPACES = `select pg_tablespace_location(oid) from pg_tablespace where pg_tablespace_location(oid) like '/%' order by 1`;
const UNLOGGED = `select format('%I.%I.%I', current_database(), nspname, relname) from pg_class c join pg_namespace n on n.oid = relnamespace
  where relpersistence = 'u' and relkind in ('r', 'S') and pg_relation_size(c.oid) > 0 order by 1`;
const FOREIGN_SERVERS = "select format('%I.%I', current_database(), srvname) from pg_foreign_server";
const TRIGRAM_INDEXES = `select distinct format('%I.%s', current_database(), indexrelid::regclass) as name
  from pg_index join pg_opclass on pg_opclass.oid = any (indclass) where opcname in ('gin_trgm_ops', 'gist_trgm_ops')`;

const reindexNote = (text: string): string => `${text}: REINDEX after the import`;

/** `platform`: as in version(), or Node.js's name of a processor. */
export function hasSignedChar(platform: string): boolean {
  return !/\b(aarch64|arm|powerpc|ppc|s390|riscv)/.test(platform) || /apple|windows|msvc/i.test(platform);
}

/** Returns warnings. Throws IMPORT_OBSTACLE. */
export async function assertImportable(
  install: PgInstall,
  source: Pick<SourceCluster, 'dataDir' | 'directories' | 'control'>,
  superuser: string,
): Promise<string[]> {
  const { obstacles, orders, warnings } = await checkDirectoryNeeds(install, source.dataDir, superuser);
  obstacles.push(...(await versionObstaclesIn(source, install.version)));
  const hint = 'Correct it on this host or in the original, and import again.';
  refuseFor(obstacles, 'IMPORT_OBSTACLE', `cannot import ${source.dataDir}`, hint);
  const names = await extensionsIn(source);
  const { missing } = await checkExtensions(install, names);
  return [...missing, ...orders.map(reindexNote), ...warnings, ...trigramNotes(source, names)];
}

/** A data directory does not say which processor has written it. */
function trigramNotes({ control }: Pick<SourceCluster, 'control'>, extensions: readonly string[]): string[] {
  if (majorOf(control).hasCharSignedness || !extensions.includes('pg_trgm')) return [];
  return [
    reindexNote('if the server ran on another kind of processor, the indexes of pg_trgm may miss rows'),
  ];
}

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
      notYetSupported(version)
        ? undefined
        : 'For the other checks, give a connection string of the running server.',
    );
  const control = parseControlFile(image);
  const install = await find(control.postgresMajor);
  const { directories } = await findDirectories(dataDir, control);
  const links = (await list(path.join(dataDir, 'pg_tblspc'))).filter((entry) => entry.isSymbolicLink());
  const obstacles = ['backup_label', 'recovery.signal', 'standby.signal']
    .filter((name) => existsSync(path.join(dataDir, name)))
    .map((name) => `it is a backup or a standby (${name}): promote it first`);
  const extensions = await extensionsIn({ dataDir, directories });
  const notes = trigramNotes({ control }, extensions);
  const scratch = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-check-'));
  try {
    assertSupportedCluster(control);
    await giveTo(install, scratch);
    await checkAdoptedSettings(install, dataDir, scratch);
    const found = await checkDirectoryNeeds(install, dataDir, await superuserOf(dataDir));
    obstacles.push(
      ...found.obstacles,
      ...(await versionObstaclesIn({ dataDir, directories, control }, install.version)),
    );
    notes.push(...found.orders.map(reindexNote), ...found.warnings);
  } catch (err) {
    if (!isDbError(err)) throw err;
    obstacles.push([err.message, err.hint].filter(Boolean).join('. '));
  } finally {
    await fs.rm(scratch, { recursive: true, force: true });
  }
  if (existsSync(path.join(dataDir, 'postmaster.pid')))
    notes.push(
      'the server may be running: its files lack changes since its last CHECKPOINT, and the import needs it stopped',
    );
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
    extensions,
    notes,
  });
}

type Connect = (database?: string) => Promise<pg.Client>;

/**
 * `connect` opens a session in the named database, or by default in the one that the user gave. Throws what
 * `connect` throws.
 */
export async function surveyServer(connect: Connect, find: FindInstall): Promise<ImportSurvey> {
  const { survey, orders, warnings } = await examineServer(connect, find);
  const limit = 'settings files and preloaded libraries are checked only when the data directory is given';
  return { ...survey, notes: [limit, ...warnings, ...orders.map(reindexNote)] };
}

export interface ServerFindings extends Omit<Findings, 'obstacles'> {
  readonly survey: Omit<ImportSurvey, 'notes'>;
  /** The role that initdb made. */
  readonly superuser: string;
  /** As database.name. */
  readonly foreignServers: readonly string[];
}

/** As surveyServer(). `own`: further needs of the server, and its dynamic_library_path. */
export async function examineServer(
  connect: Connect,
  find: FindInstall,
  own: { needs: readonly Need[]; searchPath?: string | undefined } = { needs: [] },
): Promise<ServerFindings> {
  const unchecked: string[] = [];
  const found = await readServer({
    async inSession<T>(database: Database | null, work: (session: { query: Query }) => Promise<T>) {
      const client = await connect(database?.name);
      const query: Query = async <Row>(sql: string) => (await client.query(sql)).rows as Row[];
      return work({ query }).finally(() => client.end());
    },
    ofServer: async ({ query }, { major }) => ({
      ofRoles: major ? await roleNeeds(query) : [],
      values: await query<{ name: string; value: string }>(SETTINGS),
      slots: await column(query, SLOTS),
      tablespaces: await column(query, TABLESPACES),
      checksums: (await column(query, 'show data_checksums'))[0] === 'on',
    }),
    ofDatabase: async ({ query }, _, server) => ({
      unlogged: await column(query, UNLOGGED),
      foreignServers: await column(query, FOREIGN_SERVERS),
      versioned: server.major ? await versionedColumns(query) : [],
      trigrams: hasOtherChar(server) ? await column(query, TRIGRAM_INDEXES) : [],
    }),
    // Managed services have internal databases that customers cannot connect to.
    onRefused: ({ name }, err) => unchecked.push(`database "${name}" was not checked: ${err.message}`),
  });
  const { major, superuser, databases, slots, tablespaces, checksums } = found;
  const inAll = (list: 'extensions' | 'unlogged' | 'foreignServers' | 'trigrams' | 'versioned'): string[] =>
    databases.flatMap((database) => database[list]);
  // What counts is the version that the server sorts by, whichever it has recorded.
  const needOf = (used: UsedLocale): Need => ({ ...used, version: used.isUnsorted ? null : used.actual });
  const ofCollations = databases.flatMap(({ locales }) => locales.map(needOf));
  const needs = [...own.needs, ...found.locales.map(needOf), ...found.ofRoles, ...ofCollations];
  const install = await find((major ?? DEFAULT_MAJOR).postgresMajor);
  const { obstacles, orders, warnings } = await checkNeeds(install, needs, own.searchPath);
  const version = String(found.version);
  obstacles.unshift(...(major ? superuserObstacles(superuser.name, superuser) : [otherVersion(version)]));
  obstacles.push(...versionObstacles(install.version, inAll('versioned')));
  const trigrams = inAll('trigrams').join(', ');
  if (trigrams !== '') orders.push(`this kind of processor sorts trigrams differently, for ${trigrams}`);
  return {
    survey: await surveyOf(install, {
      version,
      slots,
      tablespaces,
      checksums,
      settings: found.values.map(
        ({ name, value }) => [name, { value, where: 'configuration file' }] as const,
      ),
      obstacles,
      unlogged: inAll('unlogged'),
      extensions: inAll('extensions'),
      notes: [],
    }),
    superuser: superuser.name,
    foreignServers: inAll('foreignServers'),
    orders,
    warnings: [...warnings, ...unchecked],
  };
}

/** pg_trgm sorts by the C type char, and only PostgreSQL 18 records whether that was signed. */
function hasOtherChar({ major, superuser }: Server): boolean {
  return (
    major?.hasCharSignedness === false && hasSignedChar(superuser.platform) !== hasSignedChar(process.arch)
  );
}

async function surveyOf(install: PgInstall, { settings, ...found }: Found): Promise<ImportSurvey> {
  const { extensions, missing } = await checkExtensions(install, found.extensions);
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

async function checkExtensions(
  install: PgInstall,
  names: readonly string[],
): Promise<Pick<ImportSurvey, 'extensions'> & { missing: string[] }> {
  const directory = await extensionDirectory(install);
  const extensions = [...new Set(names)].sort().map((name) => ({
    name,
    installed: directory === null ? null : existsSync(path.join(directory, `${name}.control`)),
  }));
  const missing = extensions
    .filter(({ installed }) => installed === false)
    .map(
      ({ name }) =>
        `extension ${name} is not in ${directory}: install it (docs/use/EXTENSIONS.md), or drop it`,
    );
  return { extensions, missing };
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
    ...named('comes along from a stopped data directory: contents of unlogged relations', survey.unlogged),
    ...named('changes: tablespaces move into the volume', survey.tablespaces),
    ...(survey.checksums
      ? ['changes: data checksums are verified, then off; storage nodes have their own']
      : []),
    ...survey.settingsWithoutEffect.map((text) => `changes: ${text}`),
    ...named('stays behind: replication slots, whose consumers must start again', survey.slots),
    ...survey.notes.map((text) => `note: ${text}`),
    ...survey.obstacles.map((text) => `obstacle: ${text}`),
    ...(survey.obstacles.length === 0 ? ['no obstacle was found'] : []),
  ];
}
