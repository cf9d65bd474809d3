/**
 * What an upgrade does not keep, and what must be rebuilt after it: a query that finds each kind, and its message.
 * The tests compare all catalogs before and after an upgrade, to find any other kind.
 */
import { printable } from '../../base/printable.js';
import type { Major } from '../../engine/majors.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { sql } from '../computes/wire-sql.js';

/** Objects that an upgrade does not keep as they are, or that need work after it. */
export interface UpgradeCaution {
  readonly kind:
    | 'reindex'
    | 'text-search-values'
    | 'unicode'
    | 'invalid-index'
    | 'disabled-trigger'
    | 'extended-statistics'
    | 'system-table'
    | 'system-object'
    | 'system-change'
    | 'predefined-role';
  /** Null: they belong to the whole cluster. */
  readonly database: string | null;
  /** Their names, quoted where SQL needs it. */
  readonly objects: readonly string[];
  /** What happens to them, and what to do. */
  readonly message: string;
}

type Kind = UpgradeCaution['kind'];

const MESSAGES: Readonly<Record<Kind, string>> = {
  reindex: 'these indexes can miss rows after the upgrade, until you REINDEX them',
  'text-search-values':
    'the new version may split and fold words in another way, so compute the values of these columns again afterwards',
  unicode:
    'the new version has newer Unicode data, which affects functions such as lower(). If they hold characters that are new in it, REINDEX, refresh or check',
  'invalid-index': 'these invalid indexes are dropped (a REINDEX before the upgrade keeps them)',
  'disabled-trigger': 'the disabled triggers of these constraints are enabled again',
  'extended-statistics': 'the extended statistics of these tables are empty until you ANALYZE them',
  'system-table': 'these tables are dropped with their rows, because they are in a system schema',
  'system-object': 'these objects are dropped, because they are in a system schema (SET SCHEMA keeps them)',
  'system-change': 'changes to these built-in objects are lost, so make them again afterwards',
  'predefined-role': 'these grants between predefined roles are lost, so make them again afterwards',
};

/** Objects that initdb made have an OID below 16384. */
const SYSTEM_SCHEMAS = `select oid from pg_namespace where oid < 16384 and nspname in ('pg_catalog', 'information_schema')`;
const SCHEMA_COLUMNS = {
  pg_class: 'relnamespace',
  pg_type: 'typnamespace',
  pg_proc: 'pronamespace',
  pg_operator: 'oprnamespace',
  pg_opfamily: 'opfnamespace',
  pg_opclass: 'opcnamespace',
  pg_collation: 'collnamespace',
  pg_conversion: 'connamespace',
  pg_ts_config: 'cfgnamespace',
  pg_ts_dict: 'dictnamespace',
  pg_ts_parser: 'prsnamespace',
  pg_ts_template: 'tmplnamespace',
};
const IS_TABLE = `tableoid = 'pg_class'::regclass and oid in (select oid from pg_class where relkind in ('r', 'p'))`;

/** pg_dump leaves these out, unless they belong to an extension. Parts of other objects are not listed. */
const IN_SYSTEM_SCHEMAS = `(${Object.entries(SCHEMA_COLUMNS)
  .map(
    ([table, schema]) =>
      `select tableoid, oid from ${table} where oid >= 16384 and ${schema} in (${SYSTEM_SCHEMAS})`,
  )
  .join(' union all ')}) o where not exists (
    select from pg_depend where classid = o.tableoid and objid = o.oid and deptype in ('e', 'i', 'a')
      and refclassid <> 'pg_namespace'::regclass)`;

/** Only a user writes to the built-in rows of these catalogs. */
const CONSTANT_CATALOGS = [
  'pg_am',
  'pg_amop',
  'pg_amproc',
  'pg_cast',
  'pg_conversion',
  'pg_opclass',
  'pg_opfamily',
  'pg_ts_config',
  'pg_ts_dict',
  'pg_ts_parser',
  'pg_ts_template',
];

/**
 * Rows of built-in objects that were written after initdb, whose last steps make information_schema and PL/pgSQL. Privileges
 * in pg_catalog are kept, so a function or type that has any of its own is not listed. A large object can have any OID.
 */
const SYSTEM_CHANGES = `with written(classid, objid, xid) as (
    select 'pg_ts_config'::regclass::oid, mapcfg, xmin from pg_ts_config_map
    ${CONSTANT_CATALOGS.map((catalog) => `union all select tableoid, oid, xmin from ${catalog}`).join(' ')}
    union all select tableoid, oid, xmin from pg_language where not lanispl
    union all select tableoid, oid, xmin from pg_operator where greatest(oprcom, oprnegate) < 16384
    union all select tableoid, oid, xmin from pg_type where typacl is null
    union all select 'pg_proc'::regclass, aggfnoid, xmin from pg_aggregate
    union all select 'pg_class'::regclass, ev_class, xmin from pg_rewrite
    union all select classoid, objoid, xmin from pg_description
      where classoid not in ('pg_namespace'::regclass, 'pg_largeobject'::regclass)
    union all select tableoid, oid, xmin from pg_proc where proacl is null
    union all select tableoid, oid, xmin from pg_namespace where nspname = 'information_schema'
    union all select tableoid, oid, xmin from pg_class where relkind = 'v' and relnamespace = to_regnamespace('information_schema'))
  select distinct type || ' ' || identity from written, pg_identify_object(classid, objid, 0)
  where objid < 16384 and xid::text::bigint > (
    select max(xmin::text::bigint) from pg_depend where objid < 16384 and classid = 'pg_language'::regclass)`;

