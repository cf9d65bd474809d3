/** The search for PostgreSQL's programs. */
import { execFile } from 'node:child_process';
import { realpathSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { DEFAULT_MAJOR } from '../engine/majors.js';
import { isProgram } from './machine.js';
import { reachableBy, type RunAs } from './account.js';
import { isBoundToPlace } from './caches.js';

const run = promisify(execFile);

/** The version of a PostgreSQL program that was run before; null: it is not known. */
export type Known = (program: string) => string | null;

export interface Programs {
  readonly bindir: string;
  /** e.g. "18.4" */
  readonly version: string;
}

/**
 * Returns the first directory with a PostgreSQL `major` that this account can run. Other versions are
 * skipped, and so are programs that fail to run, such as a version manager's shim for one that is not
 * installed.
 */
export async function firstPostgres(
  directories: Iterable<string> | AsyncIterable<string>,
  runAs: RunAs | null,
  known: Known,
  major = DEFAULT_MAJOR.postgresMajor,
): Promise<Programs | null> {
  const seen = new Set<string>();
  for await (const directory of directories) {
    if (!isProgram(path.join(directory, 'postgres'))) continue;
    // A link on PATH leads to where the other programs are.
    const real = realpathSync(path.join(directory, 'postgres'));
    const bindir = path.basename(real) === 'postgres' ? path.dirname(real) : directory;
    if (seen.has(bindir) || !isProgram(path.join(bindir, 'initdb'))) continue;
    seen.add(bindir);
    const version = known(path.join(bindir, 'postgres')) ?? (await versionOf(bindir).catch(() => null));
    if (version === null || Number.parseInt(version, 10) !== major) continue;
    if (runAs && isBoundToPlace(bindir) && !(await reachableBy(runAs, path.join(bindir, 'postgres'))))
      continue;
    return { bindir, version };
  }
  return null;
}

/** Returns the version of the `postgres` in this directory. Throws when it cannot be run. */
export async function versionOf(bindir: string): Promise<string> {
  const { stdout } = await run(path.join(bindir, 'postgres'), ['--version']);
  const match = /PostgreSQL\) (\d+(?:\.\d+)?)/.exec(stdout);
  if (match) return match[1]!;
  throw new Error(`unexpected answer: ${stdout.trim()}`);
}
