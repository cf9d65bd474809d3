/** What the source's catalogs say about its tables, and whether they have changed. The queries work from PostgreSQL 14 on. */
import { FOLLOWER_SLOT_PREFIX } from '../../engine/control/slots.js';
import { someNames, type Exclusions } from '../../engine/copies/logical-state.js';
import { expressionOf, serviceOf, type Service } from './services.js';
import { identifier, literal, type Session } from './session.js';

/** The part of the source that is followed. */
export interface Scope {
  /** The name of the slot, with which those of the publications begin. */
  readonly name: string;
  readonly exclusions: Exclusions;
  readonly service: Service;
  /** Ours. It takes over what the service's roles own. */
  readonly role: string;
  readonly encoding: string;
  /** The patterns of all that is excluded; those of tables are of a schema and a name. */
  readonly schemas: readonly string[];
  readonly tables: readonly (readonly [string, string])[];
}

export async function scopeOf(source: Session, name: string, exclusions: Exclusions): Promise<Scope> {
  const service = await serviceOf(source);
  const [role, encoding] = (await source.query('select session_user, getdatabaseencoding()'))[0]!;
  const schemas = [...exclusions.schemas, ...service.schemas, `${FOLLOWER_SLOT_PREFIX}*`];
  const tables = exclusions.tables.map(split);
  return { name, exclusions, service, role: role!, encoding: encoding!, schemas, tables };
}

export function split(pattern: string): [schema: string, name: string] {
  const dot = pattern.indexOf('.');
  return dot < 0 ? ['*', pattern] : [pattern.slice(0, dot), pattern.slice(dot + 1)];
}

/** A condition: this column has a name that matches one of the patterns. */
export const like = (column: string, patterns: readonly string[]): string =>
  `${column} ~ ${literal(expressionOf(patterns))}`;

/** A condition: this column names one of the service's roles. */
export const isServiceRole = (column: string, { service, role }: Scope): string =>
  `(${like(column, service.roles)} and ${column} <> ${literal(role)})`;

/** The constraint whose index finds the rows of table `c`. Any other index could be dropped CONCURRENTLY, unguarded. */
const KEY = `from pg_index i join pg_constraint k on k.conindid = i.indexrelid and k.conrelid = c.oid and k.contype in ('p', 'u')
  where i.indrelid = c.oid and i.indisvalid and i.indimmediate
    and case c.relreplident when 'i' then i.indisreplident when 'n' then false else i.indisprimary end`;
const COLUMNS = 'from pg_attribute a where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped';

/** A condition: equal values of column `a` are identical. 1.0 and 1.00 are not, nor are two spellings in a citext. */
const IS_EXACT = `((a.atttypid = any ('{bool,int2,int4,int8,oid,uuid,date,time,timestamp,timestamptz,bytea,text,varchar}'::regtype[])
    or a.atttypid = any ('{numeric,bpchar}'::regtype[]) and a.atttypmod >= 0
    or exists (select from pg_enum where enumtypid = a.atttypid))
  and not exists (select from pg_collation where oid = a.attcollation and not collisdeterministic))`;

/**
 * A condition: table `c` can be published without making an UPDATE fail, at the source or here. PostgreSQL 18 refuses one
 * if the replica identity has a generated column. Without a key, rows are found by comparing all columns.
 */
export const CAN_STREAM = `(c.relkind = 'r' and c.relpersistence = 'p' and case c.relreplident
  when 'f' then not exists (select ${COLUMNS} and a.attgenerated <> '')
    and (exists (select ${KEY}) or not exists (select ${COLUMNS} and not ${IS_EXACT}))
  else exists (select ${KEY} and not exists (select ${COLUMNS} and a.attgenerated <> '' and a.attnum = any (k.conkey))) end)`;

