/** An application's transactions, each with its effect on the model: a job queue, accounts, bulk loads and migrations. */
import type { Random } from '../chaos/random.js';
import { creation, TABLE_NAMES, TABLES, type State, type Table } from './state.js';

export interface Change {
  readonly table: Table;
  /** Runs in one transaction. */
  readonly sql: string;
  readonly apply?: (rows: Map<number, number>) => void;
  /** Runs after the commit, and changes no rows. */
  readonly afterwards?: readonly string[];
  readonly isDdl?: boolean;
}

export const SCHEMA: readonly string[] = [
  'create extension amcheck',
  'create table tick as select 0 n',
  'create unlogged table page_cache (id int)',
  ...TABLE_NAMES.map(creation),
];

/** Above these numbers of rows, a table is emptied before it is loaded. */
const ROWS_MAX: Record<Table, number> = { job: 6000, account: 1500, event: 40_000, document: 150 };

function nextIds(state: State, table: Table, count: number): [first: number, last: number] {
  let last = 0;
  for (const id of state.rows[table].keys()) last = Math.max(last, id);
  return [last + 1, last + count];
}

function insertion(random: Random, state: State, table: Table, count: number): Change {
  const [first, last] = nextIds(state, table, count);
  const v = random.chance(0.4) ? 0 : random.between(1, 999);
  return {
    table,
    sql:
      v === 0
        ? `copy ${table} (id) from program 'seq ${first} ${last}'`
        : `insert into ${table} (id, v) select id, ${v} from generate_series(${first}, ${last}) id`,
    apply(rows) {
      for (let id = first; id <= last; id++) rows.set(id, v);
    },
  };
}

function deletion(table: Table, condition: string, holds: (id: number) => boolean): Change {
  return {
    table,
    sql: `delete from ${table} where ${condition}`,
    apply(rows) {
      for (const id of rows.keys()) if (holds(id)) rows.delete(id);
    },
  };
}

const truncation = (table: Table): Change => ({
  table,
  sql: `truncate ${table}`,
  apply: (rows) => rows.clear(),
});

/** Replaces a table's rows in one transaction, which PostgreSQL does without WAL if wal_level allows it. */
export function reload(random: Random, state: State, table: Table): Change {
  const empty = { ...state, rows: { ...state.rows, [table]: new Map() } };
  const load = insertion(random, empty, table, random.between(ROWS_MAX[table] / 10, ROWS_MAX[table] / 2));
  return {
    table,
    sql: `truncate ${table}; ${load.sql}`,
    apply(rows) {
      rows.clear();
      load.apply!(rows);
    },
  };
}

export function load(random: Random, state: State, table: Table = 'event'): Change {
  if (state.rows[table].size > ROWS_MAX[table]) return reload(random, state, table);
  return insertion(random, state, table, random.between(ROWS_MAX[table] / 10, ROWS_MAX[table] / 2));
}

function enqueue(random: Random, state: State): Change {
  if (state.rows.job.size > ROWS_MAX.job) return truncation('job');
  return insertion(random, state, 'job', random.pick([100, 800, 1200, 2000]));
}

/** A worker empties its queue and polls it, so that an index scan passes over the dead rows. */
function work(random: Random): Change {
  const queue = random.below(TABLES.job.keys);
  const poll = `set enable_seqscan = off; set enable_bitmapscan = off; select v from job where k = ${queue} limit 1; reset all`;
  return { ...deletion('job', `k = ${queue}`, (id) => id % TABLES.job.keys === queue), afterwards: [poll] };
}

function update(random: Random): Change {
  const table = random.pick(TABLE_NAMES);
  const [every, factor] = [random.between(table === 'event' ? 10 : 1, 30), random.between(1, 999)];
  return {
    table,
    sql: `update ${table} set v = (v + id * ${factor}::int8) % 1000 where id % ${every} = 0`,
    apply(rows) {
      for (const [id, v] of rows) if (id % every === 0) rows.set(id, (v + id * factor) % 1000);
    },
  };
}

/** VACUUM then truncates the table's file. */
function deleteNewest(random: Random, state: State): Change {
  const table = random.pick(TABLE_NAMES);
  const from = random.below(nextIds(state, table, 0)[0]);
  return { ...deletion(table, `id >= ${from}`, (id) => id >= from), afterwards: [`vacuum ${table}`] };
}

function maintenance(random: Random): Change {
  const table = random.pick(TABLE_NAMES);
  const statement = random.pick([
    `vacuum full ${table}`,
    `vacuum (freeze, analyze) ${table}`,
    `reindex table ${table}`,
    `begin; delete from ${table} where id % 3 = 0; rollback`,
    'checkpoint',
  ]);
  return { table, sql: 'select', afterwards: [statement] };
}

export function migration(random: Random, table: Table = random.pick(TABLE_NAMES)): Change {
  const constraint = (name: string, definition: string): string =>
    `alter table ${table} drop constraint if exists ${table}_${name}, add constraint ${table}_${name} ${definition}`;
  const index = (name: string, definition: string): string =>
    `drop index if exists ${table}_${name}; create index ${table}_${name} on ${table} ${definition}`;
  const sql = random.pick([
    constraint('small', `check (v < ${random.between(1000, 9999)})`),
    constraint('positive', 'check (v >= 0) not valid'),
    constraint('pair', `unique (id, v) ${random.pick(['', 'deferrable'])}`),
    index('some', `(v desc) include (id) where v > ${random.below(900)}`),
    index('other', random.pick(['using brin (id)', 'using hash (id)', 'using gin ((array[v]))'])),
    `alter table ${table} alter v ${random.pick(['set', 'drop'])} not null`,
    `alter table ${table} drop if exists note, add note text not null default 'n${random.below(100)}'`,
    `comment on table ${table} is 'revision ${random.below(100)}'`,
  ]);
  return { table, sql, isDdl: true };
}

/** Makes the next change from the state that the previous one has left. */
export type Writer = (random: Random, state: State) => Change;

const OTHERS: readonly Writer[] = [
  (random, state) => load(random, state, random.pick(['account', 'event', 'document'] as const)),
  (random, state) => load(random, state, random.pick(['account', 'document'] as const)),
  (random, state) => reload(random, state, random.pick(TABLE_NAMES)),
  (random) => truncation(random.pick(TABLE_NAMES)),
  (random) => migration(random),
  (random) => migration(random),
  update,
  update,
  deleteNewest,
  maintenance,
];

/** Some seconds in the life of the application: the queue always moves, and something else happens too. */
export function someWrites(random: Random): Writer[] {
  const vacuum: Writer = () => ({ table: 'job', sql: 'select', afterwards: ['vacuum job'] });
  const others = Array.from({ length: random.between(1, 2) }, () => random.pick(OTHERS));
  return [enqueue, work, ...(random.chance(0.75) ? [vacuum, work] : []), ...others];
}
