/** The settings of a start: those in the files, or as many of them as PostgreSQL can start with. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readJson, unlessAbsent } from '../../base/absent-files.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { majorOf } from '../../engine/majors.js';
import { replaceFile } from '../../base/replace-file.js';
import type { RunDirs } from '../dirs.js';
import { writeFiles } from '../files/file-bundle.js';
import { confEntries, settingValues, type NamedFiles } from '../files/named-files.js';
import { ALTERED_FILE } from '../files/volume-files.js';
import { settingAtStart } from '../settings/check.js';
import { FALLBACK_FILE, writeFallback } from '../settings/flattened.js';
import { repairSettings, type Repair } from '../settings/repair.js';
import { withPlaces } from '../settings/trial.js';
import type { RunContext } from './context.js';

type Settings = Readonly<Record<string, string>>;
type Context = Pick<RunContext, 'config' | 'install' | 'log' | 'warnings'>;

/**
 * The values at the last successful start, in the compute's directory. Only a hint: the file may be missing.
 */
const LAST_GOOD = 'last-good-settings.json';
/** The WAL cannot be shipped unless each of these is at least 1. */
export const AT_LEAST_ONE = ['max_wal_senders', 'max_replication_slots'];

/** PostgreSQL's default for each setting that raiseTooSmall() checks. */
const DEFAULT_COUNT = 10;
/** The size of each origin in pg_logical/replorigin_checkpoint. The rest of the file is smaller than this. */
const ORIGIN_BYTES = 16;

/**
 * Runs `start`, and retries with other settings if those in the files made it fail. `given` is the command
 * line, to which this may add. Throws as `start`.
 */
export async function withSettings<T>(
  context: Context,
  dirs: RunDirs,
  given: Settings,
  start: (settings: Settings) => Promise<T>,
): Promise<T> {
  const { warnings, log, install } = context;
  warnings.set('ignored', null);
  warnings.set('conflict', null);
  warnings.set('next', null);
  warnings.set('unstored', null);
  warnings.rewritten.clear();
  warnings.fallback = null;
  let settings = given;
  const ignored: string[] = [];
  const without = async (repair: Repair): Promise<void> => {
    if (repair.fallback) {
      warnings.fallback = repair.fallback;
      await writeFallback(install, dirs.data, repair.fallback);
      settings = { ...settings, config_file: path.join(dirs.data, FALLBACK_FILE) };
    }
    await use(context, dirs, settings, repair);
    ignored.push(...repair.said);
    warnings.set('ignored', ignored.join('; '));
  };
  const tooSmall = await withoutTooSmall(dirs, settings);
  if (tooSmall) await without(tooSmall);
  let values = await settingValues(dirs.data);
  settings = { ...(await raiseTooSmall(context, dirs, values, given)), ...given };
  let started: T;
  try {
    started = await start(settings);
  } catch (err) {
    if (!isDbError(err) || !['COMPUTE_PG_START', 'COMPUTE_CUSTOM_RMGR'].includes(err.code)) throw err;
    log.warn({ err: err.message }, 'PostgreSQL did not start; checking whether its settings are the cause');
    const server = { install, dataDir: dirs.data, settings, beside: false };
    const repair = await repairSettings(server, await lastGood(dirs));
    if (!repair) throw err;
    await without(repair);
    started = await start(settings);
    values = await settingValues(dirs.data, repair.fallback && FALLBACK_FILE);
  }
  await remember(dirs, values).catch((err: unknown) =>
    log.warn({ err: errorMessage(err) }, 'could not record the settings of this start'),
  );
  return started;
}

async function use(
  { install, log, warnings }: Context,
  dirs: RunDirs,
  settings: Settings,
  { files, said }: Repair,
): Promise<void> {
  const before = new Map(await texts(dirs)).get(ALTERED_FILE)!;
  const write = async (name: string, content: Buffer): Promise<void> => {
    await writeFiles(dirs.data, [{ name, content }], install.runAs, true);
    warnings.rewritten.set(name, content);
  };
  for (const [name, content] of files) await write(name, content);
  const altered = files.get(ALTERED_FILE);
  if (altered) {
    const inUse = (name: string): Promise<string> => settingAtStart(install, dirs.data, settings, name);
    await write(ALTERED_FILE, Buffer.from(await withPlaces(before, altered.toString(), inUse)));
  }
  for (const line of said) log.error({ code: 'COMPUTE_SETTINGS_IGNORED' }, line);
}

/**
 * Returns command line values that override those in the files which are too small in a way that a trial does
 * not detect.
 */
async function raiseTooSmall(
  { config, warnings, log }: Context,
  dirs: RunDirs,
  values: NamedFiles['values'],
  given: Settings,
): Promise<Settings> {
  const { size } = await fs.stat(path.join(dirs.data, 'pg_logical/replorigin_checkpoint'));
  const needs: [string, number][] = [
    ...AT_LEAST_ONE.map((name): [string, number] => [name, 1]),
    [majorOf(config).originsSetting, Math.floor(size / ORIGIN_BYTES)],
  ];
  const raised: Record<string, string> = {};
  const said: string[] = [];
  for (const [name, needed] of needs) {
    const { value = DEFAULT_COUNT, where = 'by default' } = values.get(name) ?? {};
    if (name in given || !(Number(value) < needed)) continue;
    raised[name] = String(Math.max(needed, DEFAULT_COUNT));
    said.push(`"${name}" is ${value} (${where}) and is raised to ${raised[name]}: the start needs ${needed}`);
  }
  warnings.set('raised', said.join('; ') || null);
  for (const line of said) log.error({ code: 'COMPUTE_SETTINGS_IGNORED' }, line);
  return raised;
}

async function withoutTooSmall(dirs: RunDirs, settings: Settings): Promise<Repair | null> {
  const files = new Map<string, Buffer>();
  const said: string[] = [];
  for (const [file, text] of await texts(dirs)) {
    const lines = text.split('\n');
    for (const { name, value, index } of confEntries(text)) {
      if (!AT_LEAST_ONE.includes(name) || name in settings || Number(value) !== 0) continue;
      lines[index] = `# left out, the log needs one: ${lines[index]}`;
      files.set(file, Buffer.from(lines.join('\n')));
      said.push(`"${name}" in ${file} is 0 and left out: one is needed to ship the WAL`);
    }
  }
  return said.length === 0 ? null : { files, said };
}

/** Records the values of this start. */
async function remember(dirs: RunDirs, placed: NamedFiles['values']): Promise<void> {
  const values = [...placed].map(([name, { value }]) => [name, value]);
  const file = path.join(dirs.root, LAST_GOOD);
  await replaceFile(file, JSON.stringify(Object.fromEntries(values)), { isDurable: false });
}

async function lastGood(dirs: RunDirs): Promise<Map<string, string>> {
  const stored = await readJson<Record<string, string>>(path.join(dirs.root, LAST_GOOD));
  return new Map(Object.entries(stored ?? {}));
}

async function texts(dirs: RunDirs): Promise<[string, string][]> {
  const names = ['postgresql.conf', ALTERED_FILE];
  const read = names.map(async (name): Promise<[string, string]> => {
    // The file was just written from storage. If the volume has none, it sets nothing.
    const text = await unlessAbsent(fs.readFile(path.join(dirs.data, name), 'utf8'), '');
    return [name, text];
  });
  return Promise.all(read);
}
