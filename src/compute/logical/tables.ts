/** Copies and compares the rows of tables, as of a snapshot of the source. */
import { DbError, errorMessage, reworded } from '../../engine/errors.js';
import type { Relation } from './catalog.js';
import { inLanes, type Connections } from './connections.js';
import { isFrom, isRefusal, literal, type Session } from './session.js';

export interface Comparison {
  readonly table: string;
  readonly sourceRows: number;
  readonly rows: number;
  readonly isEqual: boolean;
  /** All other columns are equal, so another copy would not help. */
  readonly differsOnlyInGenerated: boolean;
}

/** Begins a transaction that sees what an exported snapshot sees. */
export const inSnapshot = (snapshot: string): string =>
  `begin isolation level repeatable read read only; set transaction snapshot ${literal(snapshot)}`;

/**
 * Runs `work` for each table, which the source's session has locked. Returns why the source could not read some of them, by
 * their oids: they were changed since the snapshot, or the session had to give way to a migration.
 */
export async function forEachTable(
  connections: Connections,
  snapshot: string,
  tables: readonly Relation[],
  work: (table: Relation, source: Session, main: Session) => Promise<void>,
): Promise<Map<number, string>> {
  const failures = new Map<number, string>();
  await connections.during((inner) =>
    inLanes(tables, () => {
      let pair: [Session, Session] | null = null;
      return async (table) => {
        const [source, main] = (pair ??= await Promise.all([inner.source(), inner.main()]));
        try {
          await lock(source, snapshot, table);
          await work(table, source, main);
          await source.query('rollback');
        } catch (err) {
          if (isFrom('main', err) && isRefusal(err)) throw notCopied(table, err);
          if (inner.signal.aborted || !isFrom('the source', err)) throw err;
          failures.set(table.oid, `${table.name} could not be read from ${errorMessage(err)}`);
          for (const session of pair) inner.end(session);
          pair = null;
        }
      };
    }),
  );
  return failures;
}

function notCopied({ name }: Relation, err: DbError): DbError {
  return reworded(err, `${name} could not be copied to ${err.message}`, {
    ...(err.details && { details: err.details }),
    hint: 'Functions in its checks and generated columns must name the schemas of what they use. Or exclude it.',
  });
}

/**
 * A table that was truncated or rewritten after a snapshot looks empty to it, and names are looked up as they are now. The
 * query compares the snapshot's rows of the catalogs with functions that read the present ones.
 */
async function lock(source: Session, snapshot: string, { oid, name }: Relation): Promise<void> {
  const isSame = await source.value(`${inSnapshot(snapshot)}; lock table only ${name} in access share mode;
    select to_regclass(${literal(name)}) = oid and pg_relation_filenode(oid) = relfilenode and not exists (
      select from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
        and attname::text is distinct from (pg_identify_object_as_address(c.tableoid, c.oid, attnum)).object_names[3])
    from pg_class c where oid = ${oid}`);
  if (isSame !== 't')
    throw new DbError('SQL_FAILED', 'the source: it was changed meanwhile', {
      details: { side: 'the source' },
    });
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
  const [[there], [here]] = await Promise.all([source.query(digest), main.query(digest)]);
  const isEqual = String(there) === String(here);
  const differsOnlyInGenerated = !isEqual && String(there!.slice(0, 2)) === String(here!.slice(0, 2));
  return {
    table: name,
    sourceRows: Number(there![0]),
    rows: Number(here![0]),
    isEqual,
    differsOnlyInGenerated,
  };
}

export const needsCopy = (found: Comparison): boolean => !found.isEqual && !found.differsOnlyInGenerated;
