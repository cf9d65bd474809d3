/** Separates a table's storage settings from its definition in a dump, so that a change of them leaves the table in place. */
import type { Entry } from './archive.js';

export const STORAGE_SETTINGS = 'STORAGE SETTINGS';

const NAME = '(?:"(?:[^"]|"")+"|[^\\s".=,]+)';
const OF_COLUMN = new RegExp(
  `^(ALTER TABLE ONLY ${NAME}\\.${NAME} ALTER COLUMN ${NAME}) SET (?:(STATISTICS|STORAGE|COMPRESSION) \\w+|\\((.*)\\));$`,
);
/** Other statements that follow CREATE TABLE. */
const FOLLOWING = new RegExp(`^(?:|ALTER TABLE (?:ONLY )?${NAME}\\.${NAME} .*;)$`);

const COLUMN_OPTIONS = new RegExp(
  `^(ALTER (?:FOREIGN )?TABLE ONLY ${NAME}\\.${NAME} ALTER COLUMN ${NAME} SET )\\((.*)\\);\\n`,
  'gm',
);

/**
 * Since the minor releases of November 2026, a server keeps each column's version as an option. An earlier pg_dump prints
 * it, and an earlier server refuses it.
 */
export function withoutColumnVersions(entry: Entry): Entry {
  if (!['TABLE', 'FOREIGN TABLE', 'MATERIALIZED VIEW'].includes(entry.kind)) return entry;
  const create = entry.create.replace(COLUMN_OPTIONS, (_, statement: string, options: string) => {
    const others = options.split(', ').filter((option) => !option.startsWith('pg_attver='));
    return others.length > 0 ? `${statement}(${others.join(', ')});\n` : '';
  });
  return { ...entry, create };
}

const namesIn = (options: string): string => options.replace(/=(?:'(?:[^']|'')*'|[^,]*)/g, '');

/** It reads from the end, because a default or a check may hold any text. */
export function splitStorageSettings(table: Entry): Entry[] {
  const name = /^DROP TABLE (.*);\s*$/s.exec(table.drop)?.[1];
  if (table.kind !== 'TABLE' || name === undefined) return [table];
  const lines = table.create.split('\n');
  const [others, set, reset]: [string[], string[], string[]] = [[], [], []];
  while (lines.length > 1 && FOLLOWING.test(lines.at(-1)!)) {
    const line = lines.pop()!;
    const [, column, setting, options] = OF_COLUMN.exec(line) ?? [];
    (column === undefined ? others : set).unshift(line);
    if (column !== undefined)
      reset.push(`${column} ${setting ? `SET ${setting} DEFAULT` : `RESET (${namesIn(options!)})`};`);
  }
  const options = /^WITH \((.*)\);$/.exec(lines.at(-1)!)?.[1];
  if (options !== undefined) {
    lines.splice(-2, 2, `${lines.at(-2)};`);
    set.push(`ALTER TABLE ONLY ${name} SET (${options});`);
    reset.push(`ALTER TABLE ONLY ${name} RESET (${namesIn(options)});`);
  }
  if (set.length === 0) return [table];
  const settings = {
    kind: STORAGE_SETTINGS,
    create: set.join('\n'),
    drop: reset.join('\n'),
    accessMethod: '',
  };
  return [
    { ...table, create: [...lines, ...others].join('\n') },
    { ...table, ...settings, id: -table.id, needs: [table.id] },
  ];
}
