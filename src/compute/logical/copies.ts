/** Gives a writable copy of a follower the checks, triggers and rules of the source, which main has suspended. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Logger } from 'pino';
import { keptGuards, type LogicalState } from '../../engine/copies/logical-state.js';
import { DbError } from '../../base/errors.js';
import { serverCommand, type PgInstall } from '../../postgres/install.js';
import { RESUME_CHECKS } from './checks.js';
import { isRefusal, type Session } from './sessions/session.js';

/** Settings of the database or the server that would be in the way. */
const PREPARATION = `set default_transaction_read_only = off; set statement_timeout = 0; set transaction_timeout = 0;
  set search_path = ''; set standard_conforming_strings = on`;

function statementsOf(state: LogicalState): string[] {
  const kept = keptGuards(state);
  return [
    ...state.atRelease,
    ...(state.guards ?? []).flatMap((one) => (kept.includes(one) ? [] : one.removal)),
  ];
}

/** May be repeated. */
export async function resume(main: Session, state: LogicalState, log: Logger): Promise<void> {
  for (const statement of statementsOf(state))
    await main.query(statement).catch((err: unknown) => {
      if (!isRefusal(err) || statement === RESUME_CHECKS) throw err;
      log.warn({ statement, err: err.message }, 'an object that was left out cannot be enabled');
    });
}

/** The same in a data directory that no server runs on. Returns warnings. Throws COMPUTE_PG_START. */
export async function resumeInDirectory(
  install: PgInstall,
  dataDir: string,
  state: LogicalState,
): Promise<string[]> {
  const others = statementsOf(state).filter((statement) => statement !== RESUME_CHECKS);
  if (others.length === 0 && !state.hasSuspendedChecks) return [];
  const settings = [
    'shared_preload_libraries=',
    'log_destination=stderr',
    'log_min_messages=error',
    'lc_messages=C',
  ];
  const args = [
    '--single',
    '-j',
    '-D',
    dataDir,
    ...settings.flatMap((one) => ['-c', one]),
    '--',
    state.database,
  ];
  const server = serverCommand(install, args, {});
  const running = promisify(execFile)(server.file, server.args, { ...server.options, cwd: '/' });
  const script = [
    "set client_encoding = 'UTF8'",
    PREPARATION,
    ...others,
    'set exit_on_error = on',
    RESUME_CHECKS,
  ];
  // Its exit status says why it stopped reading.
  running.child.stdin!.on('error', () => undefined).end(script.map((one) => `${one};\n\n`).join(''));
  const { stderr } = await running.catch((cause: Error & { stderr?: string }) => {
    const why = /(?:FATAL|PANIC): +(.*)/.exec(cause.stderr ?? '')?.[1] ?? cause.message;
    throw new DbError('COMPUTE_PG_START', `the checks that main suspends could not be restored: ${why}`, {
      cause,
      hint: 'Export a branch instead.',
    });
  });
  return [...stderr.matchAll(/ERROR: +(.*)/g)].map(
    ([, why]) => `warning: an object that was left out cannot be enabled: ${why}`,
  );
}
