/**
 * Detects custom resource managers before PostgreSQL accepts clients. An extension in
 * shared_preload_libraries can write WAL records under its own id (128 to 255). Only its own code can replay
 * them, so a volume would stop at the first such record.
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { serverEnvironment } from '../../base/daemon/environment.js';
import { credentials, giveTo, settingArguments, type PgInstall } from '../../postgres/install.js';

const PROBE_MS = 20_000;
export const PRELOAD = 'shared_preload_libraries';

export interface CustomRmgr {
  readonly id: number;
  readonly name: string;
}

export interface PreloadProbe {
  readonly managers: readonly CustomRmgr[];
  /** Why PostgreSQL could not load the libraries, in its words; null if it could. */
  readonly failure: string | null;
}

/** The data directory that is asked about; it may be in use. */
export interface ProbedServer {
  readonly install: PgInstall;
  readonly dataDir: string;
  /** Settings on PostgreSQL's command line. */
  readonly settings: Readonly<Record<string, string>>;
}

/**
 * Refuses to start PostgreSQL with a library that registers a resource manager. Throws COMPUTE_CUSTOM_RMGR. A
 * library that cannot be loaded passes: PostgreSQL itself will report it.
 */
export async function refuseCustomRmgrs(server: ProbedServer, hint = START_WITHOUT): Promise<void> {
  const { managers } = await probePreload(server);
  if (managers.length > 0) throw customRmgrError(managers, hint);
}

export function customRmgrError(managers: readonly CustomRmgr[], hint = START_WITHOUT): DbError {
  const names = managers.map(({ id, name }) => `"${name}" (id ${id})`).join(', ');
  const what = `custom resource manager${managers.length > 1 ? 's' : ''} ${names}`;
  return new DbError(
    'COMPUTE_CUSTOM_RMGR',
    `a library in ${PRELOAD} registers the ${what}: storage cannot replay WAL records in an extension's own format`,
    { reaction: 'usage', hint, details: { managers } },
  );
}

const START_WITHOUT = `Start once without the library, aurora start -o "-c ${PRELOAD}=", and then remove it from the setting.`;

/**
 * Loads the libraries in shared_preload_libraries as a start does, in a postmaster that exits before it opens
 * anything. An unknown resource manager in wal_consistency_checking is an error, which PostgreSQL can raise
 * only right after the libraries have had their chance to register one. Each registration is logged.
 * "postgres -C" would not work, because it logs nothing below FATAL.
 */
export async function probePreload(server: ProbedServer): Promise<PreloadProbe> {
  if (!(await mayPreload(server))) return { managers: [], failure: null };
  const { install, dataDir, settings } = server;
  await using directory = await fs.mkdtempDisposable(path.join(path.dirname(dataDir), 'preload-'));
  await makeProbeDir(install, dataDir, directory.path);
  const unknownName = `none_${randomBytes(6).toString('hex')}`;
  const forced: Record<string, string> = {
    ...settings,
    // Read where it is, so that the files which it includes are found.
    config_file: settings['config_file'] ?? path.join(dataDir, 'postgresql.conf'),
    data_directory: directory.path,
    wal_consistency_checking: unknownName,
    ssl: 'off',
    logging_collector: 'off',
    log_destination: 'stderr',
    log_min_messages: 'log',
    log_error_verbosity: 'default',
    log_line_prefix: '',
    lc_messages: 'C',
  };
  const said = await runPostgres(install, directory.path, forced);
  const failure = said.includes(unknownName) ? null : reasons(said);
  return { managers: registrations(said), failure };
}

/** Most clusters preload nothing, and pay nothing for this. An included file may say anything. */
async function mayPreload({ dataDir, settings }: ProbedServer): Promise<boolean> {
  const given = settings[PRELOAD];
  if (given !== undefined) return given.trim() !== '';
  for (const name of ['postgresql.conf', 'postgresql.auto.conf']) {
    const text = await unlessAbsent(fs.readFile(path.join(dataDir, name)), null);
    if (text !== null && /^\s*(shared_preload_libraries|include)/im.test(text.toString())) return true;
  }
  return false;
}

/**
 * Copies the files that a postmaster reads before it loads libraries. The data directory itself is locked by
 * its own postmaster, if it has one.
 */
async function makeProbeDir(install: PgInstall, dataDir: string, directory: string): Promise<void> {
  await fs.mkdir(path.join(directory, 'global'), { mode: 0o700 });
  for (const name of ['PG_VERSION', 'postgresql.auto.conf', 'global/pg_control']) {
    const content = await unlessAbsent(fs.readFile(path.join(dataDir, name)), null);
    if (content === null) continue;
    await fs.writeFile(path.join(directory, name), content, { mode: 0o600 });
    await giveTo(install, path.join(directory, name));
  }
  for (const made of [path.join(directory, 'global'), directory]) await giveTo(install, made);
}

function runPostgres(
  install: PgInstall,
  directory: string,
  settings: Readonly<Record<string, string>>,
): Promise<string> {
  const options = {
    ...credentials(install),
    cwd: directory,
    timeout: PROBE_MS,
    env: { ...serverEnvironment(), LC_ALL: 'C', LANGUAGE: '' },
  };
  return new Promise((resolve) => {
    const program = path.join(install.bindir, 'postgres');
    execFile(program, ['-D', directory, ...settingArguments(settings)], options, (err, _stdout, stderr) =>
      resolve(stderr.trim() || (err?.message ?? '')),
    );
  });
}

/** Resource managers that PostgreSQL logs as registered. */
export function registrations(said: string): CustomRmgr[] {
  const found = said.matchAll(/^LOG: +registered custom resource manager "(.*)" with ID (\d+)$/gm);
  return [...found].map(([, name, id]) => ({ id: Number(id), name: name! }));
}

function reasons(said: string): string {
  const lines = said.split('\n').flatMap((line) => /^(?:FATAL|PANIC|ERROR): +(.*)$/.exec(line)?.[1] ?? []);
  return lines.join('; ') || said.slice(-800) || 'postgres ended without a message';
}
