/**
 * Stores which database a head has. A Git branch's record is in its section of Git's configuration, which follows a
 * rename and ends with the branch. That of a detached HEAD is a file in the work tree's Git directory.
 * Both are: the key or "-", the parent's key, and the head.
 */
import { rmSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readIfThere } from '../engine/absent-files.js';
import { replaceFileNow } from '../engine/replace-file.js';
import { gitIn, workTrees } from './git.js';
import type { Head } from './names.js';
import type { Claim } from './owners.js';

const NAME = 'aurora-database';
/** Git does not wait for the lock of its configuration, which an editor may hold for a moment. */
const ATTEMPTS = 20;
const RETRY_MS = 50;

export const settingOf = (gitBranch: string): string => `branch.${gitBranch}.${NAME}`;

export function valueOf({ key, parent, writtenFor }: Claim): string {
  return `${key ?? '-'} ${parent} ${writtenFor}`;
}

export function readClaims(commonDir: string): Claim[] {
  const ofBranches = gitIn(commonDir, 'config', '--local', '--get-regexp', `^branch\\..+\\.${NAME}$`).map(
    (line) => line.slice('branch.'.length).replace(`.${NAME} `, ' '),
  );
  const ofWorkTrees = workTrees(commonDir).map(
    ({ gitDir, detached }) => `${detached} ${readIfThere(path.join(gitDir, NAME))?.trim() ?? ''}`,
  );
  return [...ofBranches, ...ofWorkTrees].flatMap((line) => {
    const [head, key, parent, writtenFor] = line.split(' ');
    return head && key && parent && writtenFor
      ? { head, key: key === '-' ? null : key, parent, writtenFor }
      : [];
  });
}

/** Replaces the head's records; null removes them, and then it must have some. Throws USAGE_GIT. */
export async function writeClaim(
  commonDir: string,
  head: Head,
  database: Pick<Claim, 'key' | 'parent'> | null,
  writtenFor = head,
): Promise<void> {
  const value = database && valueOf({ ...database, head, writtenFor });
  const workTree = workTrees(commonDir).find(({ detached }) => detached === head);
  if (workTree) {
    const file = path.join(workTree.gitDir, NAME);
    return value === null ? rmSync(file) : replaceFileNow(file, `${value}\n`, { mode: 0o644 });
  }
  const change =
    value === null ? ['--unset-all', settingOf(head)] : ['--replace-all', settingOf(head), value];
  for (let attempt = 1; ; attempt++)
    try {
      return void gitIn(commonDir, 'config', '--local', ...change);
    } catch (err) {
      if (attempt === ATTEMPTS) throw err;
      await sleep(RETRY_MS);
    }
}
