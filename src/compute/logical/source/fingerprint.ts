/**
 * Tells whether the source's catalogs have changed, and which objects. It goes by the transactions that wrote their rows,
 * so it needs no event trigger, and a change that was undone still shows.
 */
import { excludedTables, like, type Scope } from './catalog.js';
import type { Session } from '../sessions/session.js';

/** Catalogs with the column that names their relation. */
const OF_RELATIONS = {
  pg_attribute: 'attrelid',
  pg_attrdef: 'adrelid',
  pg_index: 'indrelid',
  pg_constraint: 'conrelid',
  pg_type: 'typrelid',
  pg_trigger: 'tgrelid',
  pg_rewrite: 'ev_class',
  pg_policy: 'polrelid',
  pg_inherits: 'inhrelid',
  pg_sequence: 'seqrelid',
  pg_foreign_table: 'ftrelid',
  pg_statistic_ext: 'stxrelid',
};
/** The kind of object, its catalog, the columns with its name and its schema, and a condition. */
const OF_SCHEMAS = [
  ['schema', 'pg_namespace', 'nspname', 'oid', 'true'],
  ['type', 'pg_type', 'typname', 'typnamespace', 'typrelid = 0 and typarray <> 0'],
  ['function', 'pg_proc', 'proname', 'pronamespace', 'true'],
  ['constraint', 'pg_constraint', 'conname', 'connamespace', 'conrelid = 0'],
  ['collation', 'pg_collation', 'collname', 'collnamespace', 'true'],
  ['operator', 'pg_operator', 'oprname', 'oprnamespace', 'true'],
];
const OF_DATABASE =
  `pg_extension pg_default_acl pg_cast pg_opclass pg_opfamily pg_amop pg_amproc pg_am pg_conversion pg_language
  pg_transform pg_ts_config pg_ts_config_map pg_ts_dict pg_ts_parser pg_ts_template pg_event_trigger pg_foreign_server
  pg_foreign_data_wrapper pg_publication pg_publication_rel pg_auth_members pg_db_role_setting`.split(/\s+/);

/** The rows from which the server prints definitions, each with its relation or else the name of its object. */
const PRINTED = [
  `select whole, null::text, row(oid, relname, relnamespace, relam, relpersistence, reloftype)::text from relations`,
  ...Object.entries(OF_RELATIONS).map(
    ([catalog, column]) =>
      `select whole, null, '${catalog}' || k.xmin::text from ${catalog} k join relations r on r.oid = ${column}`,
  ),
  ...OF_SCHEMAS.map(
    ([kind, catalog, name, schema, where]) =>
      `select null, '${kind} ' || ${name}, xmin::text from ${catalog} where ${schema} in (table schemas) and ${where}`,
  ),
  `select null, 'type ' || typname, e.xmin::text from pg_enum e join pg_type t on t.oid = enumtypid`,
];

/** What pg_dump reads straight from the catalogs. */
const READ = [
  `select row(oid, relowner, relacl, reloptions, relrowsecurity, relforcerowsecurity, relreplident, relispopulated,
    (select reloptions from pg_class t where t.oid = r.reltoastrelid))::text from relations r`,
  'select r::text from pg_roles r',
  'select exists (select from pg_largeobject_metadata)::text',
  `select nspacl::text from pg_namespace where nspname = 'information_schema'`,
  'select row(datdba, datacl)::text from pg_database where datname = current_database()',
  'select row(oid, relacl)::text from pg_class where oid < 16384 and relacl is not null',
  'select xmin::text from pg_proc where oid < 16384 and proacl is not null',
  'select xmin::text from pg_description where objoid >= 16384 or objoid in (table schemas)',
  `select xmin::text from pg_depend where refclassid = 'pg_extension'::regclass and deptype in ('e', 'x')`,
  `select xmin::text from pg_depend
    where classid = 'pg_class'::regclass and objid in (select oid from relations where relkind = 'S')`,
  ...OF_DATABASE.map((catalog) => `select xmin::text from ${catalog}`),
];

/** An index counts as a part of its table. */
const catalogsOf = (scope: Scope): string => `with recursive ${excludedTables(scope)},
  schemas as (select oid from pg_namespace
    where nspname !~ '^pg_' and nspname <> 'information_schema' and not ${like('nspname', scope.schemas)}),
  relations as (select c.*, coalesce(indrelid, oid) as whole from pg_class c left join pg_index on indexrelid = oid
    where relnamespace in (table schemas) and coalesce(indrelid, oid) not in (table excluded)),
  printed (relation, object, part) as (${PRINTED.join(' union all ')})`;

export interface Fingerprint {
  /** Changes with any definition, role or privilege; not with temporary objects, TRUNCATE or VACUUM. */
  readonly definitions: string;
  /** Changes when a table gets a new file. */
  readonly files: string;
}

export async function readFingerprint(source: Session, scope: Scope): Promise<Fingerprint> {
  const read = scope.major < 15 ? READ : [...READ, 'select parname from pg_parameter_acl'];
  const [row] = await source.query(`${catalogsOf(scope)}
    select sum(hashtextextended(part collate "C", 0)), (select sum(relfilenode::int8) from relations where relkind = 'r')
    from (select part from printed union all ${read.join(' union all ')}) parts`);
  return { definitions: row![0]!, files: row![1] ?? '' };
}

export interface Altered {
  /** As in a Trouble. */
  readonly object: string;
  /** Null for what is no relation. */
  readonly relation: { readonly oid: number; readonly name: string; readonly kind: string } | null;
  readonly isDropped: boolean;
}

/** The objects in the snapshot of `reader` that `now` finds altered or dropped. New objects are of no concern. */
export async function alteredSince(reader: Session, now: Session, scope: Scope): Promise<Altered[]> {
  const versions = `${catalogsOf(scope)}, versions as (
    select relation, object, hashtextextended(row(relation, object, part, count(*))::text collate "C", 0) as version
    from printed group by relation, object, part)`;
  const [present, relations] = (
    await now.query(`${versions} select array(select version from versions), array(select oid from pg_class)`)
  )[0]!;
  return reader.objects<Altered>(`${versions} select
      coalesce(object, case relkind when 'S' then 'sequence ' when 'v' then 'view ' when 'c' then 'type '
        when 'm' then 'materialized view ' else 'table ' end || name) as object,
      case when name is not null then json_build_object('oid', c.oid::int8, 'name', name, 'kind', relkind) end as relation,
      coalesce(c.oid <> all ('${relations}'), false) as "isDropped"
    from (select distinct relation, object from versions v
      where not exists (select from unnest('${present}'::int8[]) p where p = v.version)) altered
      left join pg_class c on c.oid = relation left join pg_namespace n on n.oid = relnamespace,
      lateral (select quote_ident(nspname) || '.' || quote_ident(relname)) named (name)
    order by 1`);
}
