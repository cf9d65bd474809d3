/**
 * Carries edits from the former data directory into a new one, or copies them aside and says why. The former
 * directory stays until the start has stored or copied them, so a start that fails or is killed loses none.
 */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { Logger } from 'pino';
import { DbError, isDbError } from '../../base/errors.js';
import type { RunDirs } from '../dirs.js';
import { writeFiles } from '../files/file-bundle.js';
import { settingValues } from '../files/named-files.js';
import { ALTERED_FILE, CONFIG_FILES, isConf } from '../files/volume-files.js';
import type { PgInstall } from '../../postgres/install.js';
import { refuseNewInFile } from '../postgres/refused-settings.js';
import { checkSettings, readSettings, type SettingsOnDisk } from './check.js';
import { copyEdits, editCopies } from './edit-copies.js';
import { digest, findEdits, isInBaseline, readEach, type Edit, type Edits } from './edits.js';
import type { SettingsWarnings } from './trial.js';

const SECTOR_BYTES = 512;
const ACCESS_FILES = ['pg_hba.conf', 'pg_ident.conf'];
const NOT_PRIMARY = "only the primary's files count, and a replica has those of the volume";

interface Context {
  readonly install: PgInstall;
  readonly warnings: SettingsWarnings;
  readonly log: Pick<Logger, 'warn'>;
}

type Dirs = Pick<RunDirs, 'root' | 'current' | 'data'>;
type Settings = Readonly<Record<string, string>>;

/**
 * Applies the edits to a primary's new data directory, all or none, as a reload would store them. Returns the
 * resulting settings, which the volume should get, or null if no edit was applied. Throws COMPUTE_BAD_SETTINGS
 * if edits with an error concern who gets in, or TLS: the volume's files may admit what the user has meant to forbid.
 */
export async function takeEdits(
  context: Context,
  dirs: Dirs,
  settings: Settings,
): Promise<SettingsOnDisk | null> {
  const edits = await newEdits(dirs, settings);
  const outcome = edits && ((await doubtAbout(edits)) ?? (await tryEdits(context, dirs, settings, edits)));
  const isRefused = typeof outcome === 'string';
  if (edits && isRefused) await copyEdits(dirs.root, edits.files, outcome);
  await listEditCopies(context, dirs);
  return isRefused ? null : outcome;
}

/** Copies the edits aside before a replica gets the volume's files, by a `start` or a `reload`. */
export async function setEditsAside(
  context: Context,
  dirs: Dirs,
  settings: Settings,
  at: 'start' | 'reload',
): Promise<void> {
  const edits = await (at === 'start' ? newEdits(dirs, settings) : findEdits(dirs.data, settings));
  if (edits) await copyEdits(dirs.root, edits.files, NOT_PRIMARY);
  await listEditCopies(context, dirs);
}

async function listEditCopies({ warnings, log }: Context, { root }: Dirs): Promise<void> {
  warnings.copies = await editCopies(root);
  for (const { text } of warnings.copies) log.warn({ code: 'COMPUTE_SETTINGS_IGNORED' }, text);
}

interface NewEdits extends Edits {
  /** The same files as the volume has them. */
  readonly stored: readonly Edit[];
}

/** Finds the former directory's edits, without those that have reached the volume after all. */
async function newEdits(dirs: Dirs, settings: Settings): Promise<NewEdits | null> {
  const edits = await findEdits(dirs.current, settings);
  if (!edits) return null;
  const stored = await readEach(
    dirs.data,
    edits.files.map(({ name }) => name),
  );
  const key = ({ content }: Edit): string | null => content && digest(content);
  const differs = (_: Edit, i: number): boolean => key(stored[i]!) !== key(edits.files[i]!);
  const files = edits.files.filter(differs);
  return files.length === 0 ? null : { ...edits, files, stored: stored.filter(differs) };
}

/** Returns why the edits must not replace the volume's files, even if PostgreSQL accepts them. */
async function doubtAbout({ dataDir, baseline, files, stored }: NewEdits): Promise<string | null> {
  if (baseline === null) return 'the volume has another version, and it is not known which is newer';
  if (baseline.role !== 'primary') return NOT_PRIMARY;
  const changed = stored.find((file) => !isInBaseline(baseline, file));
  if (changed) return `${changed.name} has changed in the volume, too`;
  // Nothing in a data directory is synced: after a power failure a file may be short, or have zeros in it.
  const bootMs = Date.now() - os.uptime() * 1000;
  for (const { name, content } of files) {
    const looksTorn =
      Buffer.isBuffer(content) && (content.length % SECTOR_BYTES === 0 || content.includes(0));
    if (looksTorn && (await fs.stat(path.join(dataDir, name))).mtimeMs < bootMs)
      return `${name} may have been cut off when the machine went down`;
  }
  return null;
}

/** Returns the settings with the edits; or why they are refused, with the volume's files back in place. */
async function tryEdits(
  { install }: Context,
  dirs: Dirs,
  settings: Settings,
  { files, directories, stored }: NewEdits,
): Promise<SettingsOnDisk | string> {
  await writeFiles(dirs.data, directories, install.runAs, false);
  await putInPlace(install, dirs.data, files);
  try {
    const found = await readSettings(dirs.data, settings, dirs.root);
    for (const { name, content } of found.config) {
      const before = stored.find((file) => file.name === name);
      if (before && isConf(name)) refuseNewInFile(content.toString(), before.content?.toString() ?? '');
    }
    const server = { install, dataDir: dirs.data, settings, beside: true };
    await checkSettings(server, found).catch((err: unknown) => {
      // A start goes without a bad value of ALTER SYSTEM, so that is not held against the other three files.
      const others: readonly string[] = CONFIG_FILES.filter((name) => name !== ALTERED_FILE);
      if (!files.every(({ name }) => others.includes(name))) throw err;
      return checkSettings(server, {
        ...found,
        config: found.config.filter(({ name }) => others.includes(name)),
      });
    });
    return found;
  } catch (err) {
    if (!isDbError(err) || !['COMPUTE_BAD_SETTINGS', 'COMPUTE_CUSTOM_RMGR'].includes(err.code)) throw err;
    const wanted = await tlsSettings(dirs.data);
    await putInPlace(install, dirs.data, stored);
    const why = err.message.replaceAll(`${dirs.data}/`, '');
    if (!files.some(({ name }) => ACCESS_FILES.includes(name)) && wanted === (await tlsSettings(dirs.data)))
      return why;
    throw new DbError(
      'COMPUTE_BAD_SETTINGS',
      `the edited settings change access rules or TLS, and have an error: ${why}`,
      {
        reaction: 'usage',
        hint: `Correct the files in "${dirs.current}", and start again.`,
      },
    );
  }
}

async function tlsSettings(dataDir: string): Promise<string> {
  const values = [...(await settingValues(dataDir))].filter(([name]) => name.startsWith('ssl'));
  return values
    .map(([name, { value }]) => `${name}=${value}`)
    .sort()
    .join('\n');
}

async function putInPlace({ runAs }: PgInstall, dataDir: string, files: readonly Edit[]): Promise<void> {
  for (const { name, content } of files) {
    // The volume always has a postgresql.auto.conf; an empty one means the same as none.
    if (content === null && name !== ALTERED_FILE) await fs.rm(path.join(dataDir, name), { force: true });
    else await writeFiles(dataDir, [{ name, content: content ?? Buffer.alloc(0) }], runAs, true);
  }
}
