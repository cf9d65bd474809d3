/**
 * Draws a prompt and the text behind it, over as many rows
 * of the screen as they take, and knows where the cursor is.
 */
import { stripVTControlCharacters } from 'node:util';
import type { Writable } from 'node:stream';
import { charWidth } from '../../pgwire/text/width.js';
import { encodeText } from '../../pgwire/text/text.js';

export interface Screen extends Writable {
  columns?: number;
  rows?: number;
}

const TAB_STOP = 8;
const CSI = '\x1b[';

interface Place {
  row: number;
  column: number;
}

/** Makes a character visible: ^X for one that the terminal would obey. */
function visible(char: string): string {
  if (char === '\n' || char === '\t' || charWidth(char) >= 0) return char;
  const code = char.codePointAt(0)!;
  return code < 0x80 ? `^${String.fromCharCode(code ^ 0x40)}` : '?';
}

/** Text without anything that moves the cursor or colours the screen, other than line ends and tabs. */
export function visibleText(text: string): string {
  return text.replace(/[\x00-\x08\x0b-\x1f\x7f-\x9f]/g, visible); // eslint-disable-line no-control-regex
}

/**
 * Computes the cursor's position after `text`; behind the last column until something follows. `onRow` is
 * called with the start of each row.
 */
function advance(from: Place, text: string, columns: number, onRow?: (start: number) => void): Place {
  let { row, column } = from;
  let at = 0;
  const newRow = (start: number): void => {
    row++;
    column = 0;
    onRow?.(start);
  };
  for (const char of text) {
    if (char === '\n') newRow(at + 1);
    else if (char === '\t') column = Math.min(column + TAB_STOP - (column % TAB_STOP), columns - 1);
    else {
      const width = Math.max(0, charWidth(char));
      if (column + width > columns) newRow(at);
      column += width;
    }
    at += char.length;
  }
  return { row, column };
}

export class Display {
  /** Row of the cursor, counted from the first that is ours. */
  private row = 0;
  /** The text on the screen, when the cursor is at its end. */
  private drawn = '';
  private isPart = false;
  private isThere = false;

  constructor(
    private readonly screen: Screen,
    /** A terminal that cannot move its cursor. */
    private readonly isDumb: boolean,
  ) {}

  private get columns(): number {
    return this.screen.columns || Infinity;
  }

  write(text: string): void {
    this.screen.write(encodeText(text));
  }

  /** The prompt with the text before and behind the cursor. `paint` adds nothing but colours. */
  draw(prompt: string, before: string, after: string, paint: (text: string) => string): void {
    if (this.isDumb) return this.drawDumb(prompt, before + after);
    const { columns } = this;
    const start = advance({ row: 0, column: 0 }, stripVTControlCharacters(prompt), columns);
    const [left, right] = [visibleText(before), visibleText(after)];
    const end = advance(start, left + right, columns);
    const cursor = advance(start, left, columns);
    if (cursor.column === columns && !right.startsWith('\n'))
      Object.assign(cursor, { row: cursor.row + 1, column: 0 });
    const isFull = end.column === columns;
    if (isFull) Object.assign(end, { row: end.row + 1, column: 0 });
    if (end.row >= (this.screen.rows || Infinity)) return this.drawPart(prompt, left, right, cursor);
    const text = prompt + paint(left + right);
    const { drawn } = this;
    this.drawn = right === '' ? text : '';
    if (drawn !== '' && right === '' && text.startsWith(drawn) && this.row === cursor.row && !isFull)
      return this.write(text.slice(drawn.length));
    const wrap = isFull ? ' \r' : ''; // the terminal begins the next row only when something is written there
    this.write(`${this.toStart()}${text}${wrap}${move(end.row - cursor.row, 'A')}${toColumn(cursor.column)}`);
    this.row = cursor.row;
    this.isThere = true;
  }

  /**
   * More than the screen holds: all of it when it is new and ends at the cursor, so
   * that it can be read by scrolling back; after that the rows around the cursor.
   */
  private drawPart(prompt: string, left: string, right: string, cursor: Place): void {
    const height = this.screen.rows!;
    const text = stripVTControlCharacters(prompt) + left + right;
    const starts = [0];
    advance({ row: 0, column: 0 }, text, this.columns, (start) => starts.push(start));
    if (cursor.row >= starts.length) starts.push(text.length);
    const isNew = !this.isPart && right === '';
    const top = Math.max(0, Math.min(cursor.row, starts.length - height));
    const last = Math.min(starts.length, top + height) - 1;
    const shown = text
      .slice(isNew ? 0 : starts[top], starts[last + 1])
      .replace(/\n$/, last + 1 < starts.length ? '' : '\n');
    this.write(`${this.toStart()}${shown}${move(last - cursor.row, 'A')}${toColumn(cursor.column)}`);
    this.row = cursor.row - top;
    this.drawn = '';
    this.isPart = true;
    this.isThere = true;
  }

  private toStart(): string {
    if (!this.isThere) return ''; // something may stand on the row already
    return `${move(this.row, 'A')}${toColumn(0)}${CSI}J`;
  }

  private drawDumb(prompt: string, text: string): void {
    const all = prompt + visibleText(text);
    if (this.drawn !== '' && all.startsWith(this.drawn)) this.write(all.slice(this.drawn.length));
    else this.write((this.drawn === '' ? '' : '\n') + all);
    this.drawn = all;
  }

  /** The next drawing starts on the row where the cursor is by then. */
  forget(): void {
    this.row = 0;
    this.drawn = '';
    this.isPart = false;
    this.isThere = false;
  }
}

const toColumn = (column: number): string => `${CSI}${column + 1}G`;

function move(count: number, direction: string): string {
  return count > 0 ? `${CSI}${count}${direction}` : '';
}
