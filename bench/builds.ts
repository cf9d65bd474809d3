/** The builds of OpenAurora that a benchmark compares. */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { packageRoot } from '../src/base/package-root.js';
import { say } from './benchmark.js';
import { EARLIER, OURS } from './headline/results.js';

export interface Build {
  readonly name: string;
  readonly directory: string;
}

/** Returns this build, and the one that the setting EARLIER names: a directory with a build, or a commit. */
export function buildsToCompare(): Build[] {
  const own = { name: OURS, directory: packageRoot() };
  const earlier = process.env['EARLIER'];
  if (!earlier) return [own];
  if (!existsSync(earlier)) return [own, { name: EARLIER, directory: buildCommit(earlier) }];
  if (!existsSync(path.join(earlier, 'dist')))
    throw new Error(`EARLIER: ${earlier} has no build; run "npm ci && npm run build" there`);
  return [own, { name: EARLIER, directory: path.resolve(earlier) }];
}

/** Builds a commit of this repository in a temporary directory, which is removed when the process exits. */
export function buildCommit(commit: string): string {
  const run = (cwd: string, program: string, ...args: string[]): void =>
    void execFileSync(program, args, { cwd, stdio: ['ignore', process.stderr, process.stderr] });
  const directory = mkdtempSync(path.join(os.tmpdir(), 'oa-build-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  chmodSync(directory, 0o755); // PostgreSQL may run under another account
  const archive = path.join(directory, 'sources.tar');
  try {
    run(packageRoot(), 'git', 'archive', `--output=${archive}`, '--end-of-options', commit);
  } catch (cause) {
    throw new Error(`EARLIER: "${commit}" is neither a directory nor a commit`, { cause });
  }
  say(`building ${commit} in ${directory}`);
  run(directory, 'tar', '-xf', archive);
  if (dependenciesOf(directory) === dependenciesOf(packageRoot()))
    symlinkSync(path.join(packageRoot(), 'node_modules'), path.join(directory, 'node_modules'));
  else run(directory, 'npm', 'ci', '--include=dev', '--no-audit', '--no-fund');
  run(directory, 'npm', 'run', '--silent', 'build');
  return directory;
}

/** The locked versions of all packages but this one, whose own changes with each release. */
function dependenciesOf(root: string): string {
  const lock = JSON.parse(readFileSync(path.join(root, 'package-lock.json'), 'utf8')) as {
    packages: Record<string, { version: string }>;
  };
  return Object.entries(lock.packages)
    .flatMap(([place, { version }]) => (place === '' ? [] : `${place}@${version}`))
    .join();
}
