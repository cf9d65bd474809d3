/** Keeps variables current in a file of variables, such as .env. */
import { createHash } from 'node:crypto';
import { appendFileSync, readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { realPath } from '../cluster/directory/place.js';
import { readIfThere, unlessAbsentNow } from '../base/absent-files.js';
import { DbError, errnoWords, isDbError } from '../base/errors.js';
import { replaceFileNow } from '../base/replace-file.js';
import { withVariable, type Written } from './env-text.js';
import { git, outsideHook } from './git.js';
import type { Project } from './project.js';

/** The record has digests, because values have passwords. If a line of it is lost, a file only gains a comment. */
function writtenBy({ directory }: Project): Written {
  const file = path.join(directory, 'written-variables');
  const digest = (assignment: string): string => createHash('sha256').update(assignment).digest('hex');
  const has = (assignment: string): boolean => readIfThere(file)?.includes(digest(assignment)) ?? false;
  return { has, add: (one) => void (has(one) || appendFileSync(file, `${digest(one)}\n`)) };
}

/** Leaves a file alone that is current, because development servers restart when it changes. Throws USAGE_PATH. */
export function writeVariables(
  project: Project,
  name: string,
  variables: Readonly<Record<string, string>>,
): void {
  try {
    const file = realPath(name);
    const stats = statSync(file, { throwIfNoEntry: false });
    if (stats && !stats.isFile()) throw new Error('it is not a regular file');
    const [own, other] = [path.dirname(name), path.dirname(file)].map(workTreeOf);
    if (other !== undefined && other !== own)
      throw new Error(
        `it is a link into the work tree "${other}", which has its own database; replace it by a copy`,
      );
    const before = unlessAbsentNow(() => readFileSync(file, 'latin1'), '');
    if (before.includes('\0')) throw new Error('it seems to be in UTF-16; save it as UTF-8');
    const after = Object.entries(variables).reduce(
      (text, pair) => withVariable(text, ...pair, writtenBy(project)),
      before,
    );
    const options = { mode: stats && stats.mode & 0o777, isShared: true };
    if (after !== before) replaceFileNow(file, Buffer.from(after, 'latin1'), options);
  } catch (cause) {
    throw new DbError('USAGE_PATH', `could not write file "${name}": ${errnoWords(cause)}`, { cause });
  }
}

function workTreeOf(cwd: string): string | undefined {
  try {
    return git(['rev-parse', '--show-toplevel'], { cwd, env: outsideHook() })[0];
  } catch (err) {
    if (isDbError(err, 'USAGE_GIT')) return undefined;
    throw err;
  }
}

export function couldBeCommitted(name: string): boolean {
  const file = realPath(name);
  try {
    return git(['check-ignore', '--', file], { cwd: path.dirname(file), env: outsideHook() }).length === 0;
  } catch (err) {
    if (isDbError(err, 'USAGE_GIT')) return false; // it is in no work tree
    throw err;
  }
}
