/**
 * Splits an init SQL script into statements, by psql's rules. Of psql's commands only `\connect DATABASE` is
 * allowed: the others could run programs, reach other servers, or read files that a later reset does not have.
 * Pure.
 */
import { DbError } from '../../../engine/errors.js';
import { NO_VARIABLES, ScanInput } from '../../../psql/scan/input.js';
import { SqlScanner } from '../../../psql/scan/sql-scanner.js';

/** `line` is where it ends, as in psql's messages. */
export type ScriptStep = { readonly line: number } & (
  | { readonly sql: string }
  | { readonly database: string }
);

const CONNECT = /^c(?:onnect)?\s+(?:"((?:[^"]|"")+)"|([^\s"'`\\;=:]+))\s*;?\s*$/;

export function scriptError(line: number, problem: string, hint?: string): DbError {
  return new DbError('USAGE_INIT_SQL', `init SQL failed at line ${line}: ${problem}`, {
    ...(hint !== undefined && { hint }),
  });
}

/** Throws USAGE_INIT_SQL when it reaches a backslash command that is not allowed. */
export function* stepsOf(script: string): Generator<ScriptStep> {
  const scanner = new SqlScanner(NO_VARIABLES);
  const query = { text: '' };
  const lines = script.replace(/^\ufeff|\n$/g, '').split('\n');
  for (const [index, text] of lines.entries()) {
    const line = index + 1;
    const input = new ScanInput(text);
    if (query.text !== '') query.text += '\n';
    for (;;) {
      const { result } = scanner.scan(input, query, true);
      if (result === 'backslash') {
        if (query.text !== '') throw scriptError(line, 'a backslash command follows a statement without ";"');
        yield { line, database: databaseIn(input.match(/[^]*/y)!, line) };
      }
      if (result !== 'semicolon') break;
      yield { line, sql: query.text };
      query.text = '';
    }
  }
  if (query.text !== '') yield { line: lines.length, sql: query.text };
}

function databaseIn(command: string, line: number): string {
  const [, quoted, plain] = CONNECT.exec(command) ?? [];
  const database = quoted?.replaceAll('""', '"') ?? plain;
  if (database !== undefined) return database;
  throw scriptError(
    line,
    `\\${command.split(/\s/, 1)[0]} is not supported in this form`,
    'The only backslash command is "\\connect DATABASE".',
  );
}
