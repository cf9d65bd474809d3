/** The rules for the names of branches. Pure. */
import { DbError } from '../../../base/errors.js';
import { MAIN } from '../../../storage/branch-row.js';

/** In UTF-8. It is also the limit of the common Git hosts. */
export const NAME_BYTES_MAX = 255;

/**
 * What `git check-ref-format --branch` refuses, except for the forms that earlier releases accepted ("HEAD",
 * "a.lock", "a/.b"). Control characters beyond ASCII are refused too, because terminals obey them.
 */
const FORBIDDEN = /[\p{Cc}\p{Cs} ~^:?*[\\]|\.\.|\/\/|@\{|^[-./]|[./]$|^@?$/u;

/** Names by which clients reach another branch: labels (registry.ts, labelOf) and main's ID in the API. */
const LABEL_OR_ID = /^(?:ep-(?:main|[0-9a-f]{8}-[0-9a-f]{4})(?:-pooler)?|br-main-0-0)$/i;

/** For a name that a branch is about to get. Throws USAGE_BRANCH_NAME. */
export function assertBranchName(name: string): void {
  if (FORBIDDEN.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX)
    throw new DbError('USAGE_BRANCH_NAME', `invalid branch name "${name}"`, {
      hint: 'Use a name that Git allows for a branch, of at most 255 bytes: no spaces, none of ~ ^ : ? * [ and no backslash.',
    });
  // Host names ignore case, and main@MOMENT is a point in main's history.
  if (LABEL_OR_ID.test(name) || (name !== MAIN && name.toLowerCase() === MAIN) || name.startsWith(`${MAIN}@`))
    throw new DbError('USAGE_BRANCH_NAME', `branch name "${name}" is reserved`, {
      hint: 'Clients would take it for main, or for the label of another branch. Add a prefix, such as "pr-".',
    });
}

/** Appends a suffix that begins with "_". A name that would get too long loses its last characters. */
export function withSuffix(name: string, suffix: string): string {
  const prefix = new Uint8Array(NAME_BYTES_MAX - Buffer.byteLength(suffix));
  return name.slice(0, new TextEncoder().encodeInto(name, prefix).read) + suffix;
}

/**
 * Splits NAME or NAME@MOMENT. A name may contain "@" and a moment cannot, so the last "@" separates them,
 * unless the whole text is the name of a branch, or the part before it is none.
 */
export function splitAtMoment(
  text: string,
  isBranch: (name: string) => boolean,
): { name: string; asOf: string | null } {
  const at = text.lastIndexOf('@');
  if (at < 0 || isBranch(text)) return { name: text, asOf: null };
  const name = text.slice(0, at);
  // No name has these characters, so the text is not the name of a missing branch either.
  const isMoment = isBranch(name) || /[ :^]/.test(text);
  return isMoment ? { name, asOf: text.slice(at + 1) } : { name: text, asOf: null };
}
