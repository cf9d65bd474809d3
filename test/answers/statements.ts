/**
 * Random statements whose answers do not depend on where rows lie, nor on time. Sessions share pages but no rows: each
 * changes the ids of its own remainder, so none waits for another, and two servers take the statements in one order.
 */
import type { Random } from '../chaos/random.js';
import { TEST_MAJOR } from '../helpers/major.js';

export const SESSIONS = 3;
/** The advisory lock at which gate() holds a statement in its middle. */
export const GATE = 29;
const KEYS = 1000;
/** Rows of `job`, which is never vacuumed. Nearly all have the same key, so its indexes fill with dead duplicates. */
const JOBS = 3000;
/** Rows that are never deleted, so that all sessions may lock their keys. */
const LASTING = 'id % 7 = 0';

const rowsOf = (ids: string): string =>
  `select g, (g * 37) % ${KEYS}, 0, pad(g, g % 16) from generate_series(${ids}) g`;

export const schema = (rows: number): string => `
  drop schema public cascade; create schema public;
  create extension amcheck; create extension bloom; create extension pg_buffercache;
  create function pad(seed int, parts int) returns text immutable
    return (select string_agg(md5(seed || '.' || i), '') from generate_series(0, parts) i);
  create function gate(here bool) returns int language plpgsql as $$ begin
    if here then perform pg_advisory_lock_shared(${GATE}); perform pg_advisory_unlock_shared(${GATE}); end if;
    return 1;
  end $$;
  create table item (id int primary key, k int, n int, pad text) with (fillfactor = 80);
  insert into item ${rowsOf(`1, ${rows}`)};
  create index item_btree on item (k);
  create index item_hash on item using hash ((k % 50));
  create index item_gin on item using gin ((array[k, -1 - k % 3])) with (gin_pending_list_limit = 64);
  create index item_gist on item using gist (point(k, id));
  create index item_spgist on item using spgist (int4range(k, k + 5));
  create index item_brin on item using brin ((id + k)) with (pages_per_range = 2);
  create index item_bloom on item using bloom ((k % 20));
  create table queue (k int, x int);
  create index queue_btree on queue (k);
  create table job (id int primary key, step int) with (fillfactor = 30);
  insert into job select g, 0 from generate_series(1, ${JOBS}) g;
  create index job_btree on job (step);
  create index job_hash on job using hash ((step + 1));
  create index job_gist on job using gist (point(step, id));
  create sequence ticket`;

export interface Search {
  index: string;
  sql: string;
  /** It must not use a bitmap. */
  isPlainScan?: boolean;
}

/** A query for each index of `item`. With `whole` it finds as much of the table as that index can. */
export function searches(random: Random, whole: boolean): Search[] {
  const from = whole ? 0 : random.below(KEYS);
  const to = whole ? 1e9 : from + 10;
  const some = (below: number): string =>
    `'{${whole ? Array.from({ length: below }, (_, i) => i).join() : from % below}}'`;
  return Object.entries({
    pkey: `id between ${from} and ${to}`,
    btree: `k between ${from} and ${to}`,
    hash: `k % 50 = any (${some(50)})`,
    gin: `array[k, -1 - k % 3] && '{${whole ? '-1,-2,-3' : from}}'`,
    gist: `point(k, id) <@ box(point(${from}, 0), point(${to}, 1e9))`,
    spgist: `int4range(k, k + 5) && int4range(${from}, ${to})`,
    brin: `id + k between ${from} and ${to}`,
    bloom: `k % 20 = any (${some(20)})`,
  }).map(([name, where]) => ({
    index: `item_${name}`,
    // The key alone can come from an index-only scan, which believes the visibility map.
    sql: `select ${name === 'btree' ? 'k' : 'id, k, n'} from item where ${where}`,
  }));
}

/** A query for each index of `job`, which finds the jobs up to this step. A plain index scan marks dead entries. */
export function jobSearches(step: number): Search[] {
  const steps = Array.from({ length: step + 1 }, (_, i) => i + 1).join();
  return Object.entries({
    pkey: 'id > 0',
    btree: `step <= ${step}`,
    hash: `step + 1 = wanted`,
    gist: `point(step, id) <@ box(point(0, 0), point(${step}, 1e9))`,
  }).map(([name, where]) => ({
    index: `job_${name}`,
    sql:
      name === 'hash'
        ? `select j.* from unnest('{${steps}}'::int[]) wanted, lateral (select * from job where ${where} offset 0) j`
        : `select * from job where ${where}`,
    isPlainScan: true,
  }));
}

/** Checks that each B-tree has an entry for every row, and from PostgreSQL 18 on the structure of the GIN index. */
export const AMCHECK = `select bt_index_check(indexrelid, true) from pg_index join pg_class c on c.oid = indexrelid
  where relnamespace = 'public'::regnamespace and relam = (select oid from pg_am where amname = 'btree')
  ${TEST_MAJOR.postgresMajor < 18 ? '' : "union all select gin_index_check('item_gin')"}`;

export const pick = <T>(random: Random, items: readonly T[]): T => items[random.below(items.length)]!;

/** The statements of one session, each valid after those before it. */
export class Script {
  /** Open cursors of the transaction and of each savepoint in it; empty outside of a transaction. */
  private levels: string[][] = [];
  private isPrepared = false;
  private cursors = 0;

