/**
 * Runs `aurora psql` where it needs neither the framework of the commands nor a cluster's manager. It is a small bundle of
 * its own, for bin/run.js: loading the bundle of all commands would take longer than a short query.
 */
import { isDeepStrictEqual } from 'node:util';
import { defaultServer } from '../cluster/default-server.js';
import { isSettled } from '../cluster/manager/settled.js';
import { DbError, failureMessage, hasErrno, type ErrorCode } from '../base/errors.js';
import type { ClusterState } from '../psql/cluster-state.js';
import { processIo } from '../psql/io.js';
import { runPsql } from '../psql/main.js';
import { rawArguments } from '../psql/raw-arguments.js';
import { checkEnvironment, hasDaemonSettings } from './inputs/environment.js';
import { exitOn, printAs, printHintOf } from './output/messages.js';
import { writeWholeOrFail } from './output/whole-writes.js';

const PROGRAM = 'aurora psql';
/** --as-of, --branch and --help, also abbreviated, and the options that get a hint at AURORA_HOME. */
const NEEDS_COMMAND = /^(--(a|b|h(?!o)|pg)|-[?D])/;

/**
 * Returns false, having done nothing, if the whole command is needed. `statusOf` comes from the bundle of all commands,
 * which has a DbError of its own.
 */
export async function runIfPlain(
  words: string[],
  statusOf: (root: string) => Promise<ClusterState>,
): Promise<boolean> {
  const root = process.env['AURORA_HOME'];
  if (words.some((word) => NEEDS_COMMAND.test(word)) || !isEnvironmentPlain() || (root && !isSettled(root)))
    return false;
  const cluster = (): Promise<ClusterState> =>
    statusOf(root!).catch((err: DbError) => {
      throw err.name === 'DbError' ? new DbError(err.code as ErrorCode, err.message) : err;
    });
  process.on('uncaughtException', exitOn);
  writeWholeOrFail();
  // As in the framework: psql handles errors while it runs, and its last output may still find no reader.
  process.stdout.on('error', (err) => hasErrno(err, 'EPIPE') || exitOn(err));
  let status = 1;
  try {
    status = await runPsql(
      rawArguments(words),
      processIo(),
      () => defaultServer(root),
      root ? cluster : null,
    );
  } catch (err) {
    printAs(PROGRAM, 'error', failureMessage(err));
    printHintOf(PROGRAM, err);
  }
  if (status !== 0) process.exit(status);
  process.stdin.destroy(); // an open pipe would keep the process waiting
  return true;
}

function isEnvironmentPlain(): boolean {
  const [given, checked] = [{ ...process.env }, { ...process.env }];
  const hasWarnings = checkEnvironment(checked, false).length > 0;
  // Under "aurora dev", an undo may have outdated AURORA_HOME.
  return (
    !hasWarnings && !('AURORA_DEV' in given) && isDeepStrictEqual(checked, given) && !hasDaemonSettings(given)
  );
}
