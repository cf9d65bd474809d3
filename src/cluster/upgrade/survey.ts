/** What an upgrade must know of the old database. It asks a private server on a copy, so main need not be awake. */
import { libraryName } from '../../compute/postgres/inventory.js';
import type { Major } from '../../engine/majors.js';
import type { DefaultServer } from '../../pgwire/client/options.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { inSession } from '../computes/own-session.js';
import { sql, stopConverting } from '../computes/wire-sql.js';
import { clusterCautions, databaseCautions, ICU_INDEXES, type UpgradeCaution } from './cautions.js';
import { readLeftOut, type LeftOut } from './left-out.js';

export interface Survey {
  /** The role that initdb created, which pg_upgrade must connect as. */
  readonly installUser: string;
  readonly prepared: readonly string[];
  readonly subscriptions: readonly string[];
  /** The modules that settings load. */
  readonly preloaded: readonly string[];
  /** Those that accept connections. */
  readonly databases: readonly DatabaseSurvey[];
  readonly leftOut: LeftOut;
  readonly cautions: readonly UpgradeCaution[];
}

export interface DatabaseSurvey {
  readonly oid: number;
  /** As it is stored, which need not be UTF-8. */
  readonly name: string;
  readonly encoding: string;
  readonly extensions: readonly string[];
  /** The modules of C functions that belong to no extension. */
  readonly libraries: readonly string[];
  /** The version of each ICU locale that is in use. */
  readonly collations: Readonly<Record<string, string>>;
  readonly icuIndexes: readonly { readonly name: string; readonly locale: string }[];
  /** The files that pg_dump may read: catalogs and sequences. */
  readonly catalogFiles: readonly string[];
  /** The files that pg_upgrade has to take over as they are. */
  readonly dataFiles: readonly string[];
}

/** A connection limit of -2 marks a database whose DROP was interrupted. */
const DATABASES =
  'select oid, datname, pg_encoding_to_char(encoding) from pg_database where datallowconn and datconnlimit <> -2 order by datname';
const PRELOADED = `select btrim(library, ' "') from pg_settings, string_to_table(reset_val, ',') library
  where name in ('shared_preload_libraries', 'session_preload_libraries')`;
const LIBRARIES = `select distinct probin from pg_proc p where oid >= 16384 and probin is not null
  and not exists (select from pg_depend where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e')`;
const COLLATIONS = `select colllocale, pg_collation_actual_version(oid) from pg_collation where collprovider = 'i' and oid in (
    select attcollation from pg_attribute union select unnest(indcollation::oid[]) from pg_index
    union select rngcollation from pg_range union select unnest(partcollation::oid[]) from pg_partitioned_table
    union select refobjid from pg_depend where refclassid = 'pg_collation'::regclass)
  union select datlocale, pg_database_collation_actual_version(oid) from pg_database
    where datname = current_database() and datlocprovider = 'i'`;

/** The relations whose files pg_upgrade links: users' tables, the large objects, their TOAST tables and valid indexes. */
const FILES = `with own as (
    select oid, reltoastrelid from pg_class where relkind in ('r', 'm') and (oid = 'pg_largeobject'::regclass
      or oid >= 16384 and relnamespace::regnamespace::text not in ('pg_catalog', 'information_schema'))
  ), heap(oid) as (select oid from own union select reltoastrelid from own)
  select pg_relation_filepath(c.oid), coalesce(indisvalid and indisready, true), coalesce(indrelid, c.oid) in (table heap)
  from pg_class c left join pg_index on indexrelid = c.oid
  where relkind in ('r', 'm', 't', 'i', 'S') and relpersistence <> 't'`;

/** Throws SQL_FAILED, PSQL_CONNECT. */
export function surveyOf(server: DefaultServer, from: Major, to: Major): Promise<Survey> {
  return inSession(server, null, async (wire) => {
    await stopConverting(wire);
    const majors = { from: from.postgresMajor, to: to.postgresMajor };
    const databases: DatabaseSurvey[] = [];
    const cautions = await clusterCautions(wire);
    for (const [oid, name, encoding] of await sql(wire, DATABASES))
      await inSession(server, name!, async (own) => {
        // Its names may be any bytes, which the server would refuse to send as UTF-8.
        if (encoding === 'SQL_ASCII') await stopConverting(own);
        databases.push({ oid: Number(oid), name: name!, encoding: encoding!, ...(await ofDatabase(own)) });
        cautions.push(...(await databaseCautions(own, name!, majors)));
      });
    return {
      installUser: (await column(wire, 'select rolname from pg_authid where oid = 10'))[0]!,
      prepared: await column(wire, 'select gid from pg_prepared_xacts order by 1'),
      subscriptions: await column(wire, 'select subname from pg_subscription order by 1'),
      preloaded: (await column(wire, PRELOADED)).map(libraryName),
      databases,
      leftOut: await readLeftOut(wire, from),
      cautions,
    };
  });
}

async function ofDatabase(wire: Wire): Promise<Omit<DatabaseSurvey, 'oid' | 'name' | 'encoding'>> {
  const files = await sql(wire, FILES);
  return {
    extensions: await column(wire, 'select extname from pg_extension order by 1'),
    libraries: (await column(wire, LIBRARIES)).map(libraryName),
    collations: Object.fromEntries(
      (await sql(wire, COLLATIONS)).map(([locale, version]) => [locale!, version!]),
    ),
    icuIndexes: (await sql(wire, ICU_INDEXES)).map(([name, locale]) => ({ name: name!, locale: locale! })),
    catalogFiles: files.flatMap(([file, , isData]) => (isData === 'f' ? file! : [])),
    dataFiles: files.flatMap(([file, isValid, isData]) => (isData === 't' && isValid === 't' ? file! : [])),
  };
}

async function column(wire: Wire, text: string): Promise<string[]> {
  return (await sql(wire, text)).map(([value]) => value!);
}
