/** Runs a branch's init SQL, as the superuser, up to the first error. */
import { setImmediate } from 'node:timers/promises';
import pg from 'pg';
import { sqlstateOf } from '../../../postgres/some-database.js';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { parseLsn, type Lsn } from '../../../engine/lsn.js';
import type { DefaultServer } from '../../../pgwire/client/options.js';
import type { ServerMessage } from '../../../pgwire/client/server-message.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { sql, stopConverting } from '../../computes/wire-sql.js';
import { inSession, ownSession } from '../../computes/own-session.js';
import { scriptError, serverError } from './errors.js';
import { stepsOf } from './statements.js';

/** Results are discarded in portions of this many rows. */
const PORTION_ROWS = 1000;
/** The time after which the check of a long script lets other work run. */
const SLICE_MS = 5;

/**
 * Refuses unsupported backslash commands before anything runs. Where strings end depends on a setting of the
 * session, so a script passes if it does with either value; runInitSql() checks again. Throws USAGE_INIT_SQL.
 */
export async function checkMetaCommands(script: string): Promise<void> {
  const read = async (isStandard: boolean): Promise<void> => {
    let since = performance.now();
    for (const steps = stepsOf(script, () => isStandard); !steps.next().done;)
      if (performance.now() - since > SLICE_MS) since = await setImmediate().then(() => performance.now());
  };
  if (script.includes('\\'))
    await read(true).catch((err: Error) => read(false).catch(() => Promise.reject(err)));
}

/** Throws USAGE_INIT_SQL. */
export async function runInitSql(server: DefaultServer, database: string, script: string): Promise<void> {
  await rollBackPrepared(server);
  let wire = await connectAt(1, server, database);
  try {
    let line = 1;
    for (const step of stepsOf(script, () => wire.parameters.get('standard_conforming_strings') !== 'off')) {
      ({ line } = step);
      if ('sql' in step) await execute(wire, step.sql, step.data ?? [], line);
      else {
        assertCommitted(wire, line);
        const previous = wire;
        wire = await connectAt(line, server, step.database);
        await previous.close();
      }
    }
    assertCommitted(wire, line);
  } finally {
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
export async function rollBackPrepared(server: DefaultServer): Promise<void> {
  const prepared = await inSession(server, null, async (wire) => {
    await stopConverting(wire);
    return sql(wire, 'select database, gid from pg_catalog.pg_prepared_xacts');
  });
  for (const [database, gid] of prepared)
    await inSession(server, database!, async (wire) => {
      await stopConverting(wire);
      await sql(wire, `rollback prepared ${pg.escapeLiteral(gid!)}`);
    });
}

async function connectAt(line: number, server: DefaultServer, database: string): Promise<Wire> {
  try {
    return await ownSession(server, database, { isForScript: true });
  } catch (err) {
    if (!isDbError(err, 'PSQL_CONNECT')) throw err;
    // A login trigger may have quoted a row.
    if (sqlstateOf(err.cause) !== null) throw serverError(line, database, err.cause as ServerMessage);
    throw scriptError(line, errorMessage(err));
  }
}

/** The end of the session would silently undo the open transaction, and the masking with it. */
function assertCommitted(wire: Wire, line: number): void {
  if (wire.status !== 'I') throw scriptError(line, 'a transaction is still open', 'End it with COMMIT.');
}

async function execute(wire: Wire, text: string, data: readonly string[], line: number): Promise<void> {
  wire.send({ kind: 'query', text }, PORTION_ROWS);
  let error: Error | null = null;
  let copies = 0;
  for (let event = await wire.next(); event; event = await wire.next()) {
    if (event.kind === 'copy-in') {
      const rows = data[copies++];
      if (rows) await wire.copyData(Buffer.from(rows));
      wire.endCopy(rows === undefined ? 'the script has no data for it' : null);
    } else if (event.kind === 'error') error ??= serverError(line, text, event.error);
    else if (event.kind === 'lost') error ??= scriptError(line, 'the connection to the server was lost');
  }
  if (error) throw error;
}
