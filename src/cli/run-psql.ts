/**
 * Runs psql against the cluster of a directory. Modules are loaded on demand, so that a session starts at
 * once.
 */

import type { ClusterReport } from '../cluster/status/status.js';
import { withHintFields } from './hints/branch-hints.js';
import { managerOf } from './command.js';

/**
 * Runs psql and returns its exit status. `root` is the cluster or branch to use when no server is named, if
 * any. `forBranch` rewrites hints.
 */
export async function runPsqlOn(
  root: string | undefined,
  argv: string[],
  forBranch: (text: string) => string,
): Promise<number> {
  const past =
    root && argv.some((text) => text.startsWith('--a'))
      ? await (await import('../cluster/point-in-time/start.js')).pointInTimeStarter(root, argv)
      : null;
  const { runPsql } = await import('../psql/main.js');
  const { processIo } = await import('../psql/io.js');
  if (!root) return runPsql(argv, processIo(), () => null);
  const { defaultServer } = await import('../cluster/default-server.js');
  const cluster = async () => withHintFields(await statusOf(root), forBranch);
  return runPsql(argv, processIo(), () => defaultServer(root), cluster, past);
}

/** For \aurora. */
export async function statusOf(root: string): Promise<ClusterReport> {
  return (await managerOf(root)).status();
}

/** Returns the value of --branch in psql's arguments. */
export async function branchIn(argv: string[]): Promise<string | undefined> {
  // psql accepts abbreviated options.
  if (!argv.some((text) => text.startsWith('--b'))) return undefined;
  const { parseCommandLine } = await import('../psql/options.js');
  const parsed = parseCommandLine(argv);
  return ('options' in parsed && parsed.options.findLast(([name]) => name === 'branch')?.[1]) || undefined;
}
