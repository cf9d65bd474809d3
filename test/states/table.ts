/** The tables of docs/reference/STATE.md as data, and the meaning of their cells as assertions. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

export const PAGE = readFileSync(new URL('../../docs/reference/STATE.md', import.meta.url), 'utf8');

/** The value of a kind of state that is not there. */
export const NONE = 'none';
export const DISABLED = 'disabled';
export const UNREADABLE = 'unreadable';
export const EMPTY = 'empty';
export const OPEN = 'open';
export const RESET = 'reset';

/** Sequences write WAL for this many values in advance. */
const SEQUENCE_LOG_VALUES = 32;

/** Values of one kind of state around an operation. */
export interface Values {
  /** Of the operation's target, just before. */
  readonly before: string;
  /** Of the source, at the moment that was copied; `before` if nothing was copied. */
  readonly source: string;
  readonly after: string;
}

const is = (expected: string) => (values: Values) => values.after === expected;

/**
 * The cells that are decided by values. An operation checks the others itself: walk.ts counts connections for "idle",
 * and the commands' exit statuses show "awake" and "checked".
 */
const RULES: Record<string, (values: Values) => boolean> = {
  kept: ({ before, after }) => after === before,
  copied: ({ source, after }) => after === source,
  ahead: ({ source, after }) => +after >= +source && +after <= +source + SEQUENCE_LOG_VALUES,
  disabled: ({ source, after }) => after === (source === NONE ? NONE : DISABLED),
  none: is(NONE),
  unlisted: is(NONE),
  open: is(OPEN),
  empty: is(EMPTY),
  reset: is(RESET),
  unreadable: is(UNREADABLE),
  new: ({ before, source, after }) => +after > Math.max(+before, +source),
  made: ({ before, after }) => (before === NONE ? after !== NONE : after === before),
  // The operation has removed it in order to sleep, and `before` was read after that.
  awake: ({ before, after }) => after === before,
  refused: is(NONE),
};
const WITHOUT_VALUE = ['idle', 'checked', '-'];

export const WORDS: readonly string[] = [...Object.keys(RULES), ...WITHOUT_VALUE];

export class StateTable {
  readonly operations: readonly string[];
  /** The columns of the table about spread clusters. */
  readonly spreadOperations: readonly string[];
  readonly kinds: readonly string[];
  /** The words that the page explains. */
  readonly explained: readonly string[];
  private readonly rows: string[][];

  constructor(page = PAGE) {
    const [head = [], ...rows] = joinedTables(page, ['After a change', 'After a rewind', 'In a copy']);
    this.operations = head.slice(1);
    const [spreadHead = [], ...spreadRows] = tableOf(page, 'State of a spread cluster');
    this.spreadOperations = spreadHead.slice(1);
    const spreadRow = (name: string): string[] | undefined =>
      spreadRows.find(([kind]) => kind === name)?.slice(1);
    this.rows = rows.map((row) => [...row, ...(spreadRow(row[0]!) ?? spreadRow('all other state') ?? [])]);
    this.kinds = rows.map(([kind]) => kind!);
    this.explained = tableOf(page, 'Cell')
      .slice(1)
      .map(([word]) => word!);
  }

  cell(kind: string, operation: string): string {
    const column = [...this.operations, ...this.spreadOperations].indexOf(operation);
    const word = this.rows[this.kinds.indexOf(kind)]?.[column + 1];
    assert.ok(word !== undefined && WORDS.includes(word), `no cell for "${kind}" under "${operation}"`);
    return word;
  }
}

export const hasValue = (word: string): boolean => word in RULES;

export const holds = (word: string, values: Values): boolean => RULES[word]!(values);

/** Returns the cells of the Markdown table whose first heading is `first`, headings included. */
export function tableOf(page: string, first: string): string[][] {
  const text = page.split('\n\n').find((block) => block.startsWith(`| ${first} |`));
  assert.ok(text !== undefined, `the page has no table "${first}"`);
  const lines = text.trim().split('\n');
  return lines.filter((line) => !line.startsWith('|-')).map((line) => line.slice(2, -2).split(' | '));
}

/** Puts tables with the same rows side by side. */
function joinedTables(page: string, firstHeadings: readonly string[]): string[][] {
  const kindsOf = (table: string[][]): string[] => table.slice(1).map(([kind]) => kind!);
  return firstHeadings
    .map((first) => tableOf(page, first))
    .reduce((left, right) => {
      assert.deepEqual(kindsOf(right), kindsOf(left), 'the tables have the same rows');
      return left.map((row, index) => [...row, ...right[index]!.slice(1)]);
    });
}
