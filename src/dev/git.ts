/** What Git says about the repository of the working directory. */
import { spawnSync } from 'node:child_process';
import { readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { readIfThere, unlessAbsentNow } from '../engine/absent-files.js';
import { DbError, errnoWords } from '../engine/errors.js';
import type { Head } from './names.js';

const HEADS = 'refs/heads/';

export interface Checkout {
  /** The Git directory that all work trees share. */
  readonly commonDir: string;
  readonly head: Head;
  readonly isInSubmodule: boolean;
}

/** Returns the lines of the output; none for exit status 1, which is Git's "no". Throws USAGE_GIT. */
export function git(args: readonly string[], { cwd = '.', env = process.env } = {}): string[] {
  const { error, status, stdout, stderr } = spawnSync('git', args, {
    cwd,
    env: { ...env, LC_ALL: 'C' },
    encoding: 'utf8',
    maxBuffer: Infinity,
  });
  if (error)
    throw new DbError('USAGE_GIT', `could not run git: ${errnoWords(error)}`, { hint: 'Install Git.' });
  if (status === 0 || status === 1) return stdout.split('\n').filter(Boolean);
  if (!stderr.includes('not a git repository (or any'))
    throw new DbError('USAGE_GIT', `git has failed: ${stderr.trim()}`);
  throw new DbError('USAGE_GIT', 'the working directory is not in a Git repository', {
    hint: 'Change to the directory of your project, or make this one a repository with: git init',
  });
}

export const gitIn = (gitDir: string, ...args: string[]): string[] => git([`--git-dir=${gitDir}`, ...args]);

/** A submodule counts as part of the repository that contains it. Throws USAGE_GIT. */
export function findCheckout(cwd = '.', env = process.env): Checkout {
  const [gitDir, commonDir] = git(['rev-parse', '--git-dir', '--git-common-dir'], { cwd, env }).map((dir) =>
    realpathSync.native(path.isAbsolute(dir) ? dir : `${cwd}/${dir}`),
  ) as [string, string];
  // The question costs two more processes, so it is not asked in a repository that cannot be a submodule.
  const [outer] = commonDir.includes('/modules/')
    ? git(['rev-parse', '--show-superproject-working-tree'], { cwd, env })
    : [];
  if (outer === undefined) return { commonDir, head: headOf(gitDir, commonDir), isInSubmodule: false };
  // In a hook, these name the submodule.
  return {
    ...findCheckout(outer, { ...env, GIT_DIR: undefined, GIT_WORK_TREE: undefined }),
    isInSubmodule: true,
  };
}

function headOf(gitDir: string, commonDir: string): Head {
  const read = (file: string): string | undefined => readIfThere(path.join(gitDir, file))?.trimEnd();
  let ref = /^ref: (.*)/.exec(read('HEAD') ?? '')?.[1];
  // A repository that keeps its references in a reftable has only this placeholder in the file.
  if (ref === `${HEADS}.invalid`) [ref] = gitIn(gitDir, 'symbolic-ref', '-q', 'HEAD');
  ref ??= read('rebase-merge/head-name') ?? read('rebase-apply/head-name');
  if (ref?.startsWith(HEADS)) return { gitBranch: ref.slice(HEADS.length) };
  return { workTree: gitDir === commonDir ? '' : path.basename(gitDir) };
}

/** Lists the heads of all work trees, the main one first. */
export function workTreeHeads(commonDir: string): Head[] {
  const linked = path.join(commonDir, 'worktrees');
  const gitDirs = unlessAbsentNow(() => readdirSync(linked), []).map((name) => path.join(linked, name));
  return [commonDir, ...gitDirs].map((gitDir) => headOf(gitDir, commonDir));
}

/** `filters` are options of `git for-each-ref`. */
export function committedBranches(commonDir: string, ...filters: string[]): string[] {
  return gitIn(commonDir, 'for-each-ref', '--format=%(refname:lstrip=2)', ...filters, HEADS);
}

/** Lists the local branches: first those that are checked out, which need not have a commit yet. */
export function gitBranches(commonDir: string): string[] {
  const checkedOut = workTreeHeads(commonDir).flatMap((head) => ('gitBranch' in head ? head.gitBranch : []));
  return [...new Set([...checkedOut, ...committedBranches(commonDir)])];
}

/** Git does not record a default branch. This is the remote's, or one of `branches` that has a usual name. */
export function usualDefault(commonDir: string, branches: readonly string[]): string | undefined {
  const origin = 'refs/remotes/origin/';
  const [remote] = gitIn(commonDir, 'symbolic-ref', '-q', `${origin}HEAD`);
  const usual = [...gitIn(commonDir, 'config', 'init.defaultBranch'), 'main', 'master', 'trunk'];
  return remote?.slice(origin.length) ?? usual.find((name) => branches.includes(name));
}

/** When a branch was created, in ms; 0 if Git has no file that says so. It starts no process. */
export function createdMs(commonDir: string, gitBranch: string): number {
  const log = unlessAbsentNow(
    () => readIfThere(path.join(commonDir, 'logs', HEADS, gitBranch)),
    null,
    'ENOTDIR',
    'EISDIR',
  );
  return 1000 * Number(/^.* (\d+) [+-]\d{4}\tbranch: Created from/.exec(log ?? '')?.[1] ?? 0);
}

/** Returns the entries of all reflogs that history.ts reads, the newest of each first. */
export function reflogLines(commonDir: string): string[] {
  const only = ['-E', '--grep-reflog=^([Bb]ranch|checkout): '];
  return gitIn(
    commonDir,
    'log',
    '-g',
    '--all',
    '--no-show-signature',
    '--date=unix',
    '--format=%gD %gs',
    ...only,
  );
}