export interface Relation {
  readonly oid: number;
  /** r: table; p: partitioned table; m: materialized view; S: sequence. */
  readonly kind: 'r' | 'p' | 'm' | 'S';
  /** Qualified and quoted, as are `columns`. */
  readonly name: string;
  /** Its schema and name as pgoutput sends them, in hexadecimal. */
  readonly sentName: string;
  /** Without generated ones. */
  readonly columns: readonly string[];
  /** The stored generated columns, which main computes itself. */
  readonly generated: readonly string[];
  readonly bytes: number;
  readonly isPublished: boolean;
  readonly canStream: boolean;
  readonly isOwned: boolean;
  readonly isReadable: boolean;
  readonly hasHiddenRows: boolean;
  readonly isUnlogged: boolean;
  readonly isPopulated: boolean;
  readonly isDescending: boolean;
  /**
   * Changes whenever the stream may not continue the table's rows, even if its definition looks as before: each ALTER of a
   * column writes a new version of its row in pg_attribute, and each new name one of the table's row in pg_type.
   */
  readonly stamp: string;
}

export const isStreamed = (table: Relation): boolean => table.isPublished && table.canStream;

export function readRelations(source: Session, scope: Scope): Promise<Relation[]> {
  const named = scope.tables.map(
    ([schema, name]) => `${like('nspname', [schema])} and ${like('relname', [name])}`,
  );
  return source.objects<Relation>(`with recursive excluded (oid) as (
      select c.oid from pg_class c join pg_namespace n on n.oid = relnamespace where ${[...named, 'false'].join(' or ')}
      union select inhrelid from pg_inherits join excluded on inhparent = oid)
    select c.oid::int8, relkind as kind, format('%I.%I', nspname, relname) as name,
      encode(convert_to(nspname, getdatabaseencoding()), 'hex') || '00' ||
        encode(convert_to(relname, getdatabaseencoding()), 'hex') || '00' as "sentName",
      array(select quote_ident(attname) ${COLUMNS} and attgenerated = '' order by attnum) as columns,
      array(select quote_ident(attname) ${COLUMNS} and attgenerated = 's' order by attnum) as generated,
      8192 * (relpages + coalesce((select relpages from pg_class t where t.oid = c.reltoastrelid), 0)::int8) as bytes,
      r.oid is not null as "isPublished", ${CAN_STREAM} as "canStream", pg_has_role(relowner, 'usage') as "isOwned",
      has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select') is not false as "isReadable",
      row_security_active(c.oid) as "hasHiddenRows", relpersistence = 'u' as "isUnlogged", relispopulated as "isPopulated",
      exists (select from pg_sequence where seqrelid = c.oid and seqincrement < 0) as "isDescending",
      concat_ws(' ', r.oid, relreplident, (select xmin from pg_type where oid = reltype),
        (select string_agg(k.oid || k.conname::text, ',') ${KEY}),
        (select string_agg(xmin::text, ',' order by attnum) from pg_attribute where attrelid = c.oid and attnum > 0)) as stamp
    from pg_class c join pg_namespace n on n.oid = relnamespace
      left join pg_publication_rel r
        on prrelid = c.oid and prpubid = (select oid from pg_publication where pubname = ('${scope.name}_' || c.oid)::name)
    where relkind in ('r', 'p', 'm', 'S') and c.oid >= 16384 and relpersistence <> 't' and nspname <> 'information_schema'
      and not ${like('nspname', scope.schemas)} and c.oid not in (table excluded)
      and not exists (select from pg_depend where classid = c.tableoid and objid = c.oid
        and (deptype = 'e' or deptype = 'i' and relkind = 'S' and refobjid in (table excluded)))
    order by bytes, name`);
}

