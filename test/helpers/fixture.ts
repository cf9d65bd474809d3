/**
 * What most suites need: a temporary directory, the logs of a failure, and the check that a command succeeded.
 * Unit tests use it too, so it must start no process: commands are run by test/commands/cli.ts.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

export interface TempDirectory {
  readonly dir: string;
  readonly remove: () => Promise<void>;
}

/** Makes a directory that the caller removes. Other accounts, such as PostgreSQL's, can pass through it. */
export async function tempDirectory(): Promise<TempDirectory> {
  const dir = await fs.realpath(await fs.mkdtemp(path.join(os.tmpdir(), 'oa-tmp-')));
  await fs.chmod(dir, 0o711);
  return { dir, remove: () => fs.rm(dir, { recursive: true, force: true }) };
}

/** Runs `body` with a new directory, and removes that in any case. */
export async function withDir<T>(body: (dir: string) => T | Promise<T>): Promise<T> {
  const { dir, remove } = await tempDirectory();
  try {
    return await body(dir);
  } finally {
    await remove();
  }
}

export interface SuiteDirectory {
  readonly dir: string;
  /** Returns a path below the directory. */
  readonly path: (...names: string[]) => string;
}

/**
 * Gives a suite one directory, or a new one for each test. Call it before the hooks that use the directory. It is
 * removed after all of the suite's own hooks, which stop the processes that work in it.
 */
export function useDirectory(scope: 'for the suite' | 'for each test' = 'for the suite'): SuiteDirectory {
  let made: TempDirectory | undefined;
  const make = async (): Promise<void> => void (made = await tempDirectory());
  const remove = async (): Promise<void> => made?.remove();
  const dir = (): string => made?.dir ?? assert.fail('the directory exists only in hooks and tests');
  // A hook that is added while the suite runs comes after those that the suite has declared.
  before(async function () {
    const suite = this.test!.parent!;
    // Mocha leaves out the hooks that follow a failed one, but not those of the enclosing suite.
    suite.parent?.afterAll(remove);
    if (scope === 'for each test') return void suite.afterEach(remove);
    suite.afterAll(remove);
    await make();
  });
  if (scope === 'for each test') beforeEach(make);
  return {
    get dir() {
      return dir();
    },
    path: (...names) => path.join(dir(), ...names),
  };
}

/** After each failed test, prints what `sources` return. Call it before a hook that removes the logs. */
export function printOnFailure(...sources: (() => unknown)[]): void {
  afterEach(async function () {
    if (this.currentTest?.isFailed()) for (const source of sources) console.error(await source());
  });
}

interface Ended {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Asserts that a command ended with status 0, or else shows all that it printed. Returns the result. */
export function succeeded<T extends Ended>(result: T, command = 'the command'): T {
  const { status, stdout, stderr } = result;
  assert.equal(status, 0, `${command} ended with status ${status}:\n${stdout}${stderr}`);
  return result;
}
