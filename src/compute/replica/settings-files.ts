/** The volume's settings files on a replica: read from storage, and replaced in its data directory. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { withHint, type DbError } from '../../base/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { DataDirManifest } from '../../engine/pages/types.js';
import { newestMode } from '../../engine/quorum/index.js';
import { writeFiles } from '../files/file-bundle.js';
import type { RunDirs } from '../dirs.js';
import { addBundle } from '../files/volume-bundles.js';
import { CONFIG_FILES, NAMED_FILES } from '../files/volume-files.js';
import { askVoters } from '../nodes/voters.js';
import { namedFiles, type NamedFile } from '../files/named-files.js';
import { markConflicts, undecided } from '../settings/conflicts.js';
import {
  isInBaseline,
  knownContents,
  readBaseline,
  readEach,
  settingsFilesIn,
  writeBaseline,
  type Edit,
} from '../settings/edits.js';
import { newEdits } from '../settings/take-edits.js';
import { readLocalFiles, withLocalFiles } from '../settings/local-files.js';
import { withoutEffect } from '../settings/without-effect.js';
import type { RunContext } from '../run/context.js';
import { currentStatus } from '../../net/current-status.js';

const ASK_MS = 5000;

type Settings = Readonly<Record<string, string>>;

export type VolumeFiles = DataDirManifest['files'];

/**
 * Returns the volume's files as of the newest committed WAL, and at least as of `from`: a
 * replica follows the primary's current settings, not those of its start checkpoint. Throws
 * NODE_NONE_READABLE.
 */
export async function newestFiles(
  { config, links, reader }: Pick<RunContext, 'config' | 'links' | 'reader'>,
  from: Lsn,
): Promise<VolumeFiles> {
  const statuses = await askVoters(links, (node) => currentStatus(node, ASK_MS));
  const at = lsn(Math.max(from, ...statuses.map(({ appliedLsn }) => appliedLsn)));
  const { files } = await reader.read('the settings files', (node) => node.packedManifest({ lsn: at }));
  if (newestMode(statuses) === 'primary') return files;
  return withLocalFiles(files, await readLocalFiles(config.followDir));
}

/** Runs `use` on a temporary directory that has only the volume's settings files, and those that they name. */
export async function withVolumeSettings<T>(
  context: RunContext,
  dirs: RunDirs,
  files: VolumeFiles,
  use: (directory: string) => Promise<T>,
): Promise<T> {
  await using scratch = await fs.mkdtempDisposable(path.join(path.dirname(dirs.data), 'settings-'));
  const config = files.filter(({ name }) => (CONFIG_FILES as readonly string[]).includes(name));
  await writeFiles(scratch.path, config, null, true);
  await addBundle(context, scratch.path, files, NAMED_FILES);
  return await use(scratch.path);
}

/**
 * Gives a running replica the volume's settings files, apart from those that were edited on it. Returns the error
 * for edits that wait for a decision (settings/conflicts.ts), which stay in force meanwhile.
 */
export function updateSettingsFiles(
  context: RunContext,
  dirs: RunDirs,
  settings: Settings,
  files: VolumeFiles,
): Promise<DbError | null> {
  const { runAs } = context.install;
  return withVolumeSettings(context, dirs, files, async (volumeDir) => {
    const volume = await settingsFilesIn(volumeDir, settings);
    const edits = await newEdits(dirs.data, volumeDir, settings);
    const own = edits?.files ?? [];
    const baseline = await readBaseline(dirs.data);
    const conflicts = edits?.stored.filter((file, i) => edits.ofAccess[i] && !isInBaseline(baseline, file));
    await markConflicts(dirs.data, conflicts ?? [], runAs);
    const isShared = (name: string): boolean => !own.some((file) => file.name === name);
    const before = baseline?.known ?? [];
    // If the daemon is killed in between, neither version may look like an edit.
    await writeBaseline(dirs.data, { role: 'replica', known: [...before, ...knownContents(volume)] });
    const shared = volume.filter(({ name }) => isShared(name));
    const onDisk = await readEach(
      dirs.data,
      shared.map(({ name }) => name),
    );
    const wanted = { role: 'replica', known: knownContents(shared) } as const;
    const differing = shared.filter(
      ({ content }, i) => content === null || !isInBaseline(wanted, onDisk[i]!),
    );
    await writeFiles(dirs.data, differing, runAs, true);
    // A file in an included directory would stay in force.
    for (const [name] of before)
      if (isShared(name) && !volume.some((file) => file.name === name))
        await fs.rm(path.join(dirs.data, name), { force: true });
    await noteSettingsFiles(context, dirs, settings, volume, own);
    const conflict = await undecided(dirs.current, own);
    context.warnings.set('conflict', conflict && withHint(conflict));
    return conflict;
  });
}

/**
 * Records the volume's files as the baseline of a replica's edits, and reports its `own` files and the settings
 * that have no effect here.
 */
export async function noteSettingsFiles(
  { warnings }: Pick<RunContext, 'warnings'>,
  { data: dataDir }: RunDirs,
  settings: Settings,
  volume: readonly NamedFile[],
  own: readonly Edit[],
): Promise<void> {
  await writeBaseline(
    dataDir,
    { role: 'replica', known: knownContents(volume) },
    { isDurable: own.length > 0 },
  );
  warnings.ownFiles = own.map(({ name }) => name);
  const { values } = await namedFiles(dataDir, settings);
  // A port in the files can only be the primary's.
  warnings.set(
    'fixed',
    withoutEffect(
      [...values].filter(([name]) => name !== 'port'),
      settings,
    ),
  );
}
