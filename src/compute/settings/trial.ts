/**
 * Tests settings by starting a PostgreSQL in a directory that holds only the next data directory's settings
 * files and the files that they refer to. It loads libraries, certificates and access rules like any start,
 * and then exits because it finds no WAL. This file also tracks the settings that a start had to omit, and
 * the status messages about settings.
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { errorMessage, isDbError } from '../../base/errors.js';
import { clearing } from '../dirs.js';
import { confEntries, quotedValue, type NamedFile } from '../files/named-files.js';
import { writeFiles } from '../files/file-bundle.js';
import { registrations, type CustomRmgr } from '../postgres/custom-rmgr.js';
import { giveTo, serverCommand, settingArguments, type PgInstall } from '../../postgres/install.js';
import type { EditCopy } from './edit-copies.js';
import { writeFallback, type Replacements } from './flattened.js';
import { withoutSettings } from './pending-resets.js';

export interface TriedServer {
  readonly install: PgInstall;
  /** Its version and control file are asked for. It may be in use. */
  readonly dataDir: string;
  /** Settings on the command line. */
  readonly settings: Readonly<Record<string, string>>;
  /** The settings files and those that they name. */
  readonly files: readonly NamedFile[];
  /** Another PostgreSQL runs with the same settings: no memory is taken for buffers. */
  readonly beside: boolean;
  /**
   * A start has failed: background workers and the socket's file, which a trial goes without, may be the
   * cause.
   */
  readonly isThorough?: boolean;
  /** Where to make the directory for it; default: beside the data directory. */
  readonly scratch?: string;
}

export interface Trial {
  /** Why PostgreSQL does not start, in its words; null if it does. */
  readonly failure: string | null;
  /** PostgreSQL's complaints that do not prevent the start. */
  readonly complaints: readonly string[];
  readonly managers: readonly CustomRmgr[];
}

const TRIAL_MS = 30_000;
const ACCESS_FILE = 'trial_hba.conf';
/** PostgreSQL's message once it has got as far as reading its WAL. */
const STARTED = /^FATAL: +required WAL directory "pg_wal"/m;
/** Directories that it wants before that. */
const DIRECTORIES = ['global', 'pg_notify', 'pg_dynshmem'];

/** The daemon's exit waits for a trial, whose PostgreSQL would otherwise still write in the compute's directory. */
export const trySettings = (server: TriedServer): Promise<Trial> => clearing(runTrial(server));

async function runTrial(server: TriedServer): Promise<Trial> {
  const { install, dataDir, scratch = path.dirname(dataDir) } = server;
  await using directory = await fs.mkdtempDisposable(path.join(scratch, 'trial-'));
  await giveTo(install, directory.path);
  await writeFiles(directory.path, await trialFiles(server), install.runAs, true);
  return judge(await runPostgres(server, directory.path), directory.path, dataDir);
}

async function trialFiles({ dataDir, files }: TriedServer): Promise<NamedFile[]> {
  const own = ['PG_VERSION', 'global/pg_control'];
  return [
    ...DIRECTORIES.map((name) => ({ name, content: null })),
    ...(await Promise.all(
      own.map(async (name) => ({ name, content: await fs.readFile(path.join(dataDir, name)) })),
    )),
    ...files,
    // As in a real start, a rule of ours comes first: so PostgreSQL does not refuse a file without rules.
    { name: ACCESS_FILE, content: Buffer.from('local all all reject\ninclude "pg_hba.conf"\n') },
  ];
}

function runPostgres(
  { install, settings, beside, isThorough }: TriedServer,
  directory: string,
): Promise<string> {
  const forced: Record<string, string> = {
    ...settings,
    data_directory: directory,
    hba_file: path.join(directory, ACCESS_FILE),
    ident_file: path.join(directory, 'pg_ident.conf'),
    external_pid_file: path.join(directory, 'external.pid'),
    // A name in Linux's abstract socket namespace leaves nothing behind, and works however long the
    // directory's path is.
    unix_socket_directories: isThorough ? '.' : `@aurora-trial-${randomBytes(6).toString('hex')}`,
    listen_addresses: '',
    // Nothing that a library registers is to do its work here.
    ...(!isThorough && { max_worker_processes: '0' }),
    // A start replaces a stored "minimal", and the other levels start alike.
    wal_level: 'replica',
    ...(beside ? { shared_buffers: '1MB', huge_pages: 'off', min_dynamic_shared_memory: '0' } : {}),
    logging_collector: 'off',
    log_destination: 'stderr',
    log_min_messages: 'log',
    log_error_verbosity: 'default',
    log_line_prefix: '',
    lc_messages: 'C',
  };
  const command = serverCommand(install, ['-D', directory, ...settingArguments(forced)], {
    LC_ALL: 'C',
    LANGUAGE: '',
  });
  const options = { ...command.options, cwd: directory, timeout: TRIAL_MS, killSignal: 'SIGKILL' as const };
  return new Promise((resolve) => {
    execFile(command.file, command.args, options, (err, _, stderr) =>
      resolve(stderr.trim() || (err ? errorMessage(err) : '')),
    );
  });
}

interface Said {
  level: string;
  text: string;
  /** "pg_hba.conf, line 9", when a line is at fault. */
  where: string | null;
}

