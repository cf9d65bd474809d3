/** Splits an init SQL script into statements and changes of database, by psql's rules. Pure. */
import { NO_VARIABLES, ScanInput } from '../../../psql/scan/input.js';
import { SqlScanner } from '../../../psql/scan/sql-scanner.js';
import { scriptError } from './errors.js';
import { readMetaCommand } from './meta-commands.js';

/** `line` is where it ends, as in psql's messages. `data` has the input of each COPY FROM STDIN in it. */
export type ScriptStep = { readonly line: number } & (
  | { readonly sql: string; readonly data?: readonly string[] }
  | { readonly database: string }
);

/**
 * `hasStandardStrings` gives the session's standard_conforming_strings, which a statement may change for the
 * following lines. Throws USAGE_INIT_SQL when it reaches a backslash command that is not allowed.
 */
export function* stepsOf(script: string, hasStandardStrings = (): boolean => true): Generator<ScriptStep> {
  const scanner = new SqlScanner(NO_VARIABLES);
  const query = { text: '' };
  const lines = script.replace(/^\ufeff|\n$/g, '').split('\n');
  let line = 0;
  const copyData = (): string => {
    const first = line;
    while (line < lines.length && !/^\\\.\r?$/.test(lines[line]!)) line++;
    const rows = lines.slice(first, line);
    line = Math.min(line + 1, lines.length);
    return rows.map((row) => `${row}\n`).join('');
  };
  const statement = (): ScriptStep => {
    const step = { line, sql: query.text };
    const data = Array.from({ length: scanner.copiesIn }, copyData);
    query.text = '';
    scanner.copiesIn = 0;
    return data.length > 0 ? { ...step, data } : step;
  };
  while (line < lines.length) {
    const input = new ScanInput(lines[line++]!);
    const isStandard = hasStandardStrings();
    if (query.text !== '') query.text += '\n';
    for (;;) {
      const { result } = scanner.scan(input, query, isStandard);
      if (result === 'semicolon') yield statement();
      else if (result !== 'backslash') break;
      else {
        const database = readMetaCommand(input, line);
        if (database === null) continue;
        // psql would send it to the next database, and so leave the intended one unmasked.
        if (!isOnlyComments(query.text))
          throw scriptError(line, 'a backslash command follows a statement without ";"');
        query.text = '';
        yield { line, database };
      }
    }
  }
  if (query.text !== '') yield statement();
}

function isOnlyComments(text: string): boolean {
  const input = new ScanInput(text);
  for (let depth = 0; !input.atEnd;)
    if (input.match(/\/\*/y) !== null) depth++;
    else if (depth > 0 && input.match(/\*\//y) !== null) depth--;
    else if (input.match(depth > 0 ? /[^*/]+|[^]/y : /\s+|--[^\n\r]*/y) === null) return false;
  return true;
}
