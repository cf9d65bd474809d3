/** What the source's catalogs say about its tables. The queries work from PostgreSQL 14 on. */
import { FOLLOWER_SLOT_PREFIX } from '../../../engine/control/slots.js';
import { someNames, type Exclusions } from '../../../engine/copies/logical-state.js';
import type { TableVersion } from '../../../engine/copies/table-positions.js';
import { requoted } from './keywords.js';
import { expressionOf, serviceOf, type Service } from './services.js';
import { identifier, literal, textArray, type Session } from '../sessions/session.js';

/** The part of the source that is followed. */
export interface Scope {
  /** The name of the slot, with which those of the publications begin. */
  readonly name: string;
  readonly exclusions: Exclusions;
  readonly service: Service;
  readonly major: number;
  /** Ours. It takes over what the service's roles own, unless they are `groups`. */
  readonly role: string;
  /** The service's roles of which others are members. They are copied, for the rights that they give. */
  readonly groups: readonly string[];
  readonly encoding: string;
  /** The patterns of all that is excluded; those of tables are of a schema and a name. */
  readonly schemas: readonly string[];
  readonly tables: readonly (readonly [string, string])[];
}

export async function scopeOf(source: Session, name: string, exclusions: Exclusions): Promise<Scope> {
  const service = await serviceOf(source);
  const [found] = await source.objects<
    Pick<Scope, 'role' | 'encoding' | 'major' | 'groups'>
  >(`with recursive held (oid) as (
      select oid from pg_roles where rolname = session_user or not ${like('rolname', service.roles)}
      union select roleid from pg_auth_members join held on member = held.oid)
    select session_user as role, getdatabaseencoding() as encoding, current_setting('server_version_num')::int / 10000 as major,
      array(select rolname from pg_roles where oid in (table held) and rolname <> session_user
        and ${like('rolname', service.roles)} order by 1) as groups`);
  const schemas = [...exclusions.schemas, ...service.schemas, `${FOLLOWER_SLOT_PREFIX}*`];
  const tables = exclusions.tables.map(split);
  return { name, exclusions, service, ...found!, schemas, tables };
}

export function split(pattern: string): [schema: string, name: string] {
  const dot = pattern.indexOf('.');
  return dot < 0 ? ['*', pattern] : [pattern.slice(0, dot), pattern.slice(dot + 1)];
}

/** A condition: this column has a name that matches one of the patterns. */
export const like = (column: string, patterns: readonly string[]): string =>
  `${column} ~ ${literal(expressionOf(patterns))}`;

/** A condition: this column names one of the service's roles that are left out. */
export const isServiceRole = (column: string, { service, role, groups }: Scope): string =>
  `(${like(column, service.roles)} and ${column} <> all (${textArray([role, ...groups])}))`;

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

export interface Relation extends TableVersion {
  /** r: table; p: partitioned table; m: materialized view; S: sequence. */
  readonly kind: 'r' | 'p' | 'm' | 'S';
  /** Qualified and quoted, as are `columns`. */
  readonly name: string;
  /** Its schema and name as pgoutput sends them, in hexadecimal. */
  readonly sentName: string;
  /** The name, type and modifier of each of `columns`, likewise. */
  readonly sentColumns: string;
  /** The oid of the constraint that finds its rows. */
  readonly key: number | null;
  /** Without generated ones. */
  readonly columns: readonly string[];
  /** The stored generated columns, which main computes itself. */
  readonly generated: readonly string[];
  readonly bytes: number;
  readonly isPublished: boolean;
  readonly canStream: boolean;
  readonly mayPublish: boolean;
  /** Our role may lock it against writes. */
  readonly isLockable: boolean;
  readonly isReadable: boolean;
  readonly hasHiddenRows: boolean;
  readonly isUnlogged: boolean;
  readonly isPopulated: boolean;
  readonly isDescending: boolean;
  /** It has values of regclass or a similar type, which are stored as oids. */
  readonly namesObjects: boolean;
  /** A stored generated column of it calls a function that is not PostgreSQL's own. */
  readonly callsFunctions: boolean;
}

