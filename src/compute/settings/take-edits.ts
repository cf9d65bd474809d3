/**
 * Carries edits from the former data directory into a new one. Edits that cannot be applied are copied aside, unless
 * they concern who gets in: then the start fails. The former directory stays until the start has succeeded, so a
 * start that fails or is killed loses no edit.
 */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { Logger } from 'pino';
import { DbError, isDbError } from '../../base/errors.js';
import type { RunDirs } from '../dirs.js';
import { writeFiles } from '../files/file-bundle.js';
import { namedFiles } from '../files/named-files.js';
import { ALTERED_FILE, CONFIG_FILES, isConf } from '../files/volume-files.js';
import type { PgInstall } from '../../postgres/install.js';
import { refuseNewInFile } from '../postgres/refused-settings.js';
import { checkSettings, readSettings, type SettingsOnDisk } from './check.js';
import { accessTest, markConflicts, undecided } from './conflicts.js';
import { copyEdits, editCopies } from './edit-copies.js';
import {
  digest,
  findEdits,
  isInBaseline,
  knownContents,
  readEach,
  writeBaseline,
  type Edit,
  type Edits,
} from './edits.js';
import { isOwn, syncOwnFiles, type OwnFile } from './own-files.js';
import type { SettingsWarnings } from './trial.js';
import { refuseOtherRules } from './without-effect.js';

const SECTOR_BYTES = 512;

interface Context {
  readonly install: PgInstall;
  readonly warnings: SettingsWarnings;
  readonly log: Pick<Logger, 'warn'>;
}

type Dirs = Pick<RunDirs, 'root' | 'current' | 'data'>;
type Settings = Readonly<Record<string, string>>;

export interface TakenEdits {
  /** The settings files with the edits. */
  readonly found: SettingsOnDisk;
  readonly files: readonly Edit[];
  /** Those of them that the volume is not to get. */
  readonly own: readonly OwnFile[];
}

/**
 * Applies the edits to a new data directory that has the volume's files, all or none. Returns null if it has applied
 * none. Throws COMPUTE_BAD_SETTINGS and COMPUTE_SETTINGS_CONFLICT if it cannot apply edits that concern who gets in:
 * the volume's files may admit what the user has meant to forbid.
 */
export async function takeEdits(
  context: Context,
  dirs: Dirs,
  settings: Settings,
): Promise<TakenEdits | null> {
  const edits = await newEdits(dirs.current, dirs.data, settings);
  const outcome = edits && (await applied(context, dirs, settings, edits));
  const isRefused = typeof outcome === 'string';
  if (edits && isRefused) await copyEdits(dirs.root, edits.files, outcome);
  context.warnings.copies = await editCopies(dirs.root);
  for (const { text } of context.warnings.copies)
    context.log.warn({ code: 'COMPUTE_SETTINGS_IGNORED' }, text);
  if (!edits || !outcome || isRefused) return null;
  const own = edits.files.flatMap((file, i) =>
    isOwn(edits.baseline, file) ? { ...file, stored: edits.stored[i]!.content } : [],
  );
  await syncOwnFiles(dirs.data, edits.files);
  return { found: outcome, files: edits.files, own };
}

export interface NewEdits extends Edits {
  /** The same files as the volume has them. */
  readonly stored: readonly Edit[];
  /** For each file, whether its edit concerns who gets in. */
  readonly ofAccess: readonly boolean[];
}

/** Finds the edits in the data directory at `place`, without those that the volume has. `volumeDir` has the volume's files. */
export async function newEdits(
  place: string,
  volumeDir: string,
  settings: Settings,
): Promise<NewEdits | null> {
  const edits = await findEdits(place, settings);
  if (!edits) return null;
  const all = await readEach(
    volumeDir,
    edits.files.map(({ name }) => name),
  );
  const key = ({ content }: Edit): string | null => content && digest(content);
  const isNew = await Promise.all(
    edits.files.map(
      async (file, i) => key(all[i]!) !== key(file) && !(await isRemnant(edits.dataDir, file, all[i]!)),
    ),
  );
  const [files, stored] = [edits.files.filter((_, i) => isNew[i]), all.filter((_, i) => isNew[i])];
  if (files.length === 0) return null;
  const concernsAccess = await accessTest([edits.dataDir, volumeDir], settings);
  const ofAccess = files.map((file, i) => concernsAccess(file, stored[i]!));
  const kinds = new Set(
    files.flatMap((file, i) => (ofAccess[i] || isOwn(edits.baseline, file) ? ofAccess[i]! : [])),
  );
  for (const file of kinds.size > 0 ? await noLongerNamed(edits.dataDir, volumeDir, settings) : []) {
    const none = { name: file.name, content: null };
    if (files.some(({ name }) => name === file.name) || !kinds.has(concernsAccess(file, none))) continue;
    files.push(file);
    stored.push(none);
    ofAccess.push(concernsAccess(file, none));
  }
  return { ...edits, files, stored, ofAccess };
}

