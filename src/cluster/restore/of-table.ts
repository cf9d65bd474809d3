/**
 * Restores one table. Its definition and rows are read from a point-in-time compute, and copied into a new
 * table next to the current one.
 */
import type { PointInTimeStatus } from '../../compute/control/status.js';
import { resumedDefinition } from '../../compute/logical/checks.js';
import { DbError, isDbError } from '../../base/errors.js';
import type { DefaultServer } from '../../pgwire/client/options.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { defaultServer } from '../default-server.js';
import { operationOf, type OperationRequest } from '../operation/operation.js';
import { PROTECTION, protectTable, type Protection } from './table-protection.js';
import { startSessionPointInTime } from '../point-in-time/start.js';
import { ownSession } from '../computes/own-session.js';
import { copyBetween, serverMajor, sql } from '../computes/wire-sql.js';

const SUFFIX = '_restored';

export interface RestoreTableOptions extends OperationRequest {
  database: string;
  /** As in SQL, with or without a schema. */
  table: string;
  asOf: string;
  /**
   * The new table's name. Without a schema, it goes into the old table's. Default: the old name, truncated if
   * necessary, followed by `_restored`.
   */
  as?: string | undefined;
}

export interface RestoredTable {
  /** Schema and name, quoted where they must be. */
  readonly table: string;
  readonly rows: number;
  readonly past: PointInTimeStatus;
  /** "2 foreign keys", "1 trigger". */
  readonly leftOut: readonly string[];
  /** Publications that include the new table. They have not sent its rows, but will send later changes. */
  readonly publications: readonly string[];
}

/**
 * Streams the table from a point-in-time compute to the primary, in one transaction, so that it is created
 * completely or not at all. Throws CLUSTER_NO_TABLE, CLUSTER_TABLE_EXISTS, USAGE_TABLE, SQL_FAILED, and what
 * startSessionPointInTime throws.
 */
export async function restoreTable(options: RestoreTableOptions): Promise<RestoredTable> {
  const { database, asOf } = options;
  const operation = operationOf(options);
  const { root, progress } = operation;
  const sessions: Wire[] = [];
  const done = new AbortController();
  const open = async (server: DefaultServer): Promise<Wire> => {
    const wire = await ownSession(server, database, {
      applicationName: 'aurora table restore',
      hasUsersPath: true,
    });
    sessions.push(wire);
    return wire;
  };
  try {
    const to = await open(defaultServer(root)!);
    progress('starting a compute as of that moment');
    const server = await startSessionPointInTime({ ...operation, asOf, done: done.signal });
    const from = await open(server);
    const old = await readTable(from, options.table);
    const table = (await serverMajor(to)).hasNamedNotNull ? old : withUnnamedNotNull(old);
    const as = await newName(to, table, options.as);
    progress(`copying ${table.schema}.${table.name} to ${as}`);
    await sql(to, `set search_path to ''; begin`);
    await sql(to, createTable(table, as));
    const publications = await publicationsOf(to, as);
    // A subscriber stops at the first row of a table that it lacks, and does not recover. Rows of an unlogged
    // table are not published, and neither are those that SET LOGGED rewrites.
    if (publications.length > 0) await sql(to, `alter table ${as} set unlogged`);
    const rows = await copyRows(from, table, to, as);
    if (publications.length > 0) await sql(to, `alter table ${as} set logged`);
    progress(`${rows} rows copied; making indexes`);
    await finishTable(to, table, as);
    await protectTable(to, table.protection, as);
    await sql(to, 'commit');
    return { table: as, rows, past: server.past, leftOut: leftOut(table), publications };
  } finally {
    // The end of a session rolls back its open transaction.
    await Promise.all(sessions.map((wire) => wire.close())).finally(() => done.abort());
  }
}

/** Lists the publications that include a new table automatically: those for all tables, or for its schema. */
async function publicationsOf(wire: Wire, table: string): Promise<string[]> {
  const rows = await sql(
    wire,
    `select quote_ident(pubname) from pg_publication p where puballtables or exists (
       select from pg_publication_namespace join pg_class c on c.relnamespace = pnnspid
       where pnpubid = p.oid and c.oid = ${literal(table)}::regclass) order by pubname`,
  );
  return rows.map(([name]) => name!);
}

