/**
 * Suggests a command in place of an unknown one. Users paste suggestions, so a command that removes or stops
 * anything is never suggested.
 */

/** Groups of synonyms. The first word of a group that is a command is suggested. */
const KINDS: readonly (readonly string[])[] = [
  ['add', 'create', 'new', 'make'],
  ['status', 'show', 'get', 'list', 'info', 'describe', 'state'],
  ['list', 'ls'],
  ['start', 'run', 'up', 'now'],
];

/** The last words of commands that remove, overwrite or stop something, and their synonyms. */
const DESTROYS = new Set(
  [
    'remove delete drop dropdb dropuser rm destroy',
    'replace reset restore pg_restore set-expiration',
    'stop restart promote kill down shutdown',
  ].flatMap((words) => words.split(' ')),
);

/**
 * Finds a command that is a synonym or, failing that, one with a similar spelling. Returns null if there is
 * none, or if it is destructive.
 */
export function proposal(wanted: string, names: readonly string[]): string | null {
  const typed = wanted.split(' ');
  const topic = nearest(
    typed[0]!,
    names.map((name) => name.split(' ')[0]!),
  );
  const isTopic = names.some((name) => name.startsWith(`${topic} `));
  const prefix = isTopic ? `${topic} ` : '';
  const word = typed[isTopic ? 1 : 0];
  if (word === undefined) return topic;
  if (DESTROYS.has(word)) return null;
  const verbs = names
    .filter((name) => name.startsWith(prefix))
    .map((name) => name.slice(prefix.length))
    .filter((verb) => !verb.includes(' '));
  const kind = KINDS.find((words) => words.includes(word));
  const verb = verbs.includes(word)
    ? word
    : kind
      ? kind.find((one) => verbs.includes(one))
      : nearest(word, verbs);
  return !verb || DESTROYS.has(verb) ? null : prefix + verb;
}

/** Finds the word with the smallest edit distance, if that is at most a third of the length. */
function nearest(typed: string, words: readonly string[]): string | null {
  let best: { word: string; distance: number } | null = null;
  for (const word of words) {
    const distance = editDistance(typed, word);
    if (distance <= Math.ceil(word.length / 3) && distance < (best?.distance ?? Infinity))
      best = { word, distance };
  }
  return best?.word ?? null;
}

/** Counts insertions, deletions, substitutions and swaps of adjacent letters (optimal string alignment). */
export function editDistance(a: string, b: string): number {
  const rows: number[][] = [Array.from({ length: b.length + 1 }, (_, j) => j)];
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const change = rows[i - 1]![j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      row[j] = Math.min(change, rows[i - 1]![j]! + 1, row[j - 1]! + 1);
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1])
        row[j] = Math.min(row[j]!, rows[i - 2]![j - 2]! + 1);
    }
    rows.push(row);
  }
  return rows[a.length]![b.length]!;
}
