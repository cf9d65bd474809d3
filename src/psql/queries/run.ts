/** Queries that psql sends itself, mostly for backslash commands. */
import { NOT_CONNECTED } from './send.js';
import type { Session } from '../session.js';
import type { Field, TextRow } from '../../pgwire/client/wire-types.js';

/** The oldest major version that our own queries are written for. */
const OLDEST_SERVER = 15;
/** SQLSTATEs for syntax, a column, a table, a function and a type that the server does not know. */
const UNKNOWN_TO_SERVER = new Set(['42601', '42703', '42P01', '42883', '42704']);

export interface RowsResult {
  fields: Field[];
  rows: TextRow[];
}

/**
 * Runs a query of our own for a backslash command (shown by -E
 * unless hidden). Null, with the error shown, when it failed.
 */
export async function execute(
  session: Session,
  query: string,
  options: { hidden?: boolean } = {},
): Promise<RowsResult | null> {
  const { wire, settings } = session;
  if (!wire) {
    session.error(NOT_CONNECTED);
    return null;
  }
  if (settings.echoHidden !== 'off' && !options.hidden) {
    const text = `/******** QUERY *********/\n${query}\n/************************/\n\n`;
    session.say(text);
    session.logFile?.write(text);
    if (settings.echoHidden === 'noexec') return null;
  }
  let result: RowsResult | null = null;
  let failed = false;
  wire.query(query);
  for (let event = await wire.next(); event; event = await wire.next()) {
    if (event.kind === 'notice') session.serverMessage(event.notice, query, false);
    else if (event.kind === 'tuples') result = { fields: event.fields, rows: event.rows };
    else if (event.kind === 'command') result = { fields: [], rows: [] };
    else if (event.kind === 'error') {
      // Many commands work on older servers too, so the version is blamed only once a query has failed.
      // A COMMIT is exempt: its error may come from the user's deferred trigger.
      const major = session.serverMajor;
      if (
        major < OLDEST_SERVER &&
        query.startsWith('SELECT') &&
        UNKNOWN_TO_SERVER.has(event.error.code ?? '')
      )
        session.error(
          `This command needs PostgreSQL ${OLDEST_SERVER} or later, but the server has version ${major}.`,
        );
      else session.serverMessage(event.error, query, true);
      session.lastError = { message: event.error, query };
      failed = true;
    } else if (event.kind === 'lost') {
      const { serverGone } = await import('../reconnect.js');
      await serverGone(session);
      failed = true;
    }
  }
  return failed ? null : result;
}

/** Runs a query whose failure is reported in one line, without the query that the user did not write. */
export async function lookUp(session: Session, sql: string): Promise<RowsResult | null> {
  if (!session.wire) {
    session.error(NOT_CONNECTED);
    return null;
  }
  const { wire } = session;
  let rows: RowsResult | null = null;
  wire.query(sql);
  for (let event = await wire.next(); event; event = await wire.next()) {
    if (event.kind === 'tuples') rows = { fields: event.fields, rows: event.rows };
    else if (event.kind === 'error')
      session.error(`${event.error.severity ?? 'ERROR'}:  ${event.error.message}`);
  }
  return rows;
}
