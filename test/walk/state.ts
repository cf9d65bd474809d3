/** What a database contains according to the model, and how that is compared with a server. */
import assert from 'node:assert/strict';

/** All tables have the same columns. `keys` is the number of distinct values in the indexed column `k`. */
export const TABLES = {
  job: { keys: 4, padding: 1, fillfactor: 100 },
  account: { keys: 50, padding: 1, fillfactor: 70 },
  event: { keys: 1000, padding: 4, fillfactor: 100 },
  document: { keys: 7, padding: 200, fillfactor: 100 },
} as const;
export type Table = keyof typeof TABLES;
export const TABLE_NAMES = Object.keys(TABLES) as Table[];

/** The column `v` by `id`. The other columns follow from these two. */
export type Rows = ReadonlyMap<number, number>;

export interface State {
  /** The number of its last transaction, which is also in the table `tick`. No two transactions have the same. */
  readonly tick: number;
  readonly major: number;
  readonly rows: Readonly<Record<Table, Rows>>;
  /** As PostgreSQL described the tables after the last DDL. */
  readonly definitions: Readonly<Record<Table, string>>;
  /** The server's TimeZone, which stands for all settings; null where the manual promises none. */
  readonly zone: string | null;
}

/** Runs statements in one session. Returns the single values of those that have a result. */
export type Session = (statements: readonly string[]) => Promise<string[]>;

const padding = (table: Table): string => `repeat(md5(id::text || ':' || v::text), ${TABLES[table].padding})`;

export function creation(table: Table): string {
  const { keys, fillfactor } = TABLES[table];
  return `create table ${table} (
      id int primary key,
      v int not null default 0,
      k int generated always as (id % ${keys}) stored,
      pad text storage external generated always as (${padding(table)}) stored
    ) with (fillfactor = ${fillfactor});
    create index on ${table} (k)`;
}

/** Leaves out the names that `table restore` changes, and the constraints for NOT NULL that only 18 has. */
export function definitionQuery(relation: string): string {
  return `select string_agg(line, '; ' order by line collate "C") from (
      select concat_ws(' ', attname, format_type(atttypid, atttypmod), case when attnotnull then 'not null' end,
        nullif(attgenerated::text, ''), pg_get_expr(adbin, adrelid), col_description(attrelid, attnum))
      from pg_attribute left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
      where attrelid = '${relation}'::regclass and attnum > 0 and not attisdropped
      union all select pg_get_constraintdef(oid) from pg_constraint where conrelid = '${relation}'::regclass and contype <> 'n'
      union all select regexp_replace(pg_get_indexdef(indexrelid), 'INDEX .* USING', 'INDEX')
      from pg_index where indrelid = '${relation}'::regclass and indisvalid
      union all select obj_description('${relation}'::regclass, 'pg_class')
    ) lines (line)`;
}

/** A query, and the answer that the model expects. */
interface Probe {
  readonly what: string;
  readonly settings?: string;
  readonly query: string;
  readonly expected: string;
}

const BY_TABLE = 'set enable_seqscan = on; set enable_indexscan = off; set enable_bitmapscan = off';
const BY_INDEX = 'set enable_seqscan = off; set enable_indexscan = on; set enable_bitmapscan = off';

function tableProbes(state: State, table: Table, relation: string): Probe[] {
  let sum = 0;
  for (const [id, v] of state.rows[table]) sum += ((id * 7919 + v) % 1_000_003) * (v + 1);
  const expected = `${state.rows[table].size} rows, sum ${sum}`;
  const digest = `select count(*) || ' rows, sum ' || coalesce(sum((id * 7919::int8 + v) % 1000003 * (v + 1)), 0) from ${relation}`;
  const amcheck = `select (select count(*) from verify_heapam('${relation}', check_toast => true)) || ' damaged' || (
      select string_agg(bt_index_check(indexrelid, true)::text, '') from pg_index join pg_class on oid = indexrelid
      where indrelid = '${relation}'::regclass and indisvalid and relam = (select oid from pg_am where amname = 'btree'))`;
  return [
    { what: 'by table', settings: BY_TABLE, query: `${digest} where pad = ${padding(table)}`, expected },
    { what: 'definition', query: definitionQuery(relation), expected: state.definitions[table] },
    { what: 'by primary key', settings: BY_INDEX, query: `${digest} where id > 0`, expected },
    { what: 'by index', query: `${digest} where k >= 0`, expected },
    { what: 'amcheck', query: amcheck, expected: '0 damaged' },
  ].map((probe) => ({ ...probe, what: `${relation}, ${probe.what}` }));
}

async function compare(where: string, session: Session, probes: readonly Probe[]): Promise<void> {
  const statements = probes.flatMap(({ settings, query }) => (settings ? [settings, query] : [query]));
  const answers = await session(statements);
  const wrong = probes.flatMap(({ what, expected }, i) =>
    answers[i] === expected ? [] : `${what}: ${answers[i]}\n    expected: ${expected}`,
  );
  assert.ok(wrong.length === 0, [`wrong data in ${where}:`, ...wrong].join('\n  '));
}

export const TICK = 'select n from tick';

/** Reads everything by table and by index, and has amcheck check it. */
export function assertState(where: string, session: Session, state: State): Promise<void> {
  const major = `select current_setting('server_version_num')::int / 10000`;
  return compare(where, session, [
    { what: 'last transaction', query: TICK, expected: String(state.tick) },
    { what: 'major version', query: major, expected: String(state.major) },
    ...(state.zone === null ? [] : [{ what: 'TimeZone', query: 'show timezone', expected: state.zone }]),
    ...TABLE_NAMES.flatMap((table) => tableProbes(state, table, table)),
  ]);
}

export function assertTable(session: Session, state: State, table: Table, relation: string): Promise<void> {
  return compare('a restored table', session, tableProbes(state, table, relation));
}

/** For outcomes that leave a choice: the server must have exactly one of the states. Returns that. */
export async function assertOneOf(where: string, session: Session, states: readonly State[]): Promise<State> {
  const [tick] = await session([TICK]);
  const state = states.findLast((one) => String(one.tick) === tick);
  const ticks = [...new Set(states.map((one) => one.tick))].join(' or ') || 'unchanged';
  assert.ok(state, `wrong data in ${where}: its last transaction is ${tick}, and should be ${ticks}`);
  await assertState(where, session, state);
  return state;
}