export const isStreamed = (table: Relation): boolean => table.isPublished && table.canStream;

/** A recursive query for a WITH clause. */
export function excludedTables(scope: Scope): string {
  const named = scope.tables.map(
    ([schema, name]) => `${like('nspname', [schema])} and ${like('relname', [name])}`,
  );
  return `excluded (oid) as (
      select c.oid from pg_class c join pg_namespace n on n.oid = relnamespace where ${[...named, 'false'].join(' or ')}
      union select inhrelid from pg_inherits join excluded on inhparent = oid)`;
}

/** Queries for a WITH clause, each of which may use those before it. */
const TYPE_PARTS = `type_parts (whole, part) as (
  select typarray, oid from pg_type where typarray <> 0
  union all select oid, typbasetype from pg_type where typtype = 'd'
  union all select unnest(array[rngtypid, rngmultitypid]), rngsubtype from pg_range
  union all select reltype, atttypid from pg_attribute join pg_class c on c.oid = attrelid
    where c.oid >= 16384 and reltype <> 0 and attnum > 0)`;

/** The types that hold regclass or its like, in an array, a domain or a field. */
const NAMING_TYPES = `naming (oid) as (
  select oid from pg_type where oid < 16384 and typname ~ '^(reg|aclitem)'
  union select whole from type_parts join naming on part = naming.oid)`;

/** ALTER TYPE changes what the stored values of a table mean, and leaves the table's own rows in the catalogs alone. */
const HELD_TYPES = `held (relation, type) as (
    select attrelid, atttypid from pg_attribute where attrelid >= 16384 and atttypid >= 16384
    union select relation, part from held join type_parts on whole = type where part >= 16384),
  held_types (relation, definitions) as (select relation, string_agg(row(type,
      array(select row(attnum, atttypid, atttypmod)::text from pg_attribute where attrelid = typrelid and attnum > 0 order by attnum),
      array(select row(e.oid, e.xmin)::text from pg_enum e where enumtypid = type order by e.oid))::text, '' order by type)
    from held join pg_type on oid = type where typtype in ('c', 'e') group by relation)`;

export const digestSql = (text: string): string => `to_hex(hashtextextended(${text} collate "C", 0))`;

