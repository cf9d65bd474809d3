/** Tab completion: backslash commands and their arguments, keywords, names that the server knows, files. */
import { commandNames } from '../commands/index.js';
import { KEYWORDS } from '../help/keywords.js';
import type { Session } from '../session.js';
import { SQL_COMMANDS } from '../help/sql-commands.js';
import { columns, names, relations, TABLES } from './catalog.js';
import { fileArguments, fileStrings } from './files.js';
import { settings } from './settings.js';
import { lastStatement, tablesIn } from './statement.js';

const DESCRIBE =
  'd dt di ds dv dm dn du dg df da do dO dx dX dp dT dD db dL dE dP dA dAc dAf dAo dAp dc dC dd dF dFd dFp dFt dRp dRs dconfig des det deu dew dy drg drds ddp dl l z sf sv'.split(
    ' ',
  );

const BY_COMMAND: Record<string, string> = {
  dt: "c.relkind IN ('r', 'p')",
  di: "c.relkind IN ('i', 'I')",
  ds: "c.relkind = 'S'",
  dv: "c.relkind = 'v'",
  dm: "c.relkind = 'm'",
};
const FILE_COMMANDS = 'i ir include include_relative o out w write e edit cd g gx lo_import'.split(' ');

/** A table name follows these words. */
const TABLE_PLACE =
  /\b(?:from|join|into|update|table|truncate|vacuum|analyze|reindex|lock|copy)\s+(?:only\s+)?$/i;
/** In these statements a table name follows ON too; elsewhere a condition does. */
const OBJECT_ON_TABLE = /^(?:create|alter|drop|comment|grant|revoke)\b/i;
/** A column name follows these, also when nothing of it is typed. */
const COLUMN_PLACE =
  /(?:\b(?:select|where|and|or|not|by|having|set|returning|distinct|when|then|else|column|on)\s+|[(,=<>+*%|-]\s*)$/i;
const COPY_FILE = /^copy\b[^]*\b(?:from|to)\s+$/i;

/** Completions and the word before the cursor that they replace. */
export type Completions = [words: string[], word: string];

/**
 * `earlier`: lines of the statement already entered; `before`
 * and `after`: the line up to the cursor, and from there on.
 */
export async function complete(
  session: Session,
  earlier: string,
  before: string,
  after = '',
): Promise<Completions> {
  const word = /[^\s(),;=]*$/.exec(before)![0];
  const head = before.slice(0, before.length - word.length);
  if (/^\\\S*$/.test(word) && !/\S/.test(head.replace(/^.*;/s, '')))
    return [
      matching(
        [...commandNames(), ...DESCRIBE].map((name) => `\\${name}`),
        word,
      ),
      word,
    ];
  const [, command, rest] = /(?:^|[;\s])\\([a-z!?]\S*)\s+(.*)$/is.exec(before) ?? [];
  if (command !== undefined) return commandArgument(session, command, rest!);
  const { text: code, openString } = lastStatement(`${earlier}\n${before}`);
  if (openString !== null)
    return [COPY_FILE.test(code) ? await fileStrings(openString, session.io.env) : [], openString];
  const { text } = lastStatement(`${earlier}\n${head}`);
  const ofSettings = await settings(session, text, word);
  if (ofSettings !== null) return [ofSettings, word];
  const isTable = TABLE_PLACE.test(text) || (/\bon\s+$/i.test(text) && OBJECT_ON_TABLE.test(text));
  if (isTable) return [either(await relations(session, word, TABLES), keywords(session, word)), word];
  const isColumn = word !== '' || COLUMN_PLACE.test(text);
  const tables = tablesIn(`${text}\n${lastStatement(after).text}`);
  const found = isColumn ? await columns(session, tables, word) : [];
  return [
    COLUMN_PLACE.test(text) ? either(found, keywords(session, word)) : [...found, ...keywords(session, word)],
    word,
  ];
}

/** Keywords only where no name fits. */
function either(found: string[], words: string[]): string[] {
  return found.length > 0 ? found : words;
}

function matching(words: readonly string[], word: string): string[] {
  return [...new Set(words.filter((name) => name.startsWith(word)))].sort();
}

function keywords(session: Session, word: string): string[] {
  if (word === '') return [];
  const found = [...KEYWORDS].filter((name) => name.startsWith(word.toUpperCase()));
  const style = session.settings.keywordCase;
  const typedLower = /^[a-z]/.test(word);
  const lower = style === 'lower' || (style.startsWith('preserve') && typedLower);
  return found.map((name) => (lower ? name.toLowerCase() : name));
}

async function commandArgument(session: Session, command: string, rest: string): Promise<Completions> {
  const base = DESCRIBE.includes(command) ? command : command.replace(/(?<=.)[S+x]+$/, '');
  const file = /(?:^|\s)('(?:[^']|'')*|[^\s']*)$/.exec(rest)?.[1] ?? '';
  const isCopyFile = base === 'copy' && /\b(?:from|to)\s+(?:'(?:[^']|'')*|\S*)$/i.test(rest);
  if (FILE_COMMANDS.includes(command) || isCopyFile) return [await fileArguments(file, session.io.env), file];
  if (base === 'h' || base === 'help') return [matching(SQL_COMMANDS, rest.toUpperCase()), rest];
  const word = /\S*$/.exec(rest)![0];
  return [await argumentsLike(session, base, word), word];
}

async function argumentsLike(session: Session, command: string, word: string): Promise<string[]> {
  const select = (column: string, from: string): Promise<string[]> =>
    names(session, `SELECT pg_catalog.quote_ident(${column}) FROM pg_catalog.${from}`, word);
  switch (command) {
    case 'set':
    case 'unset':
      return matching(
        session.variables.list().map(([name]) => name),
        word,
      );
    case 'c':
    case 'connect':
      return select('datname', 'pg_database');
    case 'dn':
      return select('nspname', 'pg_namespace');
    case 'du':
    case 'dg':
    case 'drds':
    case 'password':
      return select('rolname', 'pg_roles');
    case 'df':
    case 'sf':
    case 'ef':
      return select('proname', 'pg_proc WHERE pg_catalog.pg_function_is_visible(oid)');
    case 'dx':
      return select('extname', 'pg_extension');
    case 'dconfig':
      return names(session, 'SELECT pg_catalog.lower(name) FROM pg_catalog.pg_settings', word);
  }
  if (/^d|^z$|^[se]v$|^copy$/.test(command)) return relations(session, word, BY_COMMAND[command] ?? 'true');
  return [];
}
