/** Unaligned and CSV output, upright and expanded. */
import { asLaterByte } from '../../pgwire/text/text.js';
import { footersOf, type Out, type PrintOptions, type Separator, type TableContent } from './types.js';

const separator = (sep: Separator): string => (sep.zero ? '\0' : sep.text);

export function printUnaligned(table: TableContent, options: PrintOptions, out: Out): void {
  const record = separator(options.recordSep);
  const field = separator(options.fieldSep);
  let pending = !table.isStart;
  if (table.isStart && !options.tuplesOnly) {
    if (table.title !== null) out(table.title + record);
    out(table.headers.join(field));
    pending = true;
  }
  for (const row of table.rows) {
    out((pending ? record : '') + row.join(field));
    pending = true;
  }
  if (!table.isEnd) return;
  if (!options.tuplesOnly) {
    for (const footer of footersOf(table, options)) {
      out((pending ? record : '') + footer);
      pending = true;
    }
  }
  // The last record ends in a newline whatever the separator is, but for a zero byte (as find -print0 does).
  if (pending) out(options.recordSep.zero ? '\0' : '\n');
}

export function printUnalignedVertical(table: TableContent, options: PrintOptions, out: Out): void {
  const record = separator(options.recordSep);
  const field = separator(options.fieldSep);
  let pending = !table.isStart;
  if (table.isStart && !options.tuplesOnly && table.title !== null) {
    out(table.title);
    pending = true;
  }
  for (const row of table.rows) {
    if (pending) out(record + record);
    out(row.map((cell, j) => table.headers[j]! + field + cell).join(record));
    pending = true;
  }
  if (!table.isEnd) return;
  if (!options.tuplesOnly && table.footers) {
    out(record);
    for (const footer of table.footers) out(record + footer);
  }
  if (pending) out(options.recordSep.zero ? '\0' : '\n');
}

/** Returns a function that quotes what CSV needs quoted, and a lone "\." that COPY would take for its end. */
function csvQuoter(sep: string): (text: string) => string {
  const escaped = sep.replace(/[\\\]^-]/, '\\$&');
  // A reader that does not know the encoding would split an SJIS character whose second byte is the separator.
  const special =
    sep === '\\' || sep === '.' ? /^/ : new RegExp(`[${escaped}${asLaterByte(sep)}\\r\\n"]`, 'u');
  return (text) => (special.test(text) || text === '\\.' ? `"${text.replaceAll('"', '""')}"` : text);
}

export function printCsv(table: TableContent, options: PrintOptions, out: Out): void {
  const sep = options.csvFieldSep;
  const field = csvQuoter(sep);
  const line = (cells: string[]): string => {
    let text = '';
    for (let j = 0; j < cells.length; j++) text += j === 0 ? field(cells[j]!) : sep + field(cells[j]!);
    return `${text}\n`;
  };
  if (table.isStart && !options.tuplesOnly) out(line(table.headers));
  for (const row of table.rows) out(line(row));
}

export function printCsvVertical(table: TableContent, options: PrintOptions, out: Out): void {
  const sep = options.csvFieldSep;
  const field = csvQuoter(sep);
  for (const row of table.rows)
    row.forEach((cell, j) => out(`${field(table.headers[j]!)}${sep}${field(cell)}\n`));
}
