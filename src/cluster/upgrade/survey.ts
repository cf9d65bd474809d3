/** What an upgrade must know of the old database. It asks a private server on a copy, so main need not be awake. */
import { LIBC_LOCALE, libraryName } from '../../postgres/inventory.js';
import type { Query, UsedLocale } from '../../postgres/needs.js';
import { HAS_VERSIONS } from '../../postgres/type-versions.js';
import type { Major } from '../../engine/majors.js';
import type { DefaultServer } from '../../pgwire/client/options.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { inSession } from '../computes/own-session.js';
import { objectsFrom, sql, stopConverting } from '../computes/wire-sql.js';
import { column, readServer, type Database, type SurveyedDatabase } from '../survey.js';
import { clusterCautions, databaseCautions, ICU_INDEXES, type UpgradeCaution } from './cautions.js';
import { readLeftOut, type LeftOut } from './left-out.js';

export interface Survey {
  /** The role that initdb created, which pg_upgrade must connect as. */
  readonly installUser: string;
  readonly prepared: readonly string[];
  readonly subscriptions: readonly string[];
  /** Each NAME=VALUE of a role or a database, with the beginning of the statement that changes it. */
  readonly sessionSettings: readonly { readonly setting: string; readonly alter: string }[];
  /** The modules that settings load. */
  readonly preloaded: readonly string[];
  /** Those that accept connections. */
  readonly databases: readonly DatabaseSurvey[];
  readonly leftOut: LeftOut;
  readonly cautions: readonly UpgradeCaution[];
}

export interface DatabaseSurvey extends Omit<SurveyedDatabase, 'locales'> {
  /** The modules of C functions that belong to no extension. */
  readonly libraries: readonly string[];
  /** A minor release has given its columns versions, which an earlier pg_upgrade cannot keep. */
  readonly hasColumnVersions?: boolean;
  /** The version of each ICU locale that is in use. */
  readonly collations: Readonly<Record<string, string>>;
  readonly icuIndexes: readonly { readonly name: string; readonly locale: string }[];
  /** The files that pg_dump may read: catalogs and sequences. */
  readonly catalogFiles: readonly string[];
  /** The files that pg_upgrade has to take over as they are. */
  readonly dataFiles: readonly string[];
}

const PRELOADED = `select btrim(library, ' "') from pg_settings, string_to_table(reset_val, ',') library
  where name in ('shared_preload_libraries', 'session_preload_libraries')`;
const SESSION_SETTINGS = `select unnest(setconfig) as setting,
    concat('ALTER ROLE ', coalesce(nullif(setrole, 0)::regrole::text, 'ALL'), ' IN DATABASE ' || quote_ident(datname)) as alter
  from pg_db_role_setting left join pg_database d on d.oid = setdatabase`;
const LIBRARIES = `select distinct probin from pg_proc p where oid >= 16384 and probin is not null
  and not exists (select from pg_depend where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e')`;

/** The relations whose files pg_upgrade links: users' tables, the large objects, their TOAST tables and valid indexes. */
const FILES = `with own as (
    select oid, reltoastrelid from pg_class where relkind in ('r', 'm') and (oid = 'pg_largeobject'::regclass
      or oid >= 16384 and relnamespace::regnamespace::text not in ('pg_catalog', 'information_schema'))
  ), heap(oid) as (select oid from own union select reltoastrelid from own)
  select pg_relation_filepath(c.oid), coalesce(indisvalid and indisready, true), coalesce(indrelid, c.oid) in (table heap)
  from pg_class c left join pg_index on indexrelid = c.oid
  where relkind in ('r', 'm', 't', 'i', 'S') and relpersistence <> 't'`;

interface Session {
  readonly wire: Wire;
  readonly query: Query;
}

/** Throws SQL_FAILED, PSQL_CONNECT. */
export async function surveyOf(server: DefaultServer, from: Major, to: Major): Promise<Survey> {
  const found = await readServer({
    inSession: <T>(database: Database | null, work: (session: Session) => Promise<T>) =>
      inSession(server, database?.name ?? null, async (wire) => {
        // Such names may be any bytes, which the server would refuse to send as UTF-8.
        if (database === null || database.encoding === 'SQL_ASCII') await stopConverting(wire);
        return work({ wire, query: (text) => objectsFrom(wire, text) });
      }),
    ofServer: async ({ wire, query }) => ({
      prepared: await column(query, 'select gid from pg_prepared_xacts order by 1'),
      subscriptions: await column(query, 'select subname from pg_subscription order by 1'),
      sessionSettings: await query<Survey['sessionSettings'][number]>(SESSION_SETTINGS),
      preloaded: (await column(query, PRELOADED)).map(libraryName),
      leftOut: await readLeftOut(wire, from),
      cautions: await clusterCautions(wire),
    }),
    async ofDatabase({ wire, query }, { name }) {
      const files = await sql(wire, FILES);
      return {
        libraries: (await column(query, LIBRARIES)).map(libraryName),
        hasColumnVersions: (await query<{ so: boolean }>(HAS_VERSIONS))[0]!.so,
        icuIndexes: await query<DatabaseSurvey['icuIndexes'][number]>(ICU_INDEXES),
        catalogFiles: files.flatMap(([file, , isData]) => (isData === 'f' ? file! : [])),
        dataFiles: files.flatMap(([file, isValid, isData]) =>
          isData === 't' && isValid === 't' ? file! : [],
        ),
        cautions: await databaseCautions(wire, name, { from, to }),
      };
    },
    inExpressions: true,
  });
  return {
    ...found,
    installUser: found.superuser.name,
    databases: found.databases.map((one) => ({ ...one, collations: icuVersions(one.locales) })),
    cautions: [found, ...found.databases].flatMap(({ cautions }) => cautions),
  };
}

function icuVersions(locales: readonly UsedLocale[]): Record<string, string> {
  const ofIcu = locales.filter(({ name }) => !name.startsWith(LIBC_LOCALE));
  return Object.fromEntries(ofIcu.map(({ name, actual }) => [name, actual!]));
}
