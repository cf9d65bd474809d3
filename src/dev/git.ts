/** What Git says about the repository of the working directory. */
import { spawnSync } from 'node:child_process';
import { readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { readIfThere, unlessAbsentNow } from '../base/absent-files.js';
import { DbError, errnoWords } from '../base/errors.js';
import { detachedHead, gitBranchOf, type Head } from './names.js';

const HEADS = 'refs/heads/';

export interface Checkout {
  /** The Git directory that all work trees share. */
  readonly commonDir: string;
  /** The work tree's directory. */
  readonly top: string;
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
  const found = git(['rev-parse', '--git-dir', '--git-common-dir', '--show-cdup'], { cwd, env });
  const [gitDir, commonDir, top] = [found[0]!, found[1]!, found[2] ?? '.'].map((dir) =>
    realpathSync.native(path.isAbsolute(dir) ? dir : `${cwd}/${dir}`),
  ) as [string, string, string];
  // The question costs two more processes, so it is not asked in a repository that cannot be a submodule.
  const [outer] = commonDir.includes('/modules/')
    ? git(['rev-parse', '--show-superproject-working-tree'], { cwd, env })
    : [];
  if (outer !== undefined) return { ...findCheckout(outer, outsideHook(env)), isInSubmodule: true };
  // Git sets that variable for its hooks.
  const gitBranch = branchIn(gitDir) ?? (env['GIT_EXEC_PATH'] === undefined ? null : beginsRebase(gitDir));
  return { commonDir, top, head: gitBranch ?? detachedIn(gitDir, commonDir), isInSubmodule: false };
}

/** In a hook, these variables would name the same work tree for every directory. */
export function outsideHook(env = process.env): NodeJS.ProcessEnv {
  return { ...env, GIT_DIR: undefined, GIT_WORK_TREE: undefined, GIT_INDEX_FILE: undefined };
}

const detachedIn = (gitDir: string, commonDir: string): Head =>
  detachedHead(gitDir === commonDir ? '' : path.basename(gitDir));

/** The branch that is checked out, or is being rebased; null: HEAD is detached. */
function branchIn(gitDir: string): string | null {
  const read = (file: string): string | undefined => readIfThere(path.join(gitDir, file))?.trimEnd();
  let ref = /^ref: (.*)/.exec(read('HEAD') ?? '')?.[1];
  // A repository that keeps its references in a reftable has only this placeholder in the file.
  if (ref === `${HEADS}.invalid`) [ref] = gitIn(gitDir, 'symbolic-ref', '-q', 'HEAD');
  ref ??= read('rebase-merge/head-name') ?? read('rebase-apply/head-name');
  return ref?.startsWith(HEADS) ? ref.slice(HEADS.length) : null;
}

/** "git rebase --apply" runs the hook post-checkout before it records its branch, which is then at ORIG_HEAD. */
function beginsRebase(gitDir: string): string | null {
  const [newest = ''] = gitIn(gitDir, 'log', '-g', '-1', '--no-show-signature', '--format=%gs', 'HEAD');
  if (!/^(rebase|pull)\b.*: checkout /.test(newest)) return null;
  const candidates = committedBranches(gitDir, '--points-at=ORIG_HEAD');
  if (candidates.length < 2) return candidates[0] ?? null;
  const [moved = ''] = gitIn(gitDir, 'log', '-g', '-1', '--format=%gs', '--grep-reflog=^checkout: ', 'HEAD');
  return candidates.find((name) => moved.endsWith(` to ${name}`)) ?? null;
}

/** Lists all work trees, the main one first, each with the head that it has while it is detached. */
export function workTrees(commonDir: string): { gitDir: string; detached: Head }[] {
  const linked = path.join(commonDir, 'worktrees');
  const gitDirs = unlessAbsentNow(() => readdirSync(linked), []).map((name) => path.join(linked, name));
  return [commonDir, ...gitDirs].map((gitDir) => ({ gitDir, detached: detachedIn(gitDir, commonDir) }));
}

/** `filters` are options of `git for-each-ref`. */
export function committedBranches(commonDir: string, ...filters: string[]): string[] {
  return gitIn(commonDir, 'for-each-ref', '--format=%(refname:lstrip=2)', ...filters, HEADS);
}

/** Lists the heads that can use a database now: first those of the work trees, whose branches need not have a commit yet. */
export function allHeads(commonDir: string): Head[] {
  const checkedOut = workTrees(commonDir).map(({ gitDir, detached }) => branchIn(gitDir) ?? detached);
  return [...new Set([...checkedOut, ...committedBranches(commonDir)])];
}

export const gitBranches = (commonDir: string): string[] =>
  allHeads(commonDir).flatMap((head) => gitBranchOf(head) ?? []);

/** Git does not record a default branch. This is the remote's, or one of `branches` that has a usual name. */
export function usualDefault(commonDir: string, branches: readonly string[]): string | undefined {
  const origin = 'refs/remotes/origin/';
  const [remote] = gitIn(commonDir, 'symbolic-ref', '-q', `${origin}HEAD`);
  const usual = [...gitIn(commonDir, 'config', 'init.defaultBranch'), 'main', 'master', 'trunk'];
  return remote?.slice(origin.length) ?? usual.find((name) => branches.includes(name));
}

/** Lists the checkouts of a work tree for reflog.ts, the newest first. */
export function checkoutLines(gitDir: string): string[] {
  const form = ['--no-show-signature', '--date=unix', '--format=%gD %gs'];
  return gitIn(gitDir, 'log', '-g', ...form, '--grep-reflog=^checkout: ', 'HEAD');
}

/** Returns the entries of all reflogs that reflog.ts reads, the newest of each first. */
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