/** Throws CLUSTER_TABLE_EXISTS. */
async function newName(
  to: Wire,
  { schema, name }: TableDefinition,
  wanted: string | undefined,
): Promise<string> {
  const plain = await parts(to, wanted ?? name);
  const suffixed = wanted === undefined ? [await withSuffix(to, plain[0]!)] : plain;
  const quoted = await sql(
    to,
    `select pg_catalog.quote_ident(part::pg_catalog.name) from pg_catalog.unnest(array[${suffixed.map(literal).join(', ')}]) part`,
  );
  const text = quoted.map(([part]) => part!);
  const as = text.length === 1 ? `${schema}.${text[0]}` : text.join('.');
  const [row] = await sql(to, `select pg_catalog.to_regclass(${literal(as)}) is not null`);
  if (row![0] === 't')
    throw new DbError('CLUSTER_TABLE_EXISTS', `there is a table ${as} already, and it stays as it is`, {
      hint: 'Choose another name with --as.',
    });
  return as;
}

/**
 * Truncates the name rather than the suffix. The server does that, because its limit is in bytes of its own
 * encoding.
 */
async function withSuffix(wire: Wire, name: string): Promise<string> {
  const [row] = await sql(wire, `select ${literal(SUFFIX + name)}::pg_catalog.name`);
  return row![0]!.slice(SUFFIX.length) + SUFFIX;
}

/** Throws USAGE_TABLE for an invalid table name. */
async function parts(wire: Wire, name: string): Promise<string[]> {
  try {
    const rows = await sql(wire, `select pg_catalog.unnest(pg_catalog.parse_ident(${literal(name)}))`);
    if (rows.length <= 2) return rows.map(([part]) => part!);
  } catch (err) {
    if (!isDbError(err, 'SQL_FAILED')) throw err;
  }
  throw new DbError('USAGE_TABLE', `invalid table name "${name}"`, {
    hint: 'Write NAME or SCHEMA.NAME, with double quotes where SQL needs them.',
  });
}

/** Copies the rows that a SELECT would return, which include those of partitions and child tables. */
async function copyRows(from: Wire, table: TableDefinition, to: Wire, as: string): Promise<number> {
  const names = table.columns.filter(({ generated }) => generated === '').map((column) => column.name);
  const old = `${table.schema}.${table.name}`;
  const list = names.length === 0 ? '' : ` (${names.join(', ')})`;
  const source = `(select ${names.join(', ')} from ${old})`;
  // Copy without conversion, because an SQL_ASCII database may contain any bytes.
  const [encoding] = await sql(from, 'show server_encoding');
  const same = `with (encoding ${literal(encoding![0]!)})`;
  return copyBetween(from, `copy ${source} to stdout ${same}`, to, `copy ${as}${list} from stdin ${same}`);
}

const PLURALS: Readonly<Record<string, string>> = { policy: 'policies' };

function leftOut({ others, kind, children, parents }: TableDefinition): string[] {
  const counted = Object.entries(others).filter(([, count]) => count > 0);
  const texts = counted.map(
    ([what, count]) => `${count} ${count === 1 ? what : (PLURALS[what] ?? `${what}s`)}`,
  );
  if (parents !== null) texts.unshift(`its place under ${parents}`);
  if (kind === 'p') texts.unshift('its partitions: this is one table with all rows');
  else if (children > 0)
    texts.unshift('its child tables and their own columns: this is one table with all rows');
  return texts;
}

// The definition of a table, and the statements that create another one like it.

