/** Turns the JSON values of a query's parameters into PostgreSQL's text. Pure. */
import { refused } from './errors.js';

const DEPTH_MAX = 100;

/**
 * Replaces each number in a valid JSON text by its index in `numbers`, which has its digits. JSON.parse() would
 * round a bigint or a numeric.
 */
export function indexNumbers(text: string): { json: string; numbers: string[] } {
  const [parts, numbers]: [string[], string[]] = [[], []];
  const token = /"|-?\d[\d.eE+-]*/g;
  let copied = 0;
  for (let found; (found = token.exec(text));) {
    if (found[0] === '"') {
      let at = token.lastIndex;
      while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
      token.lastIndex = at + 1;
      continue;
    }
    parts.push(text.slice(copied, found.index), String(numbers.push(found[0]) - 1));
    copied = token.lastIndex;
  }
  return { json: parts.join('') + text.slice(copied), numbers };
}

/** As in Neon, an array becomes one of PostgreSQL's, and an object stays JSON. `numbers`: see indexNumbers(). */
export function parameterText(value: unknown, numbers: readonly string[]): string | null {
  const json = (one: unknown, depth: number): string => {
    if (typeof one === 'number') return numbers[one]!;
    if (typeof one !== 'object' || one === null) return JSON.stringify(one);
    assertDepth(depth);
    if (Array.isArray(one)) return `[${one.map((item) => json(item, depth + 1)).join()}]`;
    const fields = Object.entries(one).map(
      ([key, item]) => `${JSON.stringify(key)}:${json(item, depth + 1)}`,
    );
    return `{${fields.join()}}`;
  };
  const text = (one: unknown, depth: number): string => {
    if (!Array.isArray(one)) return typeof one === 'string' ? one : json(one, depth);
    assertDepth(depth);
    const element = (item: unknown): string => {
      if (item === null) return 'NULL';
      const inner = text(item, depth + 1);
      return Array.isArray(item) ? inner : `"${inner.replaceAll('\\', '\\\\').replaceAll('"', '\\"')}"`;
    };
    return `{${one.map(element).join()}}`;
  };
  return value === null ? null : text(value, 0);
}

function assertDepth(depth: number): void {
  if (depth >= DEPTH_MAX)
    throw refused({ sqlstate: '54000', message: `a parameter is nested more than ${DEPTH_MAX} levels deep` });
}
