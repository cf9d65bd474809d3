/**
 * The commands of psql that init SQL may have: `\connect DATABASE`, and those that change nothing but psql's
 * output, which are skipped. The others could run programs, reach other servers, read files that a later reset
 * does not have, or let a script succeed in part. Pure.
 */
import { NO_VARIABLES, type ScanHost, type ScanInput } from '../../../psql/scan/input.js';
import { SlashScanner, type SlashArgument } from '../../../psql/scan/slash-scanner.js';
import { scriptError } from './errors.js';

/** pg_dump writes the last two; they forbid other backslash commands, as is done here anyway. */
const SKIPPED = /^(?:echo|qecho|warn|timing|conninfo|pset|[aCfHtTx]|restrict|unrestrict)$/;
const OUTPUT_VARIABLE = /^(?:ECHO|ECHO_HIDDEN|FETCH_COUNT|QUIET|SHOW_ALL_RESULTS|SHOW_CONTEXT|VERBOSITY)$/;
/** No value means on, and a word may be abbreviated. */
const ON = /^(?:|on|1|t|tr|tru|true|y|ye|yes)$/i;
const CONNECTION_STRING = /^-|=|^postgres(?:ql)?:\/\//;

/**
 * Reads the command that follows a backslash. Returns the database of a `\connect`, and null for a command
 * that is skipped. Throws USAGE_INIT_SQL.
 */
export function readMetaCommand(input: ScanInput, line: number): string | null {
  // psql would take the statements after it for arguments, and not run them.
  if (input.peek(/[^\r]*\r\s*\S/y) !== null)
    throw scriptError(line, 'a line ends with a carriage return alone', 'Save the file with LF or CR LF.');
  const fail = (problem: string): never => {
    throw scriptError(line, problem);
  };
  const host: ScanHost = {
    ...NO_VARIABLES,
    error: fail,
    backtick: () => fail('backquotes are not supported'),
  };
  const scanner = new SlashScanner(input, host, () => true);
  const name = scanner.commandName();
  const isConnect = name === 'c' || name === 'connect';
  const args: SlashArgument[] = [];
  for (let arg; (arg = scanner.argument(isConnect ? 'name-as-is' : 'normal', isConnect));) args.push(arg);
  scanner.end();

  const [first, ...others] = args;
  if (isConnect && first && others.length === 0 && isDatabase(first)) return first.text;
  if (SKIPPED.test(name) || (first && changesNothing(name, first.text, others))) return null;
  throw scriptError(
    line,
    `\\${name} is not supported in this form`,
    'Init SQL has "\\connect DATABASE", "\\set ON_ERROR_STOP on", and commands for output such as \\echo.',
  );
}

function isDatabase({ text, quote }: SlashArgument): boolean {
  return text !== '' && (quote === '"' || (quote !== ':' && !CONNECTION_STRING.test(text)));
}

function changesNothing(name: string, subject: string, others: readonly SlashArgument[]): boolean {
  if (name === 'encoding') return /^utf-?8$/i.test(subject);
  if (name !== 'set' && name !== 'unset') return false;
  if (OUTPUT_VARIABLE.test(subject)) return true;
  const value = others.map(({ text }) => text).join('');
  return name === 'set' && (subject === 'ON_ERROR_STOP' || subject === 'AUTOCOMMIT') && ON.test(value);
}
