/** Where Git branches have come from, by their reflogs. Pure. */

interface Entry {
  readonly ref: string;
  readonly seconds: number;
  readonly message: string;
}

export class History {
  private readonly entries: Entry[];

  /** Each line is `REF@{SECONDS} MESSAGE`. */
  constructor(lines: readonly string[]) {
    this.entries = lines.flatMap((line) => {
      const [, ref, seconds, message] = /^([^ ]+)@\{(\d+)\} (.*)/s.exec(line) ?? [];
      return ref && message ? { ref, seconds: Number(seconds), message } : [];
    });
  }

  /** The latest comes first. */
  formerNames(gitBranch: string): string[] {
    return this.of(gitBranch).flatMap(
      ({ message }) => /^Branch: renamed refs\/heads\/([^ ]+) to /.exec(message)?.[1] ?? [],
    );
  }

  /** The end of the second in which the branch last had that former name; 0 if it never had. */
  renamedMs(gitBranch: string, former: string): number {
    const entry = this.of(gitBranch).find(({ message }) =>
      message.startsWith(`Branch: renamed refs/heads/${former} to `),
    );
    return entry ? 1000 * (entry.seconds + 1) : 0;
  }

  /** What the branch was created from, which may also be a commit or a remote's branch; null: that is not recorded. */
  origin(gitBranch: string): string | null {
    const prefix = 'branch: Created from ';
    const created = this.of(gitBranch).find(({ message }) => message.startsWith(prefix));
    if (!created) return null;
    const from = created.message.slice(prefix.length).replace(/^refs\/heads\//, '');
    if (from !== 'HEAD') return from;
    // "git switch -c" records the name only as a checkout, at the same moment.
    const firstName = this.formerNames(gitBranch).at(-1) ?? gitBranch;
    for (const { seconds, message } of this.entries.toReversed()) {
      const [, left, entered] = /^checkout: moving from ([^ ]+) to ([^ ]+)$/.exec(message) ?? [];
      if (entered === firstName && [0, 1].includes(seconds - created.seconds)) return left!;
    }
    return null;
  }

  private of(gitBranch: string): Entry[] {
    return this.entries.filter(({ ref }) => ref === `refs/heads/${gitBranch}`);
  }
}