export async function readRelations(source: Session, scope: Scope): Promise<Relation[]> {
  const everyColumn = (value: string): string =>
    `array(select ${value} from pg_attribute where attrelid = c.oid and attnum > 0 order by attnum)::text`;
  const shape = `row(nspname, relname, r.oid, relreplident, (select k.oid ${KEY}),
    ${everyColumn('row(attname, atttypid, atttypmod, attcollation, attgenerated)::text')})::text`;
  const relations = await source.objects<Relation>(`with recursive ${excludedTables(scope)},
      ${TYPE_PARTS}, ${NAMING_TYPES}, ${HELD_TYPES}
    select c.oid::int8, relkind as kind, format('%I.%I', nspname, relname) as name,
      encode(convert_to(nspname, getdatabaseencoding()), 'hex') || '00' ||
        encode(convert_to(relname, getdatabaseencoding()), 'hex') || '00' as "sentName",
      array_to_string(array(select encode(convert_to(attname, getdatabaseencoding()) || '\\x00'::bytea || oidsend(atttypid) ||
        int4send(atttypmod), 'hex') ${COLUMNS} and attgenerated = '' order by attnum), '') as "sentColumns",
      array(select quote_ident(attname) ${COLUMNS} and attgenerated = '' order by attnum) as columns,
      array(select quote_ident(attname) ${COLUMNS} and attgenerated = 's' order by attnum) as generated,
      8192 * (relpages + coalesce((select relpages from pg_class t where t.oid = c.reltoastrelid), 0)::int8) as bytes,
      r.oid is not null as "isPublished", ${CAN_STREAM} as "canStream", (select k.oid::int8 ${KEY}) as key,
      pg_has_role(relowner, 'usage') or ${scope.service.publisher === scope.role} as "mayPublish",
      has_table_privilege(c.oid, 'update, delete, truncate') is true as "isLockable",
      (has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')) is not false as "isReadable",
      row_security_active(c.oid) as "hasHiddenRows", relpersistence = 'u' as "isUnlogged", relispopulated as "isPopulated",
      exists (select from pg_sequence where seqrelid = c.oid and seqincrement < 0) as "isDescending",
      exists (select from pg_attrdef join pg_attribute on attrelid = adrelid and attnum = adnum
        where adrelid = c.oid and attgenerated = 's' and adbin::text ~ 'funcid [0-9]{5}') as "callsFunctions",
      reltype in (table naming) as "namesObjects", relfilenode::int8 as filenode,
      ${digestSql("coalesce(definitions, '')")} as types,
      ${digestSql(shape)} as shape, ${digestSql(everyColumn('xmin::text'))} as "alteredBy"
    from pg_class c join pg_namespace n on n.oid = relnamespace left join held_types on relation = c.oid
      left join pg_publication_rel r
        on prrelid = c.oid and prpubid = (select oid from pg_publication where pubname = ('${scope.name}_' || c.oid)::name)
    where relkind in ('r', 'p', 'm', 'S') and c.oid >= 16384 and relpersistence <> 't' and nspname <> 'information_schema'
      and not ${like('nspname', scope.schemas)} and c.oid not in (table excluded)
      and not exists (select from pg_depend where classid = c.tableoid and objid = c.oid
        and (deptype = 'e' or deptype = 'i' and relkind = 'S' and refobjid in (table excluded)))
    order by bytes, name`);
  const quote = (name: string): string => requoted(name, scope.major);
  return relations.map((one) => ({
    ...one,
    name: quote(one.name),
    columns: one.columns.map(quote),
    generated: one.generated.map(quote),
  }));
}

/** The oids of the objects that are excluded or belong to the service, and of all that depend on them. */
export async function readExcused(source: Session, scope: Scope): Promise<Set<number>> {
  const rows = await source.query(`with recursive ${excludedTables(scope)}, excused (catalog, object) as (
      select 'pg_class'::regclass::oid, oid from excluded
      union select tableoid, oid from pg_namespace where ${like('nspname', scope.schemas)}
      union select tableoid, oid from pg_extension where ${like('extname', scope.service.extensions)}
      union select p.tableoid, p.oid from pg_policy p join pg_roles r on r.oid = any (polroles)
        where ${isServiceRole('rolname', scope)}
      union select next.* from excused, lateral (
        select classid, objid from pg_depend where refclassid = catalog and refobjid = object
        union all select refclassid, refobjid from pg_depend
        where classid = catalog and objid = object and catalog = 'pg_rewrite'::regclass and deptype = 'i') next)
    select object from excused`);
  return new Set(rows.flat().map(Number));
}

/** Says what our role cannot read in full, and what to do about it. */
export function readingObstacles(relations: readonly Relation[], { role }: Scope): string[] {
  const names = (is: (one: Relation) => boolean): string =>
    someNames(relations.filter(is).map(({ name }) => name));
  const unreadable = names(({ kind, isReadable }) => kind !== 'm' && !isReadable);
  const hidden = names(({ kind, hasHiddenRows }) => kind === 'r' && hasHiddenRows);
  const us = identifier(role);
  return [
    unreadable &&
      `role ${us} cannot read ${unreadable}: run GRANT pg_read_all_data TO ${us}, or exclude them`,
    hidden && `row security would hide rows of ${hidden}: run ALTER ROLE ${us} BYPASSRLS, or exclude them`,
  ].filter((line): line is string => Boolean(line));
}

/** Those that main has. */
export async function existing(main: Session, relations: readonly Relation[]): Promise<Relation[]> {
  const names = textArray(relations.map(({ name }) => name));
  const found = await main.query(
    `select name from unnest(${names}) name where to_regclass(name) is not null`,
  );
  const present = new Set(found.flat());
  return relations.filter(({ name }) => present.has(name));
}