const OF_DATABASE: readonly (readonly [Kind, string])[] = [
  [
    'invalid-index',
    `select oid::regclass::text from pg_index join pg_class on oid = indexrelid
     where not (indisvalid and indisready) and relkind = 'i' and relpersistence <> 't' and relnamespace <> 'pg_toast'::regnamespace`,
  ],
  [
    'disabled-trigger',
    `select distinct identity from pg_trigger, pg_identify_object('pg_constraint'::regclass, tgconstraint, 0)
     where tgisinternal and tgconstraint <> 0 and tgenabled <> 'O'`,
  ],
  [
    'extended-statistics',
    'select distinct stxrelid::regclass::text from pg_statistic_ext join pg_statistic_ext_data on stxoid = oid',
  ],
  ['system-table', `select oid::regclass::text from ${IN_SYSTEM_SCHEMAS} and ${IS_TABLE}`],
  [
    'system-object',
    `select (select type || ' ' || identity from pg_identify_object(tableoid, oid, 0))
     from ${IN_SYSTEM_SCHEMAS} and not (${IS_TABLE})`,
  ],
  ['system-change', SYSTEM_CHANGES],
];

const PREDEFINED_ROLES = `select format('%s to %s', roleid::regrole, member::regrole) from pg_auth_members
  where oid >= 16384 and roleid::regrole::text ~ '^pg_' and member::regrole::text ~ '^pg_'`;

/** template0 is compared with what initdb makes, because its row is also written by VACUUM and by pg_upgrade. */
const SHARED_CHANGES = `select 'database template0' from pg_database d where datname = 'template0' and (
    exists (select from pg_db_role_setting where setdatabase = d.oid)
    or (datdba, datistemplate, datconnlimit, shobj_description(oid, 'pg_database'), datacl) is distinct from
      (10, true, -1, 'unmodifiable empty database',
       array[makeaclitem(0, 10, 'connect', false), makeaclitem(10, 10, 'create, temporary, connect', false)]))
  union all select 'role ' || rolname from pg_roles where rolname ~ '^pg_' and shobj_description(oid, 'pg_authid') is not null`;

/** A partition's index is named, and not its parent's, which has no pages. */
const INDEXES = `select oid::regclass::text from pg_index join pg_class on oid = indexrelid
  where oid >= 16384 and relkind = 'i' and relpersistence = 'p' and indisvalid`;
const inExtensions = (catalog: string, names: readonly string[]): string =>
  `select objid from pg_depend join pg_extension e on e.oid = refobjid
   where refclassid = e.tableoid and classid = '${catalog}'::regclass and deptype = 'e' and extname = any ('{${names.join()}}')`;
/** Whether a stored expression calls one of the functions that a query returns, directly or by an operator. */
const calls = (expression: string, functions: string): string =>
  `exists (select from regexp_matches(${expression}, ':(?:op)?funcid ([0-9]+)', 'g') id where id[1]::oid in (${functions}))`;
const ofDatabase = (test: string): string =>
  `(select ${test} from pg_database where datname = current_database())`;
const IS_LIBC = ofDatabase(`datlocprovider = 'c'`);
const TEXT_SEARCH_TYPES = `'{tsvector,tsquery}'::regtype[]::oid[]`;
/** Those, and the domains, arrays, composites and ranges that contain them at any depth. */
const WITH_TEXT_SEARCH = `with recursive part(whole, part) as (
    select oid, typbasetype from pg_type union all select oid, typelem from pg_type
    union all select reltype, atttypid from pg_attribute join pg_class c on c.oid = attrelid
    union all select unnest(array[rngtypid, rngmultitypid]), rngsubtype from pg_range
  ), found(id) as (select unnest(${TEXT_SEARCH_TYPES}) union select whole from part join found on part = id)
  table found`;

/** 18.0: text search and pg_trgm use the database's locale provider. 18.2: so does ltree, for whole characters. */
const LTREE_CHANGES = `(not (${IS_LIBC} and ${ofDatabase('pg_encoding_max_length(encoding) = 1')})
  and exists (select from pg_extension where extname = 'ltree'))`;
/** These use neither text search, nor pg_trgm or ltree. */
const UNAFFECTED_EXTENSIONS = [
  'bloom',
  'btree_gin',
  'btree_gist',
  'citext',
  'cube',
  'earthdistance',
  'fuzzystrmatch',
  'hstore',
  'intarray',
  'isn',
  'pgcrypto',
  'postgis',
  'seg',
  'uuid-ossp',
  'vector',
];
/** The functions or operator classes that are not built in, except those of these extensions. A body can call anything. */
const ownExcept = (catalog: string, extensions: readonly string[]): string =>
  `select oid from ${catalog} where oid >= 16384 and oid not in (${inExtensions(catalog, extensions)})
     and not (${IS_LIBC} and oid in (${inExtensions(catalog, ['pg_trgm'])}))`;
