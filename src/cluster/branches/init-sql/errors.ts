/**
 * The errors of init SQL. They end up in the logs of jobs and in the API's list of operations, whose readers
 * may not be allowed to see the parent's data. So PostgreSQL's message is passed on only where it is known to
 * quote no row. Pure.
 */
import { DbError } from '../../../base/errors.js';
import type { ServerMessage } from '../../../pgwire/client/server-message.js';

/**
 * SQLSTATEs for which the server names only objects, and has any values in the detail: cardinality, length,
 * division by zero, constraints, the transaction's state, dependencies, deadlocks, resources, cancellation.
 */
const WITHOUT_VALUES = /^(?:21|22001|22012|23|25|2B|40|53|57)/;
/** Unsupported features, access rules and the state of objects. Values would be quoted, or follow a colon. */
const ABOUT_OBJECTS = /^(?:0A|3D|3F|42|55)/;
const PLAIN_WORDS = /^[A-Za-z_ ]+$/;
/** A cast to regclass reports a value in the same words, so the name must be one that the statement has. */
const ABOUT_NAME =
  /^(?:[a-z]+ ){1,3}"([^"]+)"(?: of relation "([^"]+)")? (?:does not exist|already exists|is not currently accepting connections)$/;

/** As preload/calls/outbound.c words it. */
const NO_CONNECTIONS = 'a branch may not connect to other servers';

export function scriptError(line: number, problem: string, hint?: string): DbError {
  return new DbError('USAGE_INIT_SQL', `init SQL failed at line ${line}: ${problem}`, {
    ...(hint !== undefined && { hint }),
  });
}

/** `statement`: the text that the server has refused. */
export function serverError(line: number, statement: string, error: ServerMessage): DbError {
  const { code = 'XX000', message = '', detail, hint, where } = error;
  // The destination may come from a row.
  if ([message, detail, hint].join().includes(NO_CONNECTIONS))
    return scriptError(
      line,
      `${NO_CONNECTIONS} (SQLSTATE ${code})`,
      'Leave foreign tables out of the script, or name the server with: aurora branch create NAME --allow HOST:PORT. For a reset, run "aurora branch allow" first.',
    );
  if (!quotesNoRow(statement, error))
    return scriptError(
      line,
      `SQLSTATE ${code}; the message is not shown, because it may quote data that is not masked`,
      'To see it, create a branch without init SQL, and run: aurora psql --branch NAME -v ON_ERROR_STOP=1 -f FILE',
    );
  return scriptError(line, `${message} (SQLSTATE ${code})`, where === undefined ? hint : undefined);
}

function quotesNoRow(
  statement: string,
  { code = '', message = '', position, where }: ServerMessage,
): boolean {
  // The script's own RAISE, with a constant text.
  if (statement.includes(`'${message.replaceAll("'", "''")}'`)) return true;
  const [, ...names] = ABOUT_NAME.exec(message) ?? [];
  const isWritten = (name = ''): boolean =>
    statement.includes(name) || statement.toLowerCase().includes(name);
  if (ABOUT_OBJECTS.test(code) && names.length > 0 && names.every(isWritten)) return true;
  // A function can raise any text under any SQLSTATE, and can build statements from values.
  if (where !== undefined) return false;
  // Only the parser gives a position, and it reads no rows.
  if (position !== undefined) return true;
  return WITHOUT_VALUES.test(code) || (ABOUT_OBJECTS.test(code) && PLAIN_WORDS.test(message));
}
