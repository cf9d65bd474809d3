/** What an ordinary user does with an installed OpenAurora, for the tests of installations. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import { findPostgres } from '../../src/postgres/install.js';
import { runTranscript, type Shell } from './transcript.js';

const run = promisify(execFile);
export const ROOT = path.resolve(import.meta.dirname, '../..');
/** An account that owns nothing. */
const NOBODY = 65534;

/** The shell of an account that owns only its new home directory, and has these directories on its PATH. */
export async function ordinaryUser(home: string, searchPath: readonly string[]): Promise<Shell> {
  const isRoot = process.getuid?.() === 0;
  await fs.mkdir(home, { mode: 0o755 });
  if (isRoot) await fs.chown(home, NOBODY, NOBODY);
  const env = {
    HOME: home,
    PATH: searchPath.join(path.delimiter),
    AURORA_PG_BINDIR: (await findPostgres()).bindir,
  };
  return { cwd: home, env, ...(isRoot ? { uid: NOBODY, gid: NOBODY } : {}) };
}

/** Runs the `aurora` on the user's PATH, and returns its output. */
export async function auroraOf(user: Shell, ...args: string[]): Promise<string> {
  return (await run('aurora', args, user)).stdout;
}

/** Stops the cluster in this directory of the user's, unless it is gone or stopped. */
export async function stopIfRunning(user: Shell, dir: string): Promise<void> {
  const files = path.join(user.cwd, dir, 'run');
  if (existsSync(files) && (await fs.readdir(files)).some((name) => name.endsWith('.pid')))
    await auroraOf(user, 'stop', '-D', dir, '-m', 'immediate');
}

/** A cluster from nothing to a row that outlives a restart. Its status shows the release that --version does. */
export async function mainJob(shell: Shell, storageNodes: number): Promise<void> {
  const user = { ...shell, env: { ...shell.env, AURORA_HOME: 'data' } };
  await auroraOf(user, 'initdb', '--storage-nodes', String(storageNodes), '-p', String(await freePort()));
  try {
    await auroraOf(user, 'start');
    await auroraOf(user, 'createdb', 'shop');
    await auroraOf(user, 'psql', '-c', 'create table t as select 42 as n', 'shop');
    await auroraOf(user, 'restart');
    assert.equal(await auroraOf(user, 'psql', '-Atc', 'select n from t', 'shop'), '42\n');
    const status = JSON.parse(await auroraOf(user, 'status', '--json')) as {
      computes: { release: string }[];
    };
    assert.equal(status.computes[0]!.release, await releaseOf(user));
  } finally {
    await stopIfRunning(user, 'data');
  }
}

/** The version and commit in `aurora --version`. */
export async function releaseOf(user: Shell): Promise<string> {
  return /^openaurora\/(\S+) /.exec(await auroraOf(user, '--version'))![1]!;
}

/** Runs a page of the manual that has its cluster in `dir`, and checks that it removes the cluster. */
export async function followPage(user: Shell, page: string, dir: string, commandsMin = 11): Promise<void> {
  // A branch's path may be too long for its sockets, which then go into the temporary directory.
  const env = { ...user.env, TMPDIR: user.cwd };
  try {
    assert.ok((await runTranscript(page, { ...user, env })) >= commandsMin, 'the commands are found');
    assert.ok(!existsSync(path.join(user.cwd, dir)));
  } finally {
    await stopIfRunning(user, dir);
  }
}

/** Runs the README's transcript, on a cluster like that of the quick start. */
export async function followReadme(user: Shell): Promise<void> {
  await auroraOf(user, 'initdb', '-D', 'aurora-data', '-p', String(await freePort()));
  await auroraOf(user, 'start', '-D', 'aurora-data');
  await auroraOf({ ...user, env: { ...user.env, AURORA_HOME: 'aurora-data' } }, 'createdb', 'mydb');
  await followPage(user, await fs.readFile(path.join(ROOT, 'README.md'), 'utf8'), 'aurora-data');
}