/** Says what our role cannot read in full, and what to do about it. */
export async function readingObstacles(
  source: Session,
  relations: readonly Relation[],
  { role }: Scope,
): Promise<string[]> {
  const names = (is: (one: Relation) => boolean): string =>
    someNames(relations.filter(is).map(({ name }) => name));
  const unreadable = names(({ kind, isReadable }) => kind !== 'm' && !isReadable);
  const hidden = names(({ kind, hasHiddenRows }) => kind === 'r' && hasHiddenRows);
  const objects = await source.value(`select nullif(count(*), 0) from pg_largeobject_metadata
    where not pg_has_role(lomowner, 'usage') and not current_setting('lo_compat_privileges')::bool and not exists (
      select from aclexplode(lomacl) where privilege_type = 'SELECT' and (grantee = 0 or pg_has_role(grantee, 'usage')))`);
  const us = identifier(role);
  return [
    unreadable &&
      `role ${us} cannot read ${unreadable}: run GRANT pg_read_all_data TO ${us}, or exclude them`,
    hidden && `row security would hide rows of ${hidden}: run ALTER ROLE ${us} BYPASSRLS, or exclude them`,
    objects && `role ${us} cannot read ${objects} large objects: grant it the roles that own them`,
  ].filter((line): line is string => Boolean(line));
}

/** Catalogs with the column that names their relation. */
const OF_RELATIONS = {
  pg_attribute: 'attrelid',
  pg_attrdef: 'adrelid',
  pg_index: 'indrelid',
  pg_trigger: 'tgrelid',
  pg_rewrite: 'ev_class',
  pg_policy: 'polrelid',
  pg_inherits: 'inhrelid',
  pg_sequence: 'seqrelid',
  pg_foreign_table: 'ftrelid',
  pg_statistic_ext: 'stxrelid',
  pg_publication_rel: 'prrelid',
};
const OF_SCHEMAS = {
  pg_namespace: 'oid',
  pg_type: 'typnamespace',
  pg_proc: 'pronamespace',
  pg_constraint: 'connamespace',
  pg_collation: 'collnamespace',
  pg_operator: 'oprnamespace',
};
const OF_DATABASE =
  `pg_enum pg_extension pg_default_acl pg_cast pg_opclass pg_opfamily pg_amop pg_amproc pg_am pg_conversion
  pg_language pg_transform pg_ts_config pg_ts_config_map pg_ts_dict pg_ts_parser pg_ts_template pg_event_trigger
  pg_foreign_server pg_foreign_data_wrapper pg_publication pg_auth_members pg_db_role_setting`.split(/\s+/);

/**
 * A number that changes with any definition, role or privilege; not with temporary objects, TRUNCATE or VACUUM. It is
 * made of the transactions that wrote the catalogs' rows, so a change that was undone still shows.
 */
export async function readFingerprint(source: Session, scope: Scope): Promise<string> {
  const versions = (catalog: string, where = 'true'): string =>
    `select xmin::text from ${catalog} where ${where}`;
  const parts = [
    `select row(oid, relname, relnamespace, relowner, relacl, reloptions, relam, relrowsecurity, relforcerowsecurity,
      relreplident, relpersistence, relispopulated, reloftype)::text from relations`,
    'select r::text from pg_roles r',
    'select row(datdba, datacl)::text from pg_database where datname = current_database()',
    versions('pg_description', 'objoid >= 16384 or objoid in (table schemas)'),
    versions(
      'pg_depend',
      "classid = 'pg_class'::regclass and objid in (select oid from relations where relkind = 'S')",
    ),
    ...Object.entries(OF_RELATIONS).map(([name, column]) =>
      versions(name, `${column} in (select oid from relations)`),
    ),
    ...Object.entries(OF_SCHEMAS).map(([name, column]) => versions(name, `${column} in (table schemas)`)),
    ...OF_DATABASE.map((name) => versions(name)),
  ];
  return (await source.value(`with schemas as (select oid from pg_namespace
        where nspname !~ '^pg_' and nspname <> 'information_schema' and not ${like('nspname', scope.schemas)}),
      relations as (select * from pg_class where relnamespace in (table schemas))
    select sum(hashtextextended(part collate "C", 0)) from (${parts.join(' union all ')}) parts (part)`))!;
}
