/** The volume's settings files on a replica: read from storage, and replaced in its data directory. */
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { DataDirManifest } from '../../engine/pages/types.js';
import { newestMode } from '../../engine/quorum/index.js';
import { writeFiles } from '../files/file-bundle.js';
import type { FileOwner } from '../pagein/files.js';
import { CONFIG_FILES } from '../files/volume-files.js';
import { askVoters } from '../nodes/voters.js';
import { namedFiles } from '../files/named-files.js';
import { knownContents, settingsFilesIn, writeBaseline } from '../settings/edits.js';
import { readLocalFiles, withLocalFiles } from '../settings/local-files.js';
import { withoutEffect } from '../settings/without-effect.js';
import type { RunContext } from '../run/context.js';
import { currentStatus } from '../../net/current-status.js';

const ASK_MS = 5000;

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

/** Replaces the settings files that differ, each atomically. Returns their names. */
export async function replaceSettingsFiles(
  dataDir: string,
  files: VolumeFiles,
  owner: FileOwner | null,
): Promise<string[]> {
  const changed = files.filter(({ name, content }) => {
    if (!(CONFIG_FILES as readonly string[]).includes(name)) return false;
    const file = path.join(dataDir, name);
    return !existsSync(file) || !readFileSync(file).equals(content);
  });
  await writeFiles(dataDir, changed, owner, true);
  return changed.map(({ name }) => name);
}

/**
 * Marks the files that have just come from the volume as unedited, and records which of their settings have
 * no effect here.
 */
export async function checkSettingsFiles(
  { warnings }: Pick<RunContext, 'warnings'>,
  dataDir: string,
  settings: Readonly<Record<string, string>>,
): Promise<void> {
  await writeBaseline(dataDir, {
    role: 'replica',
    known: knownContents(await settingsFilesIn(dataDir, settings)),
  });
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
