/** The check of settings files: PostgreSQL itself is asked whether it could start with them. */
import { execFile } from 'node:child_process';
import path from 'node:path';
import { DbError } from '../../base/errors.js';
import { customRmgrError } from '../postgres/custom-rmgr.js';
import { namedFiles, type NamedFile, type NamedFiles } from '../files/named-files.js';
import { serverCommand, settingArguments, type PgInstall } from '../../postgres/install.js';
import { readInside } from '../files/read-inside.js';
import { trySettings, type Trial, type TriedServer } from './trial.js';
import { CONFIG_FILES, isConf } from '../files/volume-files.js';

const CHECK_MS = 10_000;
/** Matches the location of an access rule in a trial's message. */
const RULE_PLACE = /, line \d+: /;
const HINT = 'The volume keeps the last good version of the file. Correct it, then: aurora reload';

/**
 * The value that a PostgreSQL started with this data directory would have of a setting. Throws
 * COMPUTE_BAD_SETTINGS.
 */
export async function settingAtStart(
  install: PgInstall,
  dataDir: string,
  settings: Readonly<Record<string, string>>,
  name: string,
): Promise<string> {
  const args = ['-D', dataDir, '-C', name, ...settingArguments({ ...settings, data_directory: dataDir })];
  const { failure, said, stdout } = await askPostgres(install, dataDir, args);
  if (failure) throw new DbError('COMPUTE_BAD_SETTINGS', said || failure.message, { reaction: 'usage' });
  return stdout.trim();
}

/** The settings files of a data directory that the volume keeps. */
export interface SettingsOnDisk {
  /** The files of CONFIG_FILES that are there. */
  readonly config: readonly (NamedFile & { readonly content: Buffer })[];
  readonly named: NamedFiles;
}

/** `settings`, `root`: see namedFiles(). Throws COMPUTE_BAD_SETTINGS. */
export async function readSettings(
  dataDir: string,
  settings: Readonly<Record<string, string>>,
  root = dataDir,
): Promise<SettingsOnDisk> {
  const config: (NamedFile & { content: Buffer })[] = [];
  for (const name of CONFIG_FILES) {
    const found = await readInside(dataDir, name);
    // Root must not read a link's target for others; an ordinary user gains nothing by a link.
    if (typeof found === 'string' && process.getuid?.() === 0)
      throw badSettings(`"${name}" is a link to "${found}": the volume keeps the file itself`);
    const content = typeof found === 'string' ? await readInside('/', found) : found;
    if (Buffer.isBuffer(content)) config.push({ name, content });
  }
  return { config, named: await namedFiles(dataDir, settings, root) };
}

/**
 * Asks PostgreSQL whether it could start with these settings, given only the files that the volume keeps.
 * Throws COMPUTE_BAD_SETTINGS with PostgreSQL's message, COMPUTE_CUSTOM_RMGR.
 */
export async function checkSettings(
  server: Omit<TriedServer, 'files'>,
  { config, named }: SettingsOnDisk,
): Promise<void> {
  if (named.problem !== null) throw badSettings(named.problem);
  const trial = await trySettings({ ...server, files: [...config, ...named.files] });
  if (trial.managers.length > 0) throw customRmgrError(trial.managers, HINT);
  const failure = faultOf(trial);
  if (failure === undefined) return;
  const faults = [withLines(failure, named)];
  if (!RULE_PLACE.test(failure)) {
    // PostgreSQL did not get as far as the access rules, so report their errors as well.
    const rules = config.map((file) => (isConf(file.name) ? { ...file, content: Buffer.alloc(0) } : file));
    const further = faultOf(await trySettings({ ...server, files: [...rules, ...named.files] }));
    if (further !== undefined && RULE_PLACE.test(further)) faults.push(further);
  }
  throw badSettings(faults.join('; '));
}

function faultOf({ failure, complaints }: Trial): string | undefined {
  // A line that cannot match while TLS is off is not an error.
  return failure ?? complaints.find((words) => !/record cannot match because SSL is disabled/.test(words));
}

/**
 * Adds file and line to complaints about values: PostgreSQL gives them only for unknown names and bad syntax.
 */
function withLines(failure: string, { values }: NamedFiles): string {
  const placed = failure.split('; ').map((words) => {
    const name = /parameter "([^"]+)"(?! in file)/.exec(words)?.[1];
    const where = name && values.get(name.toLowerCase())?.where;
    return where ? `${words} (${where})` : words;
  });
  return placed.join('; ');
}

/** Reads the settings of a data directory as it is, and checks them as checkSettings() does. */
export async function checkServerSettings(
  install: PgInstall,
  dataDir: string,
  settings: Readonly<Record<string, string>>,
  scratch = path.dirname(dataDir),
): Promise<SettingsOnDisk> {
  const found = await readSettings(dataDir, settings);
  await checkSettings({ install, dataDir, settings, beside: true, scratch }, found);
  return found;
}

function badSettings(message: string): DbError {
  return new DbError('COMPUTE_BAD_SETTINGS', message, { reaction: 'usage', hint: HINT });
}

/** Runs "postgres -C". `said`: why it fails, in its own words. */
function askPostgres(
  install: PgInstall,
  dataDir: string,
  args: readonly string[],
): Promise<{ failure: Error | null; said: string; stdout: string }> {
  const command = serverCommand(install, args, {});
  const options = { ...command.options, cwd: dataDir, timeout: CHECK_MS };
  return new Promise((resolve) => {
    execFile(command.file, command.args, options, (failure, stdout, stderr) => {
      const reasons = stderr.split('\n').flatMap((line) => /\] LOG: +(.*)$/.exec(line)?.[1] ?? []);
      resolve({ failure, said: reasons.join('; ') || stderr.trim(), stdout });
    });
  });
}
