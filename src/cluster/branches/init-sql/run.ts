/** Runs a branch's init SQL, as the superuser, up to the first error. */
import pg from 'pg';
import { errorMessage, isDbError } from '../../../engine/errors.js';
import { parseLsn, type Lsn } from '../../../engine/lsn.js';
import type { DefaultServer } from '../../../psql/connection/options.js';
import type { Wire } from '../../../psql/connection/wire.js';
import { sql } from '../../computes/wire-sql.js';
import { inSession, ownSession } from '../../computes/own-session.js';
import { scriptError, stepsOf } from './statements.js';

/** Results are discarded in portions of this many rows. */
const PORTION_ROWS = 1000;

/** Throws USAGE_INIT_SQL, and the reason of `signal`. */
export async function runInitSql(
  server: DefaultServer,
  database: string,
  script: string,
  signal: AbortSignal,
): Promise<void> {
  await rollBackPrepared(server);
  let wire = await connectAt(1, server, database);
  const onAbort = (): void => void wire.client.connection.stream.destroy();
  signal.addEventListener('abort', onAbort);
  try {
    let line = 1;
    for (const step of stepsOf(script)) {
      signal.throwIfAborted();
      ({ line } = step);
      if ('sql' in step) await execute(wire, step.sql, line);
      else {
        assertCommitted(wire, line);
        const previous = wire;
        wire = await connectAt(line, server, step.database);
        await previous.close();
      }
    }
    assertCommitted(wire, line);
  } finally {
    signal.removeEventListener('abort', onAbort);
    await wire.close();
  }
}

/** Returns a position behind all commits so far, asynchronous ones included, once a write quorum has it. */
export async function flushCommits(wire: Wire): Promise<Lsn> {
  const [row] = await sql(wire, 'checkpoint; select redo_lsn from pg_catalog.pg_control_checkpoint()');
  return parseLsn(row![0]!);
}

/**
 * The script cannot see the rows of an inherited prepared transaction, which a client could commit later, and
 * would wait for its locks.
 */
async function rollBackPrepared(server: DefaultServer): Promise<void> {
  const prepared = await inSession(server, null, (wire) =>
    sql(wire, 'select database, gid from pg_catalog.pg_prepared_xacts'),
  );
  for (const [database, gid] of prepared)
    await inSession(server, database!, (wire) => sql(wire, `rollback prepared ${pg.escapeLiteral(gid!)}`));
}

async function connectAt(line: number, server: DefaultServer, database: string): Promise<Wire> {
  try {
    return await ownSession(server, database, { hasUsersPath: true });
  } catch (err) {
    throw isDbError(err, 'PSQL_CONNECT') ? scriptError(line, errorMessage(err)) : err;
  }
}

/** The end of the session would silently undo the open transaction, and the masking with it. */
function assertCommitted(wire: Wire, line: number): void {
  if (wire.status !== 'I') throw scriptError(line, 'a transaction is still open', 'End it with COMMIT.');
}

async function execute(wire: Wire, text: string, line: number): Promise<void> {
  wire.send({ kind: 'query', text }, PORTION_ROWS);
  let error: Error | null = null;
  for (let event = await wire.next(); event; event = await wire.next()) {
    if (event.kind === 'copy-in') wire.endCopy('init SQL cannot supply data; use INSERT');
    // The error's detail is left out: it may show a row that is not masked yet.
    else if (event.kind === 'error') error ??= scriptError(line, event.error.message ?? '', event.error.hint);
    else if (event.kind === 'lost') error ??= scriptError(line, 'the connection to the server was lost');
  }
  if (error) throw error;
}
