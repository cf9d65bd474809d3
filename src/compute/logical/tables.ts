/** Copies and compares the rows of tables, as of a snapshot of the source. */
import type { Trouble } from '../../engine/copies/table-positions.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { inParallel } from '../../base/time/in-parallel.js';
import type { Relation } from './source/catalog.js';
import { WITH_COMMON_TEXT, type Connections } from './sessions/connections.js';
import {
  isFrom,
  isLockTimeout,
  isRefusal,
  literal,
  reasonOf,
  sqlstate,
  textArray,
  type Session,
} from './sessions/session.js';
import { COMPUTING_SETTINGS } from './sessions/settings.js';

const ADMIN_SHUTDOWN = '57P01';

export interface Comparison {
  readonly table: string;
  readonly sourceRows: number;
  readonly rows: number;
  readonly isEqual: boolean;
  /** All other columns are equal, so another copy would not help. */
  readonly differsOnlyInGenerated: boolean;
  /** Its generated columns differ, but each side has what its version of PostgreSQL computes. That counts as equal. */
  readonly isComputedDifferently?: boolean;
}

export interface Failure extends Trouble {
  readonly tookMs: number;
}

export function troubleWith({ name }: Relation, kind: Trouble['kind'], reason: string): Trouble {
  return { object: `table ${name}`, kind, reason };
}

/** Begins a transaction that sees what an exported snapshot sees. */
export const inSnapshot = (snapshot: string): string =>
  `begin isolation level repeatable read read only; set transaction snapshot ${literal(snapshot)}`;

/**
 * Runs `work` for each table, which the source's session has locked. Returns those for which it has failed, by their
 * oids: main refuses their rows, they were changed since the snapshot, or the session had to give way to a migration.
 */
export async function forEachTable(
  connections: Connections,
  snapshot: string,
  tables: readonly Relation[],
  work: (table: Relation, source: Session, main: Session) => Promise<void>,
): Promise<Map<number, Failure>> {
  const failures = new Map<number, Failure>();
  await connections.during((inner) =>
    inParallel(tables, inner.lanes, () => {
      let pair: [Session, Session] | null = null;
      return async (table) => {
        const [source, main] = (pair ??= await Promise.all([inner.source(), inner.main()]));
        const begun = performance.now();
        try {
          const change = await lock(source, snapshot, table);
          if (change === null) await work(table, source, main);
          else failures.set(table.oid, { ...change, tookMs: 0 });
          await source.query('rollback');
        } catch (err) {
          if (inner.signal.aborted) throw err;
          failures.set(table.oid, { ...troubleAfter(err, table), tookMs: performance.now() - begun });
          for (const session of pair) inner.end(session);
          pair = null;
        }
      };
    }),
  );
  return failures;
}

/** Throws what is not the trouble of this table alone. */
function troubleAfter(err: unknown, table: Relation): Trouble {
  if (isFrom('main', err) && isRefusal(err))
    return troubleWith(table, 'lasting', `main refuses its rows: ${reasonOf(err)}`);
  if (!isFrom('the source', err)) throw err;
  if (isLockTimeout(err)) return troubleWith(table, 'busy', 'it is locked at the source');
  if (err instanceof DbError && (sqlstate(err) ?? ADMIN_SHUTDOWN) === ADMIN_SHUTDOWN)
    return troubleWith(table, 'busy', 'reading it has given way to a statement at the source');
  return troubleWith(table, 'busy', `it could not be read from ${errorMessage(err)}`);
}

/**
 * A table that was truncated or rewritten after a snapshot looks empty to it, and names are looked up as they are now. The
 * query compares the snapshot's rows of the catalogs with functions that read the present ones.
 */