interface Column {
  /** Quoted where necessary, like all names here. */
  readonly name: string;
  readonly type: string;
  readonly collation: string | null;
  readonly default: string | null;
  /** s: stored, v: virtual. */
  readonly generated: '' | 's' | 'v';
  /** a: always, d: by default. */
  readonly identity: '' | 'a' | 'd';
  /** The state of the column's own sequence, with options for ALTER SEQUENCE; null: it has none. */
  readonly sequence: { readonly options: string; readonly value: string; readonly isCalled: boolean } | null;
  readonly comment: string | null;
  /** Whether it is NOT NULL for the rows of the table itself, and for those of all its children too. */
  readonly notNull: 'own rows' | 'all rows' | null;
}

/** Clauses of ALTER TABLE that end with the name of an index, such as CLUSTER ON. */
type IndexUses = readonly string[] | null;

interface Constraint {
  readonly name: string;
  /** As pg_constraint.contype. */
  readonly type: string;
  readonly definition: string;
  readonly isValid: boolean;
  readonly isInheritable: boolean;
  /** The column of a NOT NULL constraint. PostgreSQL 17 has only Column.notNull. */
  readonly column: string | null;
  readonly uses: IndexUses;
}

interface TableDefinition {
  readonly schema: string;
  readonly name: string;
  /** As pg_class.relkind and relpersistence. */
  readonly kind: string;
  readonly persistence: string;
  /** Tables that it is a partition or a child of. */
  readonly parents: string | null;
  /** The number of its partitions or child tables. */
  readonly children: number;
  /** Unlogged and foreign tables among those, at any depth. */
  readonly withoutHistory: string | null;
  readonly owner: string;
  readonly options: string | null;
  readonly comment: string | null;
  readonly accessMethod: string | null;
  readonly protection: Protection;
  /** Clauses of ALTER TABLE: the storage, compression, statistics and options of columns, and the replica identity. */
  readonly clauses: readonly string[];
  readonly columns: readonly Column[];
  readonly constraints: readonly Constraint[];
  /** The parts of CREATE INDEX; `on` is everything after the table's name. */
  readonly indexes: readonly { readonly isUnique: boolean; readonly on: string; readonly uses: IndexUses }[];
  /** Numbers of the objects that are not copied, by kind. */
  readonly others: Readonly<Record<string, number>>;
}

const KINDS: Readonly<Record<string, string>> = {
  v: 'a view',
  m: 'a materialized view',
  f: 'a foreign table',
  S: 'a sequence',
  i: 'an index',
  I: 'an index',
  c: 'a type',
};
const SERIAL: Readonly<Record<string, string>> = {
  smallint: 'smallserial',
  integer: 'serial',
  bigint: 'bigserial',
};

/**
 * `table`: as a user writes it, with or without a schema. Throws CLUSTER_NO_TABLE, USAGE_TABLE, SQL_FAILED.
 */
async function readTable(wire: Wire, table: string): Promise<TableDefinition> {
  const [found] = await sql(wire, `select pg_catalog.to_regclass(${literal(table)})::pg_catalog.oid`);
  const oid = found?.[0];
  if (!oid)
    throw new DbError('CLUSTER_NO_TABLE', `there was no table "${table}" at that moment`, {
      hint: 'Check the database and the schema. If the table had been dropped by then, choose an earlier time.',
    });
  // Without a search path all names come with their schema.
  const [row] = await sql(wire, `set search_path to ''; ${definitionOf(oid)}`);
  const definition = JSON.parse(row![0]!) as TableDefinition;
  const { kind, persistence } = definition;
  if (kind !== 'r' && kind !== 'p')
    throw new DbError('USAGE_TABLE', `"${table}" is ${KINDS[kind] ?? 'something else'}, not a table`, {
      hint: 'Inspect it with: aurora psql --as-of MOMENT',
    });
  if (persistence !== 'p')
    throw new DbError(
      'USAGE_TABLE',
      `"${table}" is ${persistence === 't' ? 'temporary' : 'unlogged'}: its rows are in no history`,
    );
  // A foreign table would return its current rows.
  if (definition.withoutHistory !== null)
    throw new DbError(
      'USAGE_TABLE',
      `"${table}" has unlogged or foreign parts, whose rows are in no history: ${definition.withoutHistory}`,
      {
        hint: 'Restore its other parts one by one, or copy rows out with: aurora psql --as-of MOMENT',
      },
    );
  const columns: Column[] = [];
  for (const column of definition.columns as (Column & { ownSequence: string | null })[]) {
    const { ownSequence, ...rest } = column;
    columns.push({ ...rest, sequence: ownSequence === null ? null : await readSequence(wire, ownSequence) });
  }
  // At that moment main may have been following a database.
  const constraints = definition.constraints.map((one) => ({
    ...one,
    definition: resumedDefinition(one.definition),
  }));
  const whole = { ...definition, columns, constraints };
  return kind === 'r' && whole.children > 0 ? forAllChildren(whole) : whole;
}