  constructor(
    private readonly random: Random,
    private readonly session: number,
    private readonly rows: number,
  ) {}

  next(): string {
    const { random } = this;
    if (this.isPrepared) return random.below(3) === 0 ? this.end().join() : this.read();
    if (this.levels.length === 0) {
      this.levels = [[]];
      return `begin isolation level ${pick(random, ['read committed', 'repeatable read'])}`;
    }
    const dice = random.below(100);
    if (dice < 45) return this.change();
    if (dice < 70) return this.cursor();
    if (dice < 82) return this.read();
    if (dice < 94) return this.savepoint();
    if (dice < 97) return this.end().join('; ');
    this.levels = [];
    this.isPrepared = true;
    return `prepare transaction 's${this.session}'`;
  }

  /** Reads the open cursors to their ends, and ends the transaction, if there is one. */
  end(): string[] {
    const verb = this.random.below(4) === 0 ? 'rollback' : 'commit';
    const { levels, isPrepared } = this;
    this.levels = [];
    this.isPrepared = false;
    if (isPrepared) return [`${verb} prepared 's${this.session}'`];
    return levels.length === 0 ? [] : [...levels.flat().map((name) => `fetch all ${name}`), verb];
  }

  /** The session was cut, which has ended its transaction unless that was prepared. */
  cut(): void {
    this.levels = [];
  }

  /** Recovers from a statement's error. */
  recover(): string {
    if (this.levels.length > 1) return this.rollBackSavepoint();
    this.levels = [];
    return 'rollback';
  }

  private change(): string {
    const { random, session } = this;
    const count = pick(random, [3, 40, 150, Math.ceil(this.rows / 30)]);
    const from = random.below(this.rows / SESSIONS) * SESSIONS + session;
    const to = from + count * SESSIONS;
    // With "+ 0" the table is scanned, and a statement meets the rows that it has written further on.
    const own = `id${pick(random, ['', ' + 0'])} between ${from} and ${to} and id % ${SESSIONS} = ${session}`;
    const one = `gate(item.id = ${from + random.below(count) * SESSIONS})`;
    const rows = rowsOf(`${from}, ${to}, ${SESSIONS}`);
    const newKey = `k = (item.k + ${random.below(KEYS)}) % ${KEYS}`;
    const loop = (order: string, body: string): string =>
      `do $$ declare r record; begin for r in select id, n from item where ${own} ${order} loop ${body}; end loop; end $$`;
    const step = `update item set n = r.n + ${one} where id = r.id`;
    return pick(random, [
      `update item set n = n + ${one} where ${own} returning id, n`,
      `update item set n = n + ${one}, ${newKey}, pad = pad(id, ${random.below(24)}) where ${own} returning id, n`,
      `update item set pad = pad(id + n, 200) where ${own} and id % 50 = 0`,
      `delete from item where ${own} and not ${LASTING} and ${one} = 1 returning id, n`,
      `insert into item ${rows} on conflict do nothing returning id`,
      `insert into item ${rows} on conflict (id) do update set n = item.n + ${one}, ${newKey} returning id, n`,
      `insert into item ${rows} union all ${rowsOf(`${from}, ${from}`)} on conflict (id) do update set n = ${one}`,
      `merge into item using (${rows}) s (id, k, n, pad) on item.id = s.id when matched then update set n = item.n + ${one}
        when not matched then insert values (s.id, s.k, s.n, s.pad) returning merge_action(), item.id, item.n`,
      loop('', step),
      loop('order by md5(id::text)', `${step}; update item set n = n + 1 where id = r.id`),
      loop('', `begin ${step}; perform 1 / (r.id % 4); exception when division_by_zero then null; end`),
      `select id from item where id between ${from} and ${to} and ${LASTING} for key share`,
      `select id, n from item where ${own} for no key update`,
    ]);
  }

  private read(): string {
    const { random } = this;
    return pick(random, [...searches(random, false).map(({ sql }) => sql), `select nextval('ticket')`]);
  }

  private cursor(): string {
    const { random } = this;
    const open = this.levels.flat();
    if (open.length > 0 && random.below(3) > 0) {
      const name = pick(random, open);
      return `fetch ${name.startsWith('ordered') ? random.between(1, this.rows / 3) : 'all'} ${name}`;
    }
    const isOrdered = random.below(2) === 0;
    const name = `${isOrdered ? 'ordered' : 'scan'}${this.cursors++}`;
    const query = pick(random, ['select id, k, n from item', pick(random, searches(random, true)).sql]);
    this.levels.at(-1)!.push(name);
    return `declare ${name} no scroll cursor for ${isOrdered ? 'select id, k, n from item order by id' : query}`;
  }

  private savepoint(): string {
    const dice = this.levels.length === 1 ? 0 : this.random.below(3);
    if (dice === 1) return this.rollBackSavepoint();
    if (dice === 0) this.levels.push([]);
    else this.levels.push(this.levels.splice(-2).flat());
    return dice === 0 ? 'savepoint s' : 'release s';
  }

  private rollBackSavepoint(): string {
    this.levels.splice(-1, 1, []);
    return 'rollback to s';
  }
}
