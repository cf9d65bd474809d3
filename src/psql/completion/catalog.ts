/** Names from the server that match what has been typed. */
import pg from 'pg';
import type { Session } from '../session.js';
import type { NamedTable } from './statement.js';

/** The maximum number of names offered. */
const LIMIT = 1000;
const SAVEPOINT = 'pg_psql_completion';

export const TABLES = "c.relkind IN ('r', 'p', 'v', 'm', 'f')";

/**
 * Runs a query and returns its first column, without disturbing the session: it is skipped in a failed transaction, and
 * an error or ^C stays unseen and leaves the open transaction as it was.
 */
async function rows(session: Session, query: string): Promise<string[]> {
  const { wire } = session;
  if (!wire || wire.isBusy || wire.pipeline !== 'off' || wire.status === 'E') return [];
  const isGuarded = wire.status === 'T';
  const found: string[] = [];
  wire.query(isGuarded ? `SAVEPOINT ${SAVEPOINT}; ${query}; RELEASE ${SAVEPOINT}` : query);
  for (let event = await wire.next(); event; event = await wire.next())
    if (event.kind === 'tuples') found.push(...event.rows.map((row) => row[0] ?? ''));
  if (isGuarded && (wire.status as string) === 'E') {
    wire.query(`ROLLBACK TO ${SAVEPOINT}; RELEASE ${SAVEPOINT}`);
    while (await wire.next());
  }
  return [...new Set(found)];
}

/** Lists the values of the one-column `query` that begin with `typed`. */
export function names(session: Session, query: string, typed: string): Promise<string[]> {
  const start = pg.escapeLiteral(typed);
  return rows(
    session,
    `SELECT name FROM (${query}) AS names (name) WHERE pg_catalog.starts_with(name::pg_catalog.text, ${start}) ORDER BY 1 LIMIT ${LIMIT}`,
  );
}

/** Relations by name, with schemas where one is being typed. */
export function relations(session: Session, typed: string, condition: string): Promise<string[]> {
  const from = 'FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace';
  if (typed.includes('.'))
    return names(
      session,
      `SELECT pg_catalog.quote_ident(n.nspname) || '.' || pg_catalog.quote_ident(c.relname) ${from} WHERE ${condition}`,
      typed,
    );
  const hideSystem = typed.startsWith('pg_') ? '' : " AND n.nspname <> 'pg_catalog'";
  const schemas = "UNION SELECT pg_catalog.quote_ident(nspname) || '.' FROM pg_catalog.pg_namespace";
  return names(
    session,
    `SELECT pg_catalog.quote_ident(c.relname) ${from} WHERE ${condition} AND pg_catalog.pg_table_is_visible(c.oid)${hideSystem} ${typed === '' ? '' : schemas}`,
    typed,
  );
}

/** Columns of these tables; only of one of them when it qualifies what is typed. */
export function columns(session: Session, tables: NamedTable[], typed: string): Promise<string[]> {
  const qualifier = typed.slice(0, typed.lastIndexOf('.') + 1);
  const meant = qualifier === '' ? tables : tables.filter(({ alias }) => `${alias}.` === qualifier);
  if (meant.length === 0) return Promise.resolve([]);
  const list = meant.map(({ name }) => `pg_catalog.to_regclass(${pg.escapeLiteral(name)})`).join(', ');
  return names(
    session,
    `SELECT ${pg.escapeLiteral(qualifier)} || pg_catalog.quote_ident(attname) FROM pg_catalog.pg_attribute WHERE attrelid IN (${list}) AND attnum > 0 AND NOT attisdropped`,
    typed,
  );
}
