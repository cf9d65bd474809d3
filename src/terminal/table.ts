/**
 * Text for terminals: tables that drop less important columns to fit a width, and the coloured pieces they are made of.
 */
import chalk from 'chalk';
import { printable } from '../base/printable.js';

export interface Column<Row> {
  readonly title: string;
  /** 1 is shown always; the higher, the sooner it is left out. Default 1. */
  readonly rank?: number;
  readonly align?: 'left' | 'right';
  cell(row: Row): string | TonePiece;
}

const GAP = 2;

/** A header line, then one line per row. Columns keep their order. */
export function tableLines<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  width: number,
): ToneLine[] {
  const all = columns.map((column) => {
    const cells = rows.map((row) => {
      const cell = column.cell(row);
      return typeof cell === 'string' ? piece(cell) : cell;
    });
    return { column, cells, width: Math.max(column.title.length, ...cells.map(({ text }) => text.length)) };
  });
  const shown = fitting(all, width);
  const pad = (text: string, i: number): string => {
    const { column, width: own } = shown[i]!;
    const last = i === shown.length - 1;
    const padded = column.align === 'right' ? text.padStart(own) : last ? text : text.padEnd(own);
    return last ? padded : padded + ' '.repeat(GAP);
  };
  return [
    shown.map(({ column }, i) => piece(pad(column.title, i), 'faint')),
    ...rows.map((_, r) => shown.map(({ cells }, i) => piece(pad(cells[r]!.text, i), cells[r]!.tone))),
  ];
}

/** The width to which tables on standard output are fitted. A file or a pipe gets every column. */
export function outputWidth(): number {
  return (process.stdout.isTTY && process.stdout.columns) || Infinity;
}

/** A table as text for standard output. */
export function tableText<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  return paintLines(tableLines(columns, rows, outputWidth()));
}

function fitting<T extends { column: { rank?: number }; width: number }>(
  all: readonly T[],
  width: number,
): T[] {
  const shown = [...all];
  const total = (): number => shown.reduce((sum, { width: own }) => sum + own + GAP, -GAP);
  while (total() > width) {
    const ranks = shown.map(({ column }) => column.rank ?? 1);
    const highest = Math.max(...ranks);
    if (highest <= 1) break;
    shown.splice(ranks.lastIndexOf(highest), 1);
  }
  return shown;
}

/** The style of a piece of text, the same in a live view and in plain output. */
export type Tone = 'plain' | 'strong' | 'faint' | 'good' | 'doubtful' | 'bad';
export interface TonePiece {
  readonly text: string;
  readonly tone: Tone;
}
export type ToneLine = readonly TonePiece[];

const PAINT: Readonly<Record<Tone, (text: string) => string>> = {
  plain: (text) => text,
  strong: (text) => chalk.bold(text),
  faint: (text) => chalk.dim(text),
  good: (text) => chalk.green(text),
  doubtful: (text) => chalk.yellow(text),
  bad: (text) => chalk.red(text),
};

/** `text` may be a user's: no character of it reaches a terminal as a command. */
export function piece(text: string, tone: Tone = 'plain'): TonePiece {
  return { text: printable(text), tone };
}

/** Coloured only where chalk thinks that colours are wanted: a terminal, and no NO_COLOR. */
export function paintLines(lines: readonly ToneLine[]): string {
  return lines
    .map((line) =>
      line
        .map(({ text, tone }, i) => PAINT[tone](i === line.length - 1 ? text.trimEnd() : text))
        .join('')
        .trimEnd(),
    )
    .join('\n');
}