/**
 * Leaves out the constraints that applied only to a parent's own rows, because rows of its children may
 * violate them.
 */
function forAllChildren(table: TableDefinition): TableDefinition {
  const constraints = table.constraints.filter(({ type, isInheritable }) =>
    type === 'c' || type === 'n' ? isInheritable : !isKey(type),
  );
  const indexes = table.indexes.filter(({ isUnique }) => !isUnique);
  const unnamed = table.columns.filter((one) => one.notNull === 'own rows' && !hasConstraint(table, one));
  const others = {
    'parent-only constraint':
      table.constraints.length - constraints.length + table.indexes.length - indexes.length + unnamed.length,
    ...table.others,
  };
  return { ...table, constraints, indexes, others };
}

/** For a server on which NOT NULL is only a property of the column, which holds for every row. */
function withUnnamedNotNull(table: TableDefinition): TableDefinition {
  const constraints = table.constraints.filter(({ type }) => type !== 'n');
  const unchecked = table.constraints.filter(({ type, isValid }) => type === 'n' && !isValid).length;
  return { ...table, constraints, others: { ...table.others, 'unvalidated NOT NULL constraint': unchecked } };
}

function hasConstraint({ constraints }: TableDefinition, { name }: Column): boolean {
  return constraints.some(({ column }) => column === name);
}

function isKey(type: string): boolean {
  return type === 'p' || type === 'u' || type === 'x';
}

async function readSequence(wire: Wire, name: string): Promise<NonNullable<Column['sequence']>> {
  const [row] = await sql(
    wire,
    `select format('as %s increment %s minvalue %s maxvalue %s start %s cache %s %s', seqtypid::regtype, seqincrement, seqmin,
       seqmax, seqstart, seqcache, case when seqcycle then 'cycle' else 'no cycle' end), last_value, is_called
     from pg_catalog.pg_sequence, ${name} where seqrelid = ${literal(name)}::regclass`,
  );
  return { options: row![0]!, value: row![1]!, isCalled: row![2] === 't' };
}

