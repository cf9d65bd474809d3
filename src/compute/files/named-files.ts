/**
 * Files in the data directory that settings refer to: certificates and keys, user lists, included files. They
 * are stored in the volume, or the next data directory would lack them. Files elsewhere on the machine are
 * left to the administrator. They are found by parsing postgresql.conf and pg_hba.conf.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { FIXED_SETTINGS, refusal, refusedSetting, type SettingValue } from '../postgres/refused-settings.js';
import { isWithin, readInside } from './read-inside.js';
import { ALTERED_FILE, CONFIG_FILES } from './volume-files.js';

export interface NamedFile {
  /** Relative to the data directory. */
  readonly name: string;
  /**
   * Null for a directory. A string is the target of a symbolic link that leads outside the data directory.
   */
  readonly content: Buffer | string | null;
  /** Set by namedFiles() for a file that holds a private key. */
  readonly isKey?: boolean;
}

export interface PlacedValue {
  readonly value: string;
  /** "postgresql.conf, line 9". */
  readonly where: string;
}

export interface NamedFiles {
  /** The last value of each setting in the files, included ones too. */
  readonly values: ReadonlyMap<string, PlacedValue>;
  readonly files: readonly NamedFile[];
  /** The files that each include directive of the settings reads, by its `where`. */
  readonly includes: ReadonlyMap<string, readonly string[]>;
  /** All names that were searched for in the data directory; some may appear later. */
  readonly looked: readonly string[];
  /** Those of them that decide who gets in: the files that pg_hba.conf and pg_ident.conf name, and those of TLS. */
  readonly ofAccess: readonly string[];
  /** Those of them that pg_hba.conf includes if they exist, and that do not. */
  readonly absentRules: readonly string[];
  /**
   * Why the settings cannot be kept: they would mean something else in the next data directory, say. Null if
   * they can.
   */
  readonly problem: string | null;
}

/** PostgreSQL's defaults. They are kept even before ssl is on. */
const DEFAULTS: Readonly<Record<string, string>> = {
  ssl_cert_file: 'server.crt',
  ssl_key_file: 'server.key',
};
const NAME_FILES = new Set([
  ...Object.keys(DEFAULTS),
  'ssl_ca_file',
  'ssl_crl_file',
  'ssl_dh_params_file',
  'krb_server_keyfile',
]);
const NAME_KEYS = new Set(['ssl_key_file', 'krb_server_keyfile']);
/** A key may also share a file with its certificate. */
const PEM_KEY = 'PRIVATE KEY-----';
const NAMES_DIRECTORY = 'ssl_crl_dir';
/** PostgreSQL's own files, which are rebuilt from storage. */
const OWN = /^((base|global|pg_[a-z_]+)(\/|$)|PG_VERSION$|postmaster\.)/;
/** As deep as PostgreSQL follows files that include files. */
const DEPTH_MAX = 10;
const BYTES_MAX = 8 * 1024 * 1024;
const FILES_MAX = 1000;

/**
 * `given`: settings on the command line. `root`: the directory whose contents do not outlast this data
 * directory, if that is more than itself. `altered`: the text that postgresql.auto.conf is about to have.
 */
export async function namedFiles(
  dataDir: string,
  given: Readonly<Record<string, string>>,
  root = dataDir,
  altered: string | null = null,
): Promise<NamedFiles> {
  const search = new Search(dataDir, root, altered);
  for (const name of ['postgresql.conf', ALTERED_FILE]) await search.settings(name);
  for (const [name, value] of Object.entries(given)) search.values.set(name, value);
  search.beginAccess();
  for (const name of ['pg_hba.conf', 'pg_ident.conf']) await search.access(name);
  for (const [name, value] of [...Object.entries(DEFAULTS), ...search.values]) {
    if (value === '') continue;
    if (NAME_FILES.has(name)) {
      const [file] = await search.file(value.replace(/^FILE:/, ''), '', name);
      if (file !== undefined && NAME_KEYS.has(name)) search.keys.add(file);
    } else if (name === NAMES_DIRECTORY) await search.directory(value, '', name, () => true);
  }
  return search.result();
}

/** The last value of each setting, when PostgreSQL begins to read at `first`. */
export async function settingValues(
  dataDir: string,
  first = 'postgresql.conf',
): Promise<NamedFiles['values']> {
  const search = new Search(dataDir, dataDir, null);
  for (const name of [first, ALTERED_FILE]) await search.settings(name);
  return search.result().values;
}

class Search {
  readonly values = new Map<string, string>();
  readonly keys = new Set<string>();
  private readonly placed = new Map<string, PlacedValue>();
  private readonly found = new Map<string, NamedFile>();
  private readonly includes = new Map<string, string[]>();
  private readonly looked = new Set<string>();
  private readonly absentRules: string[] = [];
  /** How many of `looked` the settings have named. */
  private ofSettings = 0;
  private bytes = 0;
  private problem: string | null = null;

