/**
 * Adds --branch to the commands that hints suggest. Daemons and most of src/cluster know a branch only as a
 * directory, and its computes have the same names as main's, so their hints would otherwise act on main. All
 * output passes through here.
 */
import { shellWord } from '../../base/shell-word.js';

/** The branch that a command is about. */
export interface HintedBranch {
  readonly name: string;
  /** Its directory. */
  readonly root: string;
  /** The cluster's directory. */
  readonly home: string;
}

/** A command as the framework lists it. */
export interface KnownCommand {
  readonly id: string;
  readonly flags: Readonly<Record<string, unknown>>;
}

/** Matches "aurora" and its arguments, up to a quote, a separator or the end of the sentence. */
const COMMAND_LINE = /(?<![\w/.-])aurora ((?:'[^'\n]*'|(?! aurora | &&|[,.;:](?:\s|$))[^"()\n])+)/g;
/** Commands that already name a branch, or that set addresses, which belong to the whole cluster. */
const HAS_ITS_TARGET = / --(branch|listen)\b/;

/** Rewrites each command in `text` so that it acts on the branch. */
export function withBranch(text: string, branch: HintedBranch, commands: readonly KnownCommand[]): string {
  const [own, home] = [branch.root, branch.home].map((dir) => ` -D ${shellWord(dir)}`) as [string, string];
  return text.replace(COMMAND_LINE, (whole, line: string) => {
    const command = commands.find(({ id }) => `${line} `.startsWith(`${id.replaceAll(':', ' ')} `));
    if (!command) return whole;
    // A hint that names another directory, such as the cluster's, is left as it is.
    const isOther = line.includes(' -D ') && !line.includes(own);
    const isAdded = 'branch' in command.flags && !isOther && !HAS_ITS_TARGET.test(line);
    // The branch's directory changes with each reset, and has no storage nodes.
    const rest = line.slice(command.id.length).replace(own, () => home);
    return `aurora ${line.slice(0, command.id.length)}${isAdded ? ` --branch ${shellWord(branch.name)}` : ''}${rest}`;
  });
}

const HINT_FIELDS = ['hint', 'problem', 'message', 'cannotCommit'];

/** Copies a report, with `rewrite` applied to the fields that can hold hints. */
export function withHintFields<T>(report: T, rewrite: (text: string) => string): T {
  if (Array.isArray(report)) return report.map((item: unknown) => withHintFields(item, rewrite)) as T;
  if (report === null || typeof report !== 'object' || Object.getPrototypeOf(report) !== Object.prototype)
    return report;
  const fields = Object.entries(report).map(([name, value]: [string, unknown]) => [
    name,
    typeof value === 'string' && HINT_FIELDS.includes(name) ? rewrite(value) : withHintFields(value, rewrite),
  ]);
  return Object.fromEntries(fields) as T;
}