/** The files that the edited settings name, and that the volume has let go, because its own settings do not. */
async function noLongerNamed(dataDir: string, volumeDir: string, settings: Settings): Promise<Edit[]> {
  const [{ files }, { looked }] = [
    await namedFiles(dataDir, settings),
    await namedFiles(volumeDir, settings),
  ];
  const isLetGo = (name: string): boolean => !looked.includes(name) && !looked.includes(path.dirname(name));
  return files.filter(({ name, content }) => content !== null && isLetGo(name));
}

/** Returns the settings with the edits, or why they are refused. */
async function applied(
  context: Context,
  dirs: Dirs,
  settings: Settings,
  edits: NewEdits,
): Promise<SettingsOnDisk | string> {
  const { dataDir, baseline, files, stored, ofAccess } = edits;
  const doubts = await Promise.all(files.map((_, i) => doubtAbout(edits, i)));
  const doubt = doubts.find((why) => why !== null);
  if (doubt !== undefined && !ofAccess.includes(true)) return doubt;
  if (doubt !== undefined) {
    const doubted = stored.filter((_, i) => doubts[i] !== null);
    await markConflicts(dataDir, doubted, context.install.runAs);
    const others = baseline?.known.filter(([name]) => !doubted.some((file) => file.name === name)) ?? [];
    const known = [...others, ...knownContents(doubted)];
    await writeBaseline(dataDir, { role: 'primary', ...baseline, known }, { isDurable: true });
  }
  const conflict = await undecided(dirs.current, files);
  if (conflict) throw conflict;
  return tryEdits(context, dirs, settings, edits);
}

/** Returns why an edit must not replace the volume's file, even if PostgreSQL accepts it. */
async function doubtAbout(
  { dataDir, baseline, files, stored, ofAccess }: NewEdits,
  i: number,
): Promise<string | null> {
  const file = files[i]!;
  if (baseline === null) return 'the volume has another version, and it is not known which is newer';
  // As in PostgreSQL, a server's own file does not change with the primary's.
  const mayDiffer = isOwn(baseline, file) && !ofAccess[i];
  if (!mayDiffer && !isInBaseline(baseline, stored[i]!)) return `${file.name} has changed in the volume, too`;
  return (await looksTorn(dataDir, file))
    ? `${file.name} may have been cut off when the machine went down`
    : null;
}

/** A data directory is not synced: after a power failure a file may be short, or have zeros in it. */
async function looksTorn(dataDir: string, { name, content }: Edit): Promise<boolean> {
  if (!Buffer.isBuffer(content) || (content.length % SECTOR_BYTES !== 0 && !content.includes(0)))
    return false;
  return (await fs.stat(path.join(dataDir, name))).mtimeMs < Date.now() - os.uptime() * 1000;
}

/** Whether a file is what a power failure has left of the volume's. A user who removes the last lines leaves whole ones. */
async function isRemnant(dataDir: string, file: Edit, { content: stored }: Edit): Promise<boolean> {
  const { content } = file;
  if (!Buffer.isBuffer(content) || !Buffer.isBuffer(stored) || !(await looksTorn(dataDir, file)))
    return false;
  const hasWholeLines = !content.includes(0) && content.at(-1) === 0x0a;
  return !hasWholeLines && content.every((byte, at) => byte === 0 || byte === stored[at]);
}

/** Returns the settings with the edits; or why they are refused, with the volume's files back in place. */
async function tryEdits(
  { install }: Context,
  dirs: Dirs,
  settings: Settings,
  { files, directories, stored, ofAccess }: NewEdits,
): Promise<SettingsOnDisk | string> {
  const { values } = await namedFiles(dirs.data, settings);
  await writeFiles(dirs.data, directories, install.runAs, false);
  await putInPlace(install, dirs.data, files);
  try {
    const found = await readSettings(dirs.data, settings, dirs.root);
    refuseOtherRules(found.named.values, values);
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
    await putInPlace(install, dirs.data, stored);
    const why = err.message.replaceAll(`${dirs.data}/`, '');
    if (!ofAccess.includes(true)) return why;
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

async function putInPlace({ runAs }: PgInstall, dataDir: string, files: readonly Edit[]): Promise<void> {
  for (const { name, content } of files) {
    // The volume always has a postgresql.auto.conf; an empty one means the same as none.
    if (content === null && name !== ALTERED_FILE) await fs.rm(path.join(dataDir, name), { force: true });
    else await writeFiles(dataDir, [{ name, content: content ?? Buffer.alloc(0) }], runAs, true);
  }
}