  constructor(
    private readonly dataDir: string,
    private readonly root: string,
    private readonly altered: string | null,
  ) {}

  result(): NamedFiles {
    const isKey = ({ name, content }: NamedFile): boolean =>
      Buffer.isBuffer(content) && (this.keys.has(name) || content.includes(PEM_KEY));
    const files = [...this.found.values()]
      .map((file) => (isKey(file) ? { ...file, isKey: true } : file))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    const { placed: values, includes, absentRules, problem } = this;
    const looked = [...this.looked];
    return { files, values, includes, looked, ofAccess: looked.slice(this.ofSettings), absentRules, problem };
  }

  beginAccess(): void {
    this.ofSettings = this.looked.size;
  }

  /** postgresql.conf, or what it includes: `file` relative to the data directory, or absolute. */
  async settings(file: string, depth = 0): Promise<void> {
    const text = await this.text(file);
    if (text === null || depth > DEPTH_MAX) return;
    for (const entry of confEntries(text)) {
      const where = `${file}, line ${entry.index + 1}`;
      if (!isInclude(entry)) {
        this.values.set(entry.name, entry.value);
        this.placed.set(entry.name, { value: entry.value, where });
        if (entry.value.includes(`${this.root}/`)) this.lost(where, entry.value);
        if (depth > 0) this.refuse(where, entry);
        continue;
      }
      const named = await this.named(entry.name === 'include_dir', entry.value, file, where);
      this.includes.set(where, named);
      for (const name of named) await this.settings(name, depth + 1);
    }
  }

  /** pg_hba.conf or pg_ident.conf, or what they include. */
  async access(file: string, depth = 0): Promise<void> {
    const text = await this.text(file);
    if (text === null || depth > DEPTH_MAX) return;
    for (const { how, name, line } of namedByHba(text)) {
      const named = await this.named(how === 'directory', name, file, `${file}, line ${line}`);
      if (file === 'pg_hba.conf' && how === 'optional' && named.length === 0)
        this.absentRules.push(path.relative(this.dataDir, path.resolve(this.dataDir, name)));
      for (const one of named) await this.access(one, depth + 1);
    }
  }

  /**
   * Keeps a file, if it is there and in the data directory. Returns its name as settings() and access() want
   * it.
   */
  async file(value: string, from: string, where: string): Promise<string[]> {
    const name = this.relative(value, from, where);
    if (name === null) return [path.resolve(this.dataDir, path.dirname(from), value)];
    if (OWN.test(name) || (CONFIG_FILES as readonly string[]).includes(name)) return [name];
    this.looked.add(name);
    if (this.found.has(name)) return [name];
    const content = await readInside(this.dataDir, name);
    if (content === null) return [];
    this.bytes += content.length;
    if (this.bytes > BYTES_MAX || this.found.size >= FILES_MAX)
      this.problem ??= `${where}: with "${name}" the files that settings name are more than ${FILES_MAX}, or ${BYTES_MAX} bytes`;
    else this.found.set(name, { name, content });
    return [name];
  }

  async directory(
    value: string,
    from: string,
    where: string,
    wanted: (name: string) => boolean,
  ): Promise<string[]> {
    const name = this.relative(value, from, where);
    const full = path.resolve(this.dataDir, path.dirname(from), value);
    if (name !== null) this.looked.add(name);
    if (name !== null && (name === '' || OWN.test(name))) return [];
    const entries = await fs.readdir(full, { withFileTypes: true }).catch(() => null); // PostgreSQL says what is wrong with it
    if (entries === null) return [];
    if (name !== null) this.found.set(name, { name, content: null });
    const names = entries.filter((entry) => !entry.isDirectory() && wanted(entry.name));
    const files: string[] = [];
    for (const entry of names.map((found) => found.name).sort())
      files.push(...(await this.file(path.join(name ?? full, entry), '', where)));
    return files;
  }

  private named(isDirectory: boolean, value: string, from: string, where: string): Promise<string[]> {
    const isConf = (name: string): boolean => /^[^.].*\.conf$/.test(name);
    return isDirectory ? this.directory(value, from, where, isConf) : this.file(value, from, where);
  }

  /** Null: it is not in the data directory. */
  private relative(value: string, from: string, where: string): string | null {
    const full = path.resolve(this.dataDir, path.dirname(from), value);
    if (path.isAbsolute(value) && isWithin(this.root, full)) this.lost(where, value);
    return isWithin(this.dataDir, full) ? path.relative(this.dataDir, full) : null;
  }

  /**
   * Refuses a bad value in an included file. The other files are checked as a whole, where a refused value
   * that was stored earlier is ignored.
   */
  private refuse(where: string, { name, value }: SettingValue): void {
    const refused = FIXED_SETTINGS.has(name) ? null : refusedSetting({ name, value });
    if (refused) this.problem ??= `${where}: ${refusal('COMPUTE_BAD_SETTINGS', refused, value).message}`;
  }