function definitionOf(oid: string): string {
  const count = (from: string): string => `(select count(*) from pg_catalog.${from})`;
  const uses = `array_remove(array[case when indisreplident then 'replica identity using index' end,
    case when indisclustered then 'cluster on' end], null)`;
  return `
with recursive tree(oid) as (select ${oid}::oid union select inhrelid from pg_inherits join tree on inhparent = tree.oid),
  not_null as (
    select attrelid, attname from tree join pg_attribute on attrelid = tree.oid where attnotnull and not exists (
      select from pg_constraint where conrelid = attrelid and contype = 'n' and conkey[1] = attnum and not convalidated))
select json_build_object(
  'schema', quote_ident(n.nspname), 'name', quote_ident(c.relname), 'kind', c.relkind, 'persistence', c.relpersistence,
  'owner', quote_ident(pg_get_userbyid(c.relowner)), 'accessMethod', (select quote_ident(amname) from pg_am where oid = c.relam),
  'options', array_to_string(c.reloptions || array(select 'toast.' || unnest(reloptions) from pg_class where oid = c.reltoastrelid), ', '),
  'comment', obj_description(c.oid, 'pg_class'), 'protection', ${PROTECTION},
  'clauses', array_remove(array(
    select format('alter %I set ', attname) || unnest(array[
      case when attstorage <> typstorage then 'storage ' ||
        case attstorage when 'p' then 'plain' when 'e' then 'external' when 'm' then 'main' else 'extended' end end,
      'compression ' || case attcompression when 'p' then 'pglz' when 'l' then 'lz4' end,
      'statistics ' || attstattarget, '(' || array_to_string(attoptions, ', ') || ')'])
    from pg_attribute join pg_type t on t.oid = atttypid where attrelid = c.oid and attnum > 0 and not attisdropped)
    || ('replica identity ' || case c.relreplident when 'f' then 'full' when 'n' then 'nothing' end), null),
  'parents', (select string_agg(inhparent::regclass::text, ' and ' order by inhseqno) from pg_inherits where inhrelid = c.oid),
  'children', ${count('pg_inherits where inhparent = c.oid')},
  'withoutHistory', (
    select string_agg(part.oid::regclass::text, ', ' order by part.relname) from tree join pg_class part using (oid)
    where part.relkind = 'f' or part.relpersistence = 'u'),
  'columns', coalesce((
    select json_agg(json_build_object(
      'name', quote_ident(a.attname), 'type', format_type(a.atttypid, a.atttypmod),
      'collation', case when a.attcollation <> t.typcollation then a.attcollation::regcollation::text end,
      'default', pg_get_expr(d.adbin, d.adrelid), 'generated', a.attgenerated, 'identity', a.attidentity,
      'ownSequence', pg_get_serial_sequence(
        (case when c.relispartition and a.attidentity <> '' then pg_partition_root(c.oid) else c.oid::regclass end)::text, a.attname),
      'notNull', (select case when count(*) = (select count(*) from tree) then 'all rows'
        when bool_or(attrelid = c.oid) then 'own rows' end from not_null where attname = a.attname),
      'comment', col_description(c.oid, a.attnum)) order by a.attnum)
    from pg_attribute a join pg_type t on t.oid = a.atttypid left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum
    where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped), '[]'),
  'constraints', coalesce((
    select json_agg(json_build_object('name', quote_ident(conname), 'type', contype, 'definition', pg_get_constraintdef(oid), 'isValid', convalidated,
      'isInheritable', not connoinherit, 'uses', (select ${uses} from pg_index where indexrelid = conindid),
      'column', (select quote_ident(attname) from pg_attribute where contype = 'n' and attrelid = conrelid and attnum = conkey[1]))
      order by contype <> 'p', conname)
    from pg_constraint where conrelid = c.oid), '[]'),
  'indexes', coalesce((
    select json_agg(json_build_object('isUnique', i.indisunique, 'uses', ${uses}, 'on', substr(pg_get_indexdef(x.oid), length(format('CREATE %sINDEX %I ON %s%I.%I',
        case when i.indisunique then 'UNIQUE ' end, x.relname, case when x.relkind = 'I' then 'ONLY ' end, n.nspname, c.relname)) + 1)) order by x.relname)
    from pg_index i join pg_class x on x.oid = i.indexrelid
    where i.indrelid = c.oid and i.indisvalid and not exists (select from pg_constraint where conindid = x.oid and contype in ('p', 'u', 'x'))), '[]'),
  'others', json_build_object(
    'foreign key', ${count(`pg_constraint where conrelid = c.oid and contype = 'f' and not exists (select from pg_constraint up where up.oid = pg_constraint.conparentid and up.conrelid = c.oid)`)},
    'trigger', ${count('pg_trigger where tgrelid = c.oid and not tgisinternal')},
    'policy', ${count('pg_policy where polrelid = c.oid')},
    'rule', ${count('pg_rewrite where ev_class = c.oid')},
    'privilege', coalesce(cardinality(c.relacl), 0),
    'column privilege', (select coalesce(sum(cardinality(attacl)), 0) from pg_attribute where attrelid = c.oid and not attisdropped),
    'publication membership', ${count('pg_publication_rel where prrelid = c.oid')},
    'statistics object', ${count('pg_statistic_ext where stxrelid = c.oid')}))
from pg_class c join pg_namespace n on n.oid = c.relnamespace where c.oid = ${oid}`;
}