const mayFoldDifferently = (catalog: string): string =>
  `${ownExcept(catalog, UNAFFECTED_EXTENSIONS)} and (not ${IS_LIBC} or ${LTREE_CHANGES})`;
const TEXT_SEARCH_FUNCTIONS = `select oid from pg_proc where (prorettype = any (${TEXT_SEARCH_TYPES}) or proname ~ '^ts_')`;

/** `functions` and `classes` return the OIDs of those that change. `hasNewLexemes`: whether stored text search values do. */
const afterChangeOf = (functions: string, classes: string, hasNewLexemes: string): typeof OF_DATABASE => [
  [
    'reindex',
    `${INDEXES} and (indclass::oid[] && array(${classes}) or ${calls('concat(indexprs, indpred)', functions)})`,
  ],
  [
    'text-search-values',
    `select format('%s.%I', attrelid::regclass, attname) from pg_attribute join pg_class c on c.oid = attrelid
       left join pg_attrdef on adrelid = attrelid and adnum = attnum
     where relkind in ('r', 'm') and relpersistence = 'p' and (${hasNewLexemes} and atttypid in (${WITH_TEXT_SEARCH})
       or attgenerated = 's' and ${calls('adbin::text', functions)})`,
  ],
];

/** From the sections "Migration" of each version's release notes, with those of its minor releases. */
const RELEASE_NOTES: Readonly<Record<number, typeof OF_DATABASE>> = {
  18: afterChangeOf(
    `${mayFoldDifferently('pg_proc')} union all ${TEXT_SEARCH_FUNCTIONS} and not ${IS_LIBC}`,
    `${mayFoldDifferently('pg_opclass')}
     union all select oid from pg_opclass where not ${IS_LIBC} and opcintype = any (${TEXT_SEARCH_TYPES})`,
    `not ${IS_LIBC}`,
  ),
  // Several stemmers change, the English one too, and so does fuzzystrmatch. Parsing uses the database's locale provider.
  19: afterChangeOf(
    `${ownExcept('pg_proc', [...UNAFFECTED_EXTENSIONS.filter((name) => name !== 'fuzzystrmatch'), 'ltree'])}
     union all ${TEXT_SEARCH_FUNCTIONS}`,
    `${ownExcept('pg_opclass', [...UNAFFECTED_EXTENSIONS, 'ltree'])} and not ${IS_LIBC}`,
    'true',
  ),
};

/** The indexes that compare text by an ICU locale, with that locale. */
export const ICU_INDEXES = `select name, locale from (
    select oid, colllocale from pg_collation where collprovider = 'i'
    union all select '"default"'::regcollation, datlocale from pg_database where datname = current_database() and datlocprovider = 'i'
  ) c(id, locale), lateral (${INDEXES} and id = any (indcollation::oid[])) i(name) order by 1`;

/** A list, which is empty if `objects` is. */
export function cautionOf(kind: Kind, database: string | null, objects: readonly string[]): UpgradeCaution[] {
  return objects.length === 0 ? [] : [{ kind, database, objects, message: MESSAGES[kind] }];
}

/** Of the session's database, for an upgrade between these major versions. Throws SQL_FAILED. */
export async function databaseCautions(
  wire: Wire,
  database: string,
  { from, to }: { readonly from: Major; readonly to: Major },
): Promise<UpgradeCaution[]> {
  const notes = Object.entries(RELEASE_NOTES).flatMap(([major, checks]) =>
    from.postgresMajor < Number(major) && Number(major) <= to.postgresMajor ? checks : [],
  );
  const checks = [...notes, ...OF_DATABASE].filter(
    ([kind]) => kind !== 'extended-statistics' || !to.keepsExtendedStatistics,
  );
  const cautions: UpgradeCaution[] = [];
  for (const [kind, ofKind] of Map.groupBy(checks, ([one]) => one)) {
    const query = ofKind.map(([, text]) => `(${text})`).join(' union ');
    cautions.push(...cautionOf(kind, database, await namesFrom(wire, query)));
  }
  return cautions;
}

/** Throws SQL_FAILED. */
export async function clusterCautions(wire: Wire): Promise<UpgradeCaution[]> {
  return [
    ...cautionOf('predefined-role', null, await namesFrom(wire, PREDEFINED_ROLES)),
    ...cautionOf('system-change', null, await namesFrom(wire, SHARED_CHANGES)),
  ];
}

export function cautionText({ database, objects, message }: UpgradeCaution): string {
  return printable(`${database === null ? '' : `database "${database}": `}${message}: ${objects.join(', ')}`);
}

async function namesFrom(wire: Wire, query: string): Promise<string[]> {
  return (await sql(wire, query)).map(([name]) => name!).sort();
}
