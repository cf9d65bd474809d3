/** The names of the branches that `aurora dev` creates. Pure. */
import { createHash } from 'node:crypto';
import { assertBranchName } from '../cluster/branches/registry/names.js';
import { isDbError } from '../engine/errors.js';
import { MAIN } from '../storage/branch-row.js';

/** What a work tree has checked out: a Git branch, or else the name of the work tree, whose HEAD is detached. */
export type Head = { readonly gitBranch: string } | { readonly workTree: string };

export interface Naming {
  /** It sets these branches apart from those that people create, and from other projects'. */
  readonly prefix: string;
  /** The Git branch that uses main; null: none does. */
  readonly mainFor: string | null;
}

/** No two heads get the same name, because no part of a Git branch's name can begin with a dot. */
export function branchNameOf({ prefix, mainFor }: Naming, head: Head): string {
  if ('workTree' in head) return usable(prefix, `.detached${head.workTree && `-${head.workTree}`}`);
  return head.gitBranch === mainFor ? MAIN : usable(prefix, head.gitBranch);
}

function usable(prefix: string, rest: string): string {
  try {
    assertBranchName(prefix + rest);
    return prefix + rest;
  } catch (err) {
    if (!isDbError(err, 'USAGE_BRANCH_NAME')) throw err;
    return `${prefix}.${createHash('sha256').update(rest).digest('hex').slice(0, 32)}`;
  }
}
