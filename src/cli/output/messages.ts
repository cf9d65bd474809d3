/** Errors, hints and warnings, in the form of PostgreSQL's programs: "aurora createdb: error: ...". */
import { DbError, failureMessage, hasErrno } from '../../base/errors.js';
import { abridged, printable } from '../../base/printable.js';

/** Messages contain names that users chose, so they are escaped. A server's messages keep their lines and tabs. */
export function printAs(program: string, what: 'error' | 'hint', text: string): void {
  process.stderr.write(`${program}: ${what}: ${printable(abridged(text), '\n\t')}\n`);
}

/** `forBranch` rewrites the error's own hint. */
export function printHintOf(program: string, err: unknown, forBranch = (hint: string): string => hint): void {
  if (err instanceof DbError && err.hint) printAs(program, 'hint', forBranch(err.hint));
  else if (hasErrno(err, 'ENOSPC', 'EDQUOT', 'SQLITE_FULL'))
    printAs(
      program,
      'hint',
      'Free some space, and try again. If the disk is the cluster\'s, "aurora status" lists what takes it.',
    );
}

/** For an error in a callback, which no command can catch. Node.js would print a line of the bundle, which may be very long. */
export function exitOn(err: unknown): never {
  printAs(
    'aurora',
    'error',
    process.env['DEBUG'] && err instanceof Error ? String(err.stack) : failureMessage(err),
  );
  process.exit(1);
}

const printed = new Set<string>();

/** For input that is read before a command runs, or far from it. Prints each text once: some files are read again and again. */
export function printWarning(text: string): void {
  if (!printed.has(text)) process.stderr.write(`aurora: warning: ${printable(abridged(text))}\n`);
  printed.add(text);
}