  private lost(where: string, value: string): void {
    this.problem ??= `${where}: "${value}" is in a data directory that the next start recreates: give its name relative to that, such as "server.crt"`;
  }

  private async text(file: string): Promise<string | null> {
    if (file === ALTERED_FILE && this.altered !== null) return this.altered;
    if (path.isAbsolute(file)) return readIfReadable(file);
    const content = await readInside(this.dataDir, file);
    return typeof content === 'string' ? readIfReadable(content) : (content?.toString() ?? null);
  }
}

/** Returns null also for an unreadable file: PostgreSQL reports the reason when it tries to read it. */
async function readIfReadable(file: string): Promise<string | null> {
  return (await readInside('/', file))?.toString() ?? null;
}

// Parsing of postgresql.conf and postgresql.auto.conf, line by line as PostgreSQL's own scanner does
// (guc-file.l).

/** One setting, or one include directive. */
export interface ConfEntry {
  /** Its place in the text, from 0. */
  readonly index: number;
  /** In lower case; `include`, `include_if_exists` and `include_dir` are entries too. */
  readonly name: string;
  /** Without its quotes. */
  readonly value: string;
}

const ENTRY =
  /^\s*([A-Za-z_\x80-\uffff][\w$\x80-\uffff]*(?:\.[A-Za-z_\x80-\uffff][\w$\x80-\uffff]*)?)\s*=?\s*('(?:[^'\\]|\\.|'')*'|[^\s#']*)\s*(?:#.*)?$/;
const CONF_INCLUDES = new Set(['include', 'include_if_exists', 'include_dir']);
const ESCAPED: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' };

/**
 * Lists the entries of a text in their order; of a setting that is there twice, the last counts. Lines that
 * PostgreSQL would refuse are left out.
 */
export function confEntries(text: string): ConfEntry[] {
  return text.split('\n').flatMap((line, index) => {
    const found = ENTRY.exec(line);
    return found ? [{ index, name: found[1]!.toLowerCase(), value: unquoted(found[2]!) }] : [];
  });
}

export function isInclude(entry: ConfEntry): boolean {
  return CONF_INCLUDES.has(entry.name);
}

/** Whether a line is neither blank nor a comment, valid or not. */
export function saysSomething(line: string): boolean {
  return !/^\s*(#|$)/.test(line);
}

export function quotedValue(value: string): string {
  return `'${value.replaceAll('\\', '\\\\').replaceAll("'", "''")}'`;
}

function unquoted(raw: string): string {
  if (!raw.startsWith("'")) return raw;
  return raw
    .slice(1, -1)
    .replace(/''|\\([0-7]{1,3})|\\(.)/g, (_, octal: string | undefined, char: string | undefined) => {
      if (octal !== undefined) return String.fromCharCode(Number.parseInt(octal, 8));
      return char === undefined ? "'" : (ESCAPED[char] ?? char);
    });
}

/**
 * A file that pg_hba.conf or pg_ident.conf names: by an include directive, or by `@file` in the place of names
 * (tokenize_auth_file, hba.c).
 */

interface NamedByHba {
  readonly how: 'file' | 'optional' | 'directory';
  readonly name: string;
  /** From 1. */
  readonly line: number;
}

const HBA_INCLUDES: Readonly<Record<string, NamedByHba['how']>> = {
  include: 'file',
  include_if_exists: 'optional',
  include_dir: 'directory',
};

function namedByHba(text: string): NamedByHba[] {
  const found: NamedByHba[] = [];
  const lines = text.split('\n');
  for (let at = 0; at < lines.length; at++) {
    const line = at + 1;
    let record = lines[at]!;
    while (record.endsWith('\\') && at + 1 < lines.length) record = record.slice(0, -1) + lines[++at]!;
    const tokens = tokensOf(record);
    const how = tokens[0] && !tokens[0].quoted ? HBA_INCLUDES[tokens[0].text] : undefined;
    if (how !== undefined && tokens[1]) found.push({ how, name: tokens[1].text, line });
    else
      for (const { text, quoted } of tokens)
        if (!quoted && text.length > 1 && text.startsWith('@'))
          found.push({ how: 'file', name: text.slice(1), line });
  }
  return found;
}

/**
 * Splits a record at blanks and commas. A `quoted` token begins with a quote, and so has no special meaning.
 */
function tokensOf(record: string): { text: string; quoted: boolean }[] {
  const tokens: { text: string; quoted: boolean }[] = [];
  for (const [word] of record.matchAll(/#.*|(?:"[^"]*(?:"|$)|[^\s,"#])+/g)) {
    if (word.startsWith('#')) break;
    tokens.push({ text: word.replace(/"([^"]*)"?/g, '$1'), quoted: word.startsWith('"') });
  }
  return tokens;
}
