/** The names of the branches that `aurora dev` creates. Pure. */
import { createHash } from 'node:crypto';
import { assertBranchName } from '../cluster/branches/registry/names.js';
import { isDbError } from '../base/errors.js';

/**
 * What a work tree has checked out: the name of a Git branch, or detachedHead(). The two cannot collide, because no
 * part of a Git branch's name can begin with a dot.
 */
export type Head = string;

/** `workTree`: Git's name for a linked work tree; empty for the main one. */
export const detachedHead = (workTree: string): Head => `.detached${workTree && `-${workTree}`}`;

export const gitBranchOf = (head: Head | undefined): string | null =>
  head === undefined || head.startsWith('.') ? null : head;

export const digestOf = (text: string): string =>
  createHash('sha256').update(text).digest('hex').slice(0, 32);

/** `prefix` sets these branches apart from those that people create, and from other projects'. */
export function branchNameOf(prefix: string, head: Head): string {
  try {
    assertBranchName(prefix + head);
    return prefix + head;
  } catch (err) {
    if (!isDbError(err, 'USAGE_BRANCH_NAME')) throw err;
    return `${prefix}.${digestOf(head)}`;
  }
}

/** The branches that serve a database: its previous states, its checkpoints, and temporary copies of it. */
export type Helper = 'state' | 'checkpoint' | 'temporary';

/** How the names of such branches begin. Without `key`, that holds for all databases. */
export function helperPrefix(prefix: string, kind: Helper, key?: string): string {
  return `${prefix}.${kind}-${key === undefined ? '' : `${key.slice(0, 8)}/`}`;
}

/** Ends the name of a temporary copy that outlasts its failed command. */
export const KEPT_SUFFIX = '-kept';

export function isHelper(prefix: string, name: string, key?: string): boolean {
  const kinds: Helper[] = ['state', 'checkpoint', 'temporary'];
  return kinds.some((kind) => name.startsWith(helperPrefix(prefix, kind, key)));
}
