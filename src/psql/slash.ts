/** The context and result of a backslash command. The commands are in commands/, and run by run-slash.ts. */
import type { ConditionalStack } from './conditional.js';
import type { ArgumentKind, SlashArgument } from './scan/slash-scanner.js';
import type { QueryBuffer, SqlScanner } from './scan/sql-scanner.js';
import type { Session } from './session.js';

/**
 * The main loop's next step after a command: continue; send the query buffer; rescan it (edited); end the
 * script or session.
 */
export type SlashResult = 'done' | 'send' | 'edited' | 'quit' | 'error';

/**
 * Runs a script, its name taken as relative to the one that names it or to the working directory; returns
 * psql's exit status.
 */
export type RunFile = (session: Session, name: string, isRelative: boolean) => Promise<number>;

/** A running command. */
export interface SlashContext extends SlashPlace {
  session: Session;
  /** The name as typed, without its backslash: "d+", "gx". */
  name: string;
  /** The next argument's text, null when there is none. */
  arg(kind?: ArgumentKind, stripSemicolon?: boolean): string | null;
  /** The same with its quoting. */
  quotedArg(kind?: ArgumentKind, stripSemicolon?: boolean): SlashArgument | null;
}

export interface SlashCommand {
  run(context: SlashContext): Promise<SlashResult> | SlashResult;
  /** How arguments are skipped in the inactive branch of an \if. */
  skip?: ArgumentKind;
  /** \if and related commands run in inactive branches too. */
  isBranching?: boolean;
}

/** Where a line's command runs. */
export interface SlashPlace {
  conditions: ConditionalStack;
  /** Absent for a command of -c. */
  query: QueryBuffer | null;
  previous: QueryBuffer | null;
  sql: SqlScanner | null;
  runFile: RunFile;
}

/** Reports the error that ends a command. */
export function fail(session: Session, message: string): SlashResult {
  session.error(message);
  return 'error';
}

/** Reports a missing argument. */
export function missingArgument({ session, name }: SlashContext): SlashResult {
  return fail(session, `\\${name}: missing required argument`);
}

export function remainingArguments(context: SlashContext): string[] {
  const list: string[] = [];
  for (let word = context.arg(); word !== null; word = context.arg()) list.push(word);
  return list;
}
