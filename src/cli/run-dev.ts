/** Runs the command of `aurora dev -- COMMAND` with its database. It is also a small bundle of its own, for bin/run.js. */
import path from 'node:path';
import { onPath } from '../compute/postgres/machine.js';
import { choiceNotes, readyDatabase, type DevDatabase } from '../dev/database.js';
import { findCheckout } from '../dev/git.js';
import { readIfThere } from '../engine/absent-files.js';
import { errnoWords, hasErrno } from '../engine/errors.js';
import { printable } from '../engine/printable.js';
import { runToItsEnd } from './run-program.js';

/** Writes to standard error, because standard output belongs to the user's command. */
export function say(line: string): void {
  process.stderr.write(`aurora dev: ${printable(line, '\n')}\n`);
}

/** False: the database needs work first, or there is an error, which the whole command then finds and reports. */
export async function runIfReady(command: readonly string[]): Promise<boolean> {
  let database: DevDatabase | null;
  try {
    const checkout = findCheckout();
    database = await readyDatabase(checkout);
    if (!database) return false;
    choiceNotes(checkout, database).forEach(say);
  } catch {
    return false;
  }
  await runWith(database, command);
  return true;
}

/** Sets the exit status. As in a shell, that is 127 for a missing program, and 126 for one that cannot be run. */
export async function runWith(
  database: DevDatabase,
  [program = '', ...args]: readonly string[],
): Promise<void> {
  const { host, port, role, password, database: name } = database.connection;
  const env: NodeJS.ProcessEnv = {
    ...process.env,
    DATABASE_URL: database.url,
    AURORA_HOME: database.directory,
    PGHOST: host,
    PGPORT: String(port),
    PGUSER: role,
    PGPASSWORD: password ?? undefined,
    PGDATABASE: name,
    // The shell's values are meant for another server, and would override those above.
    PGHOSTADDR: undefined,
    PGSERVICE: undefined,
    // Some drivers, such as Go's pq, require TLS by default, which a project's own cluster does not have.
    PGSSLMODE: database.isAttached ? process.env['PGSSLMODE'] : 'disable',
  };
  try {
    if (program === '') throw new Error('its name is empty');
    if (!program.includes('/') && onPath(program) === null) env['PATH'] = await withPostgres(database);
    await runToItsEnd(program, args, env, isFromKeyboard);
  } catch (err) {
    say(`error: could not run "${program}": ${errnoWords(err)}`);
    process.exitCode = hasErrno(err, 'ENOENT') ? 127 : 126;
  }
}

/** The PostgreSQL that a cluster uses is often not on the PATH. */
async function withPostgres({ directory }: DevDatabase): Promise<string> {
  const { findProgram } = await import('../cluster/client-program.js');
  const bindir = path.dirname(await findProgram('postgres', directory));
  return [process.env['PATH'], bindir].filter(Boolean).join(path.delimiter);
}

/** A terminal signals its whole foreground group, and many programs skip their clean-up at a second ^C. */
function isFromKeyboard(signal: NodeJS.Signals): boolean {
  if (signal !== 'SIGINT' && signal !== 'SIGQUIT') return false;
  const [, , group, , , foreground] = (readIfThere('/proc/self/stat') ?? '').replace(/.*\) /s, '').split(' ');
  return group !== undefined && group === foreground;
}
