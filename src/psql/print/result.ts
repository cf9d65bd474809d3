/** The step from a query's result to a table that can be printed. */
import type { Field, TextRow } from '../../pgwire/client/wire-types.js';
import { alignmentOf, withThousands } from './table.js';
import { tableOf, type PrintOptions, type TableContent } from './types.js';

/** A result as a table: nulls shown as \pset null says. */
export function resultTable(fields: Field[], rows: TextRow[], options: PrintOptions): TableContent {
  const aligns = fields.map((field) => alignmentOf(field.dataTypeID));
  const cell = (value: string | null, j: number): string => {
    if (value === null) return options.nullText;
    return options.numericLocale && aligns[j] === 'r' ? withThousands(value) : value;
  };
  const cells = rows.map((row) =>
    options.numericLocale || row.includes(null) ? row.map(cell) : (row as string[]),
  );
  return {
    ...tableOf(
      fields.map((field) => field.name),
      aligns,
      cells,
    ),
    title: options.title,
  };
}
