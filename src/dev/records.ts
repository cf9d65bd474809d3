/**
 * Stores which database a head has. A Git branch's record is in its section of Git's configuration, which follows a
 * rename and ends with the branch. That of a detached HEAD is a file in the work tree's Git directory.
 * Both are: the key or "-", the parent's key, and the head.
 */
import { createHash } from 'node:crypto';
import { existsSync, statSync, unlinkSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readIfThere, readJsonNow } from '../base/absent-files.js';
import { hasErrno, isDbError, reworded } from '../base/errors.js';
import { replaceFileNow } from '../base/replace-file.js';
import { checkoutLines, gitIn, workTrees, type Checkout } from './git.js';
import type { Head } from './names.js';
import type { Claim } from './owners.js';
import type { Project } from './project.js';
import { lastDetaching } from './reflog.js';

/** Git does not wait for the lock of its configuration, which an editor may hold for a moment. */
const ATTEMPTS = 20;
const RETRY_MS = 50;
const SETTLED_MS = 2000;

/** A development container and its host share the Git directory, and so the ID, but each has its own project. */
function nameOf({ password }: Project): string {
  return `aurora-dev-${createHash('sha256').update(password).digest('hex').slice(0, 6)}`;
}

export const settingOf = (project: Project, gitBranch: string): string =>
  `branch.${gitBranch}.${nameOf(project)}`;

export function valueOf({ key, parent, writtenFor }: Claim): string {
  return `${key ?? '-'} ${parent} ${writtenFor}`;
}

/** Starting Git would take a tenth of the time of `aurora dev -- COMMAND`, so its answer is kept while its file stays the same. */
function settingsOf(project: Project): string[] {
  const { commonDir, directory } = project;
  const { ino, size, ctimeMs } = statSync(path.join(commonDir, 'config'));
  const [file, state] = [path.join(directory, 'git-settings'), `${commonDir} ${ino} ${size} ${ctimeMs}`];
  const cached = readJsonNow<{ state: string; lines: string[] }>(file);
  if (cached?.state === state) return cached.lines;
  const lines = gitIn(commonDir, 'config', '--local', '--get-regexp', `^branch\\..+\\.${nameOf(project)}$`);
  // The file's time is coarse, so it could not show another change at the same moment.
  if (Date.now() - ctimeMs > SETTLED_MS && existsSync(directory))
    try {
      replaceFileNow(file, JSON.stringify({ state, lines }), { isDurable: false, isShared: true });
    } catch (err) {
      if (!hasErrno(err, 'ENOSPC', 'EDQUOT', 'EROFS')) throw err; // Git is asked again next time
    }
  return lines;
}

export function readClaims(project: Project): Claim[] {
  const [{ commonDir }, name] = [project, nameOf(project)];
  const ofBranches = settingsOf(project).map((line) =>
    line.slice('branch.'.length).replace(`.${name} `, ' '),
  );
  const ofWorkTrees = workTrees(commonDir).map(
    ({ gitDir, detached }) => `${detached} ${readIfThere(path.join(gitDir, name))?.trim() ?? ''}`,
  );
  return [...ofBranches, ...ofWorkTrees].flatMap((line) => {
    const [head, key, parent, writtenFor] = line.split(' ');
    return head && key && parent && writtenFor
      ? { head, key: key === '-' ? null : key, parent, writtenFor }
      : [];
  });
}

/** Has lastDetaching() as of the last use of a work tree's detached HEAD. */
export const detachedUseFile = ({ directory }: Project, head: Head): string =>
  path.join(directory, `use${head}`);

export function noteDetachedUse(project: Project, { head }: Checkout): void {
  const { gitDir } = workTrees(project.commonDir).find(({ detached }) => detached === head) ?? {};
  if (gitDir === undefined) return;
  const [file, now] = [detachedUseFile(project, head), lastDetaching(checkoutLines(gitDir))];
  if (readIfThere(file) !== now) replaceFileNow(file, now, { isShared: true });
}

/** Replaces the head's records; null removes them, and then it must have some. Throws USAGE_GIT. */
export async function writeClaim(
  project: Project,
  head: Head,
  database: Pick<Claim, 'key' | 'parent'> | null,
  writtenFor = head,
): Promise<void> {
  const { commonDir } = project;
  const value = database && valueOf({ ...database, head, writtenFor });
  const workTree = workTrees(commonDir).find(({ detached }) => detached === head);
  if (workTree) {
    const file = path.join(workTree.gitDir, nameOf(project));
    return value === null ? unlinkSync(file) : replaceFileNow(file, `${value}\n`, { mode: 0o644 });
  }
  const change =
    value === null
      ? ['--unset-all', settingOf(project, head)]
      : ['--replace-all', settingOf(project, head), value];
  for (let attempt = 1; ; attempt++)
    try {
      return void gitIn(commonDir, 'config', '--local', ...change);
    } catch (err) {
      if (attempt === ATTEMPTS && isDbError(err))
        throw reworded(err, err.message, {
          hint: 'The first use of a Git branch must write to .git/config. If no Git command is running, remove .git/config.lock.',
        });
      if (!isDbError(err)) throw err;
      await sleep(RETRY_MS);
    }
}
