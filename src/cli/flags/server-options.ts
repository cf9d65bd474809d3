/** pg_ctl's -o: settings for PostgreSQL's command line. */
import { FIXED_SETTINGS, refusal, refusedSetting } from '../../compute/postgres/refused-settings.js';
import { DbError } from '../../base/errors.js';

/**
 * The postmaster's one-letter options (PostmasterMain of postmaster.c): the setting, and its value if the
 * option takes no argument.
 */
const LETTERS: Readonly<Record<string, readonly [name: string, value?: string]>> = {
  B: ['shared_buffers'],
  E: ['log_statement', 'all'],
  F: ['fsync', 'off'],
  N: ['max_connections'],
  O: ['allow_system_table_mods', 'on'],
  P: ['ignore_system_indexes', 'on'],
  S: ['work_mem'],
  T: ['send_abort_for_crash', 'on'],
  W: ['post_auth_delay'],
  c: [''],
  d: ['log_min_messages'],
  e: ['datestyle', 'euro'],
  f: ['enable_'],
  h: ['listen_addresses'],
  i: ['listen_addresses', '*'],
  k: ['unix_socket_directories'],
  l: ['ssl', 'on'],
  p: ['port'],
  s: ['log_statement_stats', 'on'],
  t: ['log_'],
};
/** -f: kinds of plans to avoid. */
const PLANS: Readonly<Record<string, string>> = {
  s: 'seqscan',
  i: 'indexscan',
  o: 'indexonlyscan',
  b: 'bitmapscan',
  t: 'tidscan',
  n: 'nestloop',
  m: 'mergejoin',
  h: 'hashjoin',
};
/** -t: the stages for which timing statistics are logged. */
const STATISTICS: Readonly<Record<string, string>> = { pa: 'parser', pl: 'planner', e: 'executor' };
/** Options that are accepted and ignored: they ask for values that the cluster fixes anyway. */
const AS_IT_IS: ReadonlySet<string> = new Set([
  '-F',
  '-h 127.0.0.1',
  '-h localhost',
  '-c fsync=off',
  '-c full_page_writes=off',
]);

const including = (file: string, line: string, where = 'at the end'): string =>
  `Put the line ${line} ${where} of the cluster's ${file}. Under "aurora serve", an initialization script finds that in $PGDATA.`;
const INSTEAD_OF_FIXED: Readonly<Record<string, string>> = {
  listen_addresses: 'Use --listen instead: aurora start --listen ADDRESS',
  config_file: including('postgresql.conf', "include '/path/to/file'"),
  hba_file: including('pg_hba.conf', 'include /path/to/file', 'in place of the rules'),
  ident_file: including('pg_ident.conf', 'include /path/to/file'),
};

export interface ServerOptions {
  settings: Record<string, string>;
  /** -p. It is kept apart from the other settings because the manifest stores the compute's port. */
  port: number | undefined;
}

/**
 * Parses pg_ctl's -o as the postmaster does: `-c name=value`, `--name=value` and one-letter options, with
 * quotes around values that contain spaces. Throws USAGE_BAD_OPTION.
 */
export function parseServerOptions(text: string | undefined): ServerOptions {
  return parseServerWords(wordsOf(text ?? ''));
}

/** Splits at white space outside of quotes, as a shell would. */
export function wordsOf(line: string): string[] {
  const words = line.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? [];
  return words.map((word) => word.replaceAll(/"([^"]*)"|'([^']*)'/g, '$1$2'));
}

/** As parseServerOptions(), for arguments that a shell has split. */
export function parseServerWords(given: readonly string[]): ServerOptions {
  const found: ServerOptions = { settings: {}, port: undefined };
  const words = [...given];
  while (words.length > 0) {
    const word = words.shift()!;
    if (word.startsWith('--')) assign(found, word, word.slice(2));
    else if (/^-./.test(word)) letters(found, word.slice(1), words);
    else throw badOption(word);
  }
  return found;
}

/** `-B128MB`, `-B 128MB` and `-sB 128MB` all set -B, as with getopt. */
function letters(found: ServerOptions, cluster: string, words: string[]): void {
  for (let i = 0; i < cluster.length; i++) {
    const letter = cluster[i]!;
    const option = `-${letter}`;
    const meaning = Object.hasOwn(LETTERS, letter) ? LETTERS[letter] : undefined;
    if (!meaning) throw badOption(option);
    const [name, fixed] = meaning;
    if (fixed !== undefined) {
      if (!AS_IT_IS.has(option)) set(found, name, fixed);
      continue;
    }
    const value = cluster.slice(i + 1) || words.shift();
    if (value === undefined) throw badOption(option);
    if (letter === 'c') assign(found, `-c ${value}`, value);
    else if (letter === 'd') debug(found, Number.parseInt(value, 10) || 0);
    else if (letter === 'f') set(found, `enable_${oneOf(PLANS, value[0], option, value)}`, 'off');
    else if (letter === 't')
      set(
        found,
        `log_${oneOf(STATISTICS, /^e/.test(value) ? 'e' : value.slice(0, 2), option, value)}_stats`,
        'on',
      );
    else if (!AS_IT_IS.has(`${option} ${value}`)) set(found, name, value);
    return;
  }
}

/** -d N (set_debug_options of postgres.c). */
function debug(found: ServerOptions, level: number): void {
  set(found, 'log_min_messages', level > 0 ? `debug${level}` : 'notice');
  // PostgreSQL 17 does not know "all".
  if (level >= 1) Object.assign(found.settings, { log_connections: 'on', log_disconnections: 'on' });
  if (level >= 2) set(found, 'log_statement', 'all');
  if (level >= 3) set(found, 'debug_print_parse', 'on');
  if (level >= 4) set(found, 'debug_print_plan', 'on');
  if (level >= 5) set(found, 'debug_print_rewritten', 'on');
}

function assign(found: ServerOptions, word: string, assignment: string): void {
  const equals = assignment.indexOf('=');
  if (equals <= 0) throw badOption(word);
  set(found, assignment.slice(0, equals).replaceAll('-', '_').toLowerCase(), assignment.slice(equals + 1));
}

function set(found: ServerOptions, name: string, value: string): void {
  if (name === 'port') {
    const port = /^\d{1,5}$/.test(value) ? Number(value) : 0;
    if (port < 1 || port > 65_535)
      throw new DbError('USAGE_BAD_OPTION', `invalid port number: "${value}"`, {
        hint: 'Give one from 1 to 65535.',
      });
    found.port = port;
    return;
  }
  if (AS_IT_IS.has(`-c ${name}=${value}`)) return;
  const refused = refusedSetting({ name, value });
  if (refused) throw refusal('USAGE_BAD_OPTION', refused, value);
  if (FIXED_SETTINGS.has(name))
    throw new DbError('USAGE_BAD_OPTION', `setting "${name}" is fixed by the cluster and cannot be given`, {
      hint: INSTEAD_OF_FIXED[name] ?? 'Leave it out. docs/use/SETTINGS.md lists the fixed settings.',
    });
  found.settings[name] = value;
}

function oneOf(
  choices: Readonly<Record<string, string>>,
  key: string | undefined,
  option: string,
  value: string,
): string {
  const found = key !== undefined && Object.hasOwn(choices, key) ? choices[key] : undefined;
  if (found !== undefined) return found;
  throw new DbError('USAGE_BAD_OPTION', `invalid argument for option ${option}: "${value}"`);
}

function badOption(word: string): DbError {
  return new DbError('USAGE_BAD_OPTION', `invalid server option "${word}"`, {
    hint: "Write settings as -c name=value, or with the postmaster's options of one letter.",
  });
}