function judge(said: string, directory: string, dataDir: string): Trial {
  // A file that may be missing is no fault.
  const lines = parse(said.replaceAll(`${directory}/`, `${dataDir}/`)).filter(
    ({ text }) => !text.startsWith('skipping missing '),
  );
  const placed = lines.filter(({ where }) => where !== null);
  const words = ({ text, where }: Said): string => (where === null ? text : `${where}: ${text}`);
  const managers = registrations(said);
  if (STARTED.test(said)) return { failure: null, complaints: placed.map(words), managers };
  const end = lines.findIndex(({ level }) => level !== 'LOG');
  const last = lines[end];
  // "... contains errors", "could not load ...": the lines before say which.
  const isSummary = last !== undefined && /contains errors$|^could not load .*\.conf/.test(last.text);
  const reasons = isSummary ? (placed.length > 0 ? placed : lines.slice(0, end)) : last ? [last] : [];
  const failure = reasons.map(words).join('; ') || last?.text || said.replace(/^postgres: /, '').slice(-800);
  return { failure: failure || 'postgres ended without a message', complaints: [], managers };
}

/** PostgreSQL's messages, each with its context. Lines from before it has a log have no level. */
function parse(said: string): Said[] {
  const lines: Said[] = [];
  for (const line of said.split('\n')) {
    const [, level, text] = /^([A-Z]+): +(.*)$/.exec(line) ?? [];
    const direct = /^postgres: (.*)$/.exec(line)?.[1];
    if (direct !== undefined) lines.push({ level: 'FATAL', text: direct, where: null });
    else if (level === 'CONTEXT') {
      const [, number, file] = /line (\d+) of configuration file "(.*)"/.exec(text!) ?? [];
      const told = lines.at(-1);
      if (told && file !== undefined) told.where = `${file}, line ${number}`;
    } else if (level !== undefined && !['DETAIL', 'HINT'].includes(level))
      lines.push({ level, text: text!, where: null });
  }
  return lines;
}

// ALTER SYSTEM settings that a start had to omit stay in the volume until a user changes or resets them.
// PostgreSQL rewrites its file with every ALTER SYSTEM, from the file's own values. Each omitted setting is
// replaced there by the value in use, so the new file shows which setting the statement changed.

/**
 * `started` with a value for each setting that `volume` has and it lacks; `inUse` throws for an unknown
 * setting.
 */
export async function withPlaces(
  volume: string,
  started: string,
  inUse: (name: string) => Promise<string>,
): Promise<string> {
  const there = values(started);
  const lines: string[] = [];
  for (const name of values(volume).keys()) {
    if (there.has(name)) continue;
    try {
      lines.push(`${name} = ${quotedValue(await inUse(name))}`);
    } catch (err) {
      if (!isDbError(err, 'COMPUTE_BAD_SETTINGS')) throw err; // no PostgreSQL knows it, and none will change it
    }
  }
  return withLines(started, lines);
}

/**
 * Returns the file for the volume once ALTER SYSTEM has made `altered` of `started`: the same, with the
 * settings that the start went without as they are in `volume`.
 */
export function withLeftOut(volume: string, started: string, altered: string): string {
  const [begun, now] = [values(started), values(altered)];
  const kept = [...values(volume)].filter(([name, value]) => {
    const used = begun.get(name);
    return used !== value && now.get(name) === used;
  });
  if (kept.length === 0) return altered;
  const names = kept.map(([name]) => name);
  return withLines(
    withoutSettings(altered, names)?.toString() ?? altered,
    kept.map(([name, value]) => `${name} = ${quotedValue(value)}`),
  );
}

/** Appends lines to a text, whose last line need not be ended. */
function withLines(text: string, lines: readonly string[]): string {
  const end = text === '' || text.endsWith('\n') ? '' : '\n';
  return `${text}${end}${lines.map((line) => `${line}\n`).join('')}`;
}

/** Maps names to values; of a setting that is there twice, the last counts. */
function values(text: string): Map<string, string> {
  return new Map(confEntries(text).map(({ name, value }) => [name, value]));
}

/**
 * The subjects of the messages in a compute's status. ignored: this start omitted a setting; next: the next
 * one would have to; unstored: a changed file is not in the volume; fixed, given: the files, or the compute's
 * configuration, ask for a value that has no effect; raised: a value is too small to start with; delay: a
 * replica has started further on than recovery_min_apply_delay allows; conflict: an edit waits for a decision
 * (conflicts.ts).
 */
type Subject = 'conflict' | 'ignored' | 'next' | 'unstored' | 'fixed' | 'given' | 'raised' | 'delay';

export class SettingsWarnings {
  /** Edits that were not taken. Each is reported for as long as its copy is there. */
  copies: readonly EditCopy[] = [];
  /** See own-files.ts. */
  ownFiles: readonly string[] = [];
  /**
   * Settings files that a start has changed, because PostgreSQL does not start with those of the volume: by
   * name, as they are on disk.
   */
  readonly rewritten = new Map<string, Buffer>();
  /** The lines that PostgreSQL runs without, if some are in included files (flattened.ts). */
  fallback: Replacements | null = null;
  private readonly warnings = new Map<Subject, string>();

  /** Sets or clears a message. Returns whether it has changed. */
  set(about: Subject, text: string | null): boolean {
    const before = this.warnings.get(about) ?? null;
    if (text === null) this.warnings.delete(about);
    else this.warnings.set(about, text);
    return before !== text;
  }

  /** Brings the copy that PostgreSQL runs with, if there is one, up to date for a reload. */
  async updateFallback(install: PgInstall, dataDir: string): Promise<void> {
    if (this.fallback && !(await writeFallback(install, dataDir, this.fallback))) this.fallback = null;
    this.dropIgnored();
  }

  /** Clears the message about ignored settings once no file has any. */
  dropIgnored(): void {
    if (this.rewritten.size === 0 && !this.fallback) this.set('ignored', null);
  }

  get text(): string | null {
    const copies = this.copies.filter(({ directory }) => existsSync(directory)).map(({ text }) => text);
    return [...this.warnings.values(), ...copies].join('; ') || null;
  }
}