async function lock(source: Session, snapshot: string, table: Relation): Promise<Trouble | null> {
  const { oid, name } = table;
  if ((await source.value(`${inSnapshot(snapshot)}; select pg_relation_filenode(${oid})`)) === null)
    return troubleWith(table, 'dropped', 'the source has dropped it since');
  const isSame = await source.value(`lock table only ${name} in access share mode;
    select to_regclass(${literal(name)}) = oid and pg_relation_filenode(oid) = relfilenode and not exists (
      select from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
        and attname::text is distinct from (pg_identify_object_as_address(c.tableoid, c.oid, attnum)).object_names[3])
    from pg_class c where oid = ${oid}`);
  return isSame === 't' ? null : troubleWith(table, 'busy', 'the source keeps truncating or altering it');
}

/** Replaces main's rows, in one transaction. The bytes stay in the encoding that both databases have. */
export async function copyTable(
  table: Relation,
  source: Session,
  main: Session,
  { encoding, isNew }: { encoding: string; isNew: boolean },
): Promise<void> {
  const { name, columns } = table;
  const what = columns.length > 0 ? `${name} (${columns.join()})` : name;
  const how = `encoding ${literal(encoding)}`;
  // Frozen rows need no VACUUM, here or in a branch. But readers and foreign keys of a table in use rule out TRUNCATE.
  await main.query(`begin; ${isNew ? 'truncate' : 'delete from'} only ${name}`);
  await source.copy(
    `copy ${what} to stdout (${how})`,
    main,
    `copy ${what} from stdin (${how}, freeze ${isNew})`,
  );
  await main.query('commit');
  await main.query(`analyze ${name}`);
}

/** By the number of rows and the sum of their hashes, which does not depend on their order. */
export async function compareTable(
  { name, columns, generated }: Relation,
  source: Session,
  main: Session,
): Promise<Comparison> {
  const sum = (names: readonly string[]): string =>
    `sum(hashtextextended(row(${names.join()})::text collate "C", 0))`;
  const whole = generated.length > 0 ? sum([...columns, ...generated]) : '0';
  const digest = `select count(*), ${sum(columns)}, ${whole} from only ${name}`;
  const [[there], [here]] = await Promise.all([source.query(digest), main.query(WITH_COMMON_TEXT + digest)]);
  const counts = { table: name, sourceRows: Number(there![0]), rows: Number(here![0]) };
  const found = { ...counts, isEqual: String(there) === String(here), differsOnlyInGenerated: false };
  if (found.isEqual || String(there!.slice(0, 2)) !== String(here!.slice(0, 2))) return found;
  // The source's session has our settings so far, and not those with which its rows were written.
  const asUsual = `select set_config(name, reset_val, true) from pg_settings where name = any (${textArray(COMPUTING_SETTINGS)})`;
  await source.query(`savepoint common; ${asUsual}`);
  const isStaleThere = await hasStaleColumns(name, source);
  await source.query('rollback to common');
  if (isStaleThere) return { ...found, differsOnlyInGenerated: true };
  return (await hasStaleColumns(name, main))
    ? found
    : { ...found, isEqual: true, isComputedDifferently: true };
}

/** Whether a stored generated column has another value than its expression gives now. */
async function hasStaleColumns(table: string, session: Session): Promise<boolean> {
  const isStale =
    await session.value(`select string_agg(format('%I::text collate "C" is distinct from (%s)::%s::text collate "C"',
      attname, pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod)), ' or ')
    from pg_attribute join pg_attrdef on adrelid = attrelid and adnum = attnum
    where attrelid = ${literal(table)}::regclass and attgenerated = 's'`);
  return (await session.value(`select exists (select from only ${table} where ${isStale})`)) === 't';
}

export const needsCopy = (found: Comparison): boolean => !found.isEqual && !found.differsOnlyInGenerated;

/** Copies the table if it differs, and returns whether it did. */
export async function repairTable(
  table: Relation,
  source: Session,
  main: Session,
  encoding: string,
): Promise<boolean> {
  const differs = needsCopy(await compareTable(table, source, main));
  if (differs) await copyTable(table, source, main, { encoding, isNew: false });
  return differs;
}
