/** What a Git branch was created from, which only the reflogs record. That chooses a new database's parent. Pure. */

interface Entry {
  readonly ref: string;
  readonly seconds: number;
  readonly message: string;
}

export interface Origin {
  /** A local or remote branch, a tag or a commit. */
  readonly from: string;
  readonly seconds: number;
  /** The reflog of the work tree that had `from` checked out, as "HEAD" or "worktrees/NAME/HEAD"; null: it was named. */
  readonly checkedOutIn: string | null;
}

/** Each line is `REF@{SECONDS} MESSAGE`, the newest of each reference first. */
function entriesOf(lines: readonly string[]): Entry[] {
  return lines.flatMap((line): Entry[] => {
    const [, ref, seconds, message] = /^([^ ]+)@\{(\d+)\} (.*)/s.exec(line) ?? [];
    return ref && message ? [{ ref, seconds: Number(seconds), message }] : [];
  });
}

/** The names that the branch was renamed or copied from, the latest first. */
export function formerNames(lines: readonly string[], gitBranch: string): string[] {
  return entriesOf(lines).flatMap(({ ref, message }) =>
    ref === `refs/heads/${gitBranch}`
      ? (/^Branch: \w+ refs\/heads\/([^ ]+) to /.exec(message)?.[1] ?? [])
      : [],
  );
}

/** Identifies the last checkout that left a Git branch, before the one that first entered `heir` from a commit. */
export function lastDetaching(checkouts: readonly string[], heir?: Origin): string {
  const earlier = entriesOf(checkouts).filter(({ seconds }) => seconds <= (heir?.seconds ?? Infinity));
  const at = earlier.findIndex(({ message }) => message.includes(` from ${heir?.from} to `));
  const found = earlier.slice(at + 1).find(({ message }) => !/ from [0-9a-f]{40,} to /.test(message));
  return found ? `${found.seconds} ${found.message}` : '';
}

/** Null: it is not recorded. */
export function originOf(lines: readonly string[], gitBranch: string): Origin | null {
  const entries = entriesOf(lines);
  const own = entries.filter(({ ref }) => ref === `refs/heads/${gitBranch}`);
  const prefix = 'branch: Created from ';
  const created = own.find(({ message }) => message.startsWith(prefix));
  if (!created) return null;
  // Some editors add "^0" to the name.
  const from = created.message.slice(prefix.length).replace(/^refs\/heads\/|\^0$/g, '');
  if (from !== 'HEAD') return { from, seconds: created.seconds, checkedOutIn: null };
  // "git switch -c" records the name only as a checkout, at the same moment.
  const names = formerNames(lines, gitBranch);
  for (const { ref, seconds, message } of entries.toReversed()) {
    const [, left, entered] = /^checkout: moving from ([^ ]+) to ([^ ]+)$/.exec(message) ?? [];
    if (entered === (names.at(-1) ?? gitBranch) && [0, 1].includes(seconds - created.seconds))
      return { from: left!, seconds, checkedOutIn: ref };
  }
  return null;
}