/** Returns the statements that run before the copy: the table, with its constraints on single rows. */
function createTable(table: TableDefinition, as: string): string {
  const { columns, constraints, options, accessMethod, clauses } = table;
  const parts = columns.map((column) => {
    const isNotNull = column.notNull === 'all rows' && !hasConstraint(table, column);
    return `${column.name} ${columnText(column)}${isNotNull ? ' not null' : ''}`;
  });
  for (const { name, type, definition, isValid } of constraints)
    if ((type === 'c' || type === 'n') && isValid) parts.push(`constraint ${name} ${definition}`);
  const storage = `${accessMethod ? ` using ${accessMethod}` : ''}${options ? ` with (${options})` : ''}`;
  const changes = clauses.map((clause) => `alter table ${as} ${clause}`);
  return [`create table ${as} (${parts.join(', ')})${storage}`, ...changes].join(';');
}

function columnText(column: Column): string {
  const { type, collation, generated, identity } = column;
  const typeText = `${isSerial(column) ? SERIAL[type] : type}${collation === null ? '' : ` collate ${collation}`}`;
  if (identity !== '')
    return `${typeText} generated ${identity === 'a' ? 'always' : 'by default'} as identity`;
  if (generated !== '')
    return `${typeText} generated always as (${column.default}) ${generated === 's' ? 'stored' : 'virtual'}`;
  return column.default === null || isSerial(column) ? typeText : `${typeText} default ${column.default}`;
}

/**
 * Whether the column's default comes from its own sequence, in which case the new table gets a new sequence.
 */
function isSerial({ type, sequence, identity, default: value }: Column): boolean {
  return identity === '' && sequence !== null && type in SERIAL && /^nextval\('/.test(value ?? '');
}

/** Creates the objects that are faster to make, or only possible, after the copy. Throws SQL_FAILED. */
async function finishTable(wire: Wire, table: TableDefinition, as: string): Promise<void> {
  const { columns, constraints, indexes, owner, comment } = table;
  const made = ['0'];
  const index = async (statement: string, uses: IndexUses): Promise<void> => {
    const [row] = await sql(
      wire,
      `${statement}; select indexrelid, quote_ident(relname) from pg_index join pg_class on oid = indexrelid
       where indrelid = ${literal(as)}::regclass and indexrelid not in (${made.join()})`,
    );
    made.push(row![0]!);
    for (const use of uses ?? []) await sql(wire, `alter table ${as} ${use} ${row![1]}`);
  };
  for (const { type, definition, uses } of constraints)
    if (isKey(type)) await index(`alter table ${as} add ${definition}`, uses);
  for (const { isUnique, on, uses } of indexes)
    await index(`create ${isUnique ? 'unique ' : ''}index on ${as}${on}`, uses);
  for (const { name, type, definition, isValid } of constraints)
    if ((type === 'c' || type === 'n') && !isValid)
      await sql(wire, `alter table ${as} add constraint ${name} ${definition}`);
  for (const column of columns) {
    const { name, sequence, identity, comment: about } = column;
    if (sequence && (identity !== '' || isSerial(column))) await setSequence(wire, as, name, sequence);
    if (about !== null) await sql(wire, `comment on column ${as}.${name} is ${literal(about)}`);
  }
  if (comment !== null) await sql(wire, `comment on table ${as} is ${literal(comment)}`);
  const [role] = await sql(wire, `select to_regrole(${literal(owner)}) is not null`);
  if (role![0] === 't') await sql(wire, `alter table ${as} owner to ${owner}`);
}

async function setSequence(
  wire: Wire,
  as: string,
  column: string,
  { options, value, isCalled }: NonNullable<Column['sequence']>,
): Promise<void> {
  const own = `pg_get_serial_sequence(${literal(as)}, (parse_ident(${literal(column)}))[1])`;
  const [row] = await sql(wire, `select ${own}`);
  await sql(wire, `alter sequence ${row![0]} ${options} restart`);
  await sql(wire, `select setval(${literal(row![0]!)}, ${value}, ${isCalled})`);
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
