/** Unpacks the volume's file bundles into a data directory, and packs them from one that is imported. */
import type { Logger } from 'pino';
import { MAPPINGS_FILE, SLOTS_FILE } from '../../engine/control/slots.js';
import { UNLOGGED_FILE } from '../../engine/copies/unlogged-file.js';
import { EARLIER_WAL_FILE } from '../../engine/copies/earlier-wal.js';
import { LOGICAL_STATE_FILE } from '../../engine/copies/logical-state.js';
import { errorMessage } from '../../engine/errors.js';
import type { DataDirManifest } from '../../engine/pages/types.js';
import { packFiles, unpackFiles, writeFiles } from './file-bundle.js';
import { packKeptFiles } from './kept-files.js';
import { namedFiles } from './named-files.js';
import { KEPT_FILES, NAMED_FILES, TYPE_VERSIONS_FILE, USED_FEATURES_FILE } from './volume-files.js';
import type { PgInstall } from '../postgres/install.js';

/** Files that no data directory has under their names. */
const APART: readonly string[] = [
  NAMED_FILES,
  KEPT_FILES,
  USED_FEATURES_FILE,
  SLOTS_FILE,
  MAPPINGS_FILE,
  EARLIER_WAL_FILE,
  LOGICAL_STATE_FILE,
  TYPE_VERSIONS_FILE,
  UNLOGGED_FILE,
];

type VolumeFiles = DataDirManifest['files'];

export function singleFiles(files: VolumeFiles): VolumeFiles {
  return files.filter(({ name }) => !APART.includes(name));
}

/** Packs the bundles of a data directory that is imported into a new volume. */
export async function bundlesOf(
  secret: Buffer,
  dataDir: string,
  onLeftOut: (file: string) => void,
): Promise<{ name: string; content: Buffer }[]> {
  const { files } = await namedFiles(dataDir, {});
  const named = files.length === 0 ? null : await packFiles(secret, NAMED_FILES, files);
  const kept = await packKeptFiles(secret, dataDir, false, onLeftOut);
  return [
    { name: NAMED_FILES, content: named },
    { name: KEPT_FILES, content: kept },
  ].filter((file): file is { name: string; content: Buffer } => file.content !== null);
}

/**
 * Adds a bundle's files to a data directory. A bundle that cannot be opened is logged and left out:
 * PostgreSQL may start without it.
 */
export async function addBundle(
  { secret, install, log }: { secret: Buffer; install: Pick<PgInstall, 'runAs'>; log: Pick<Logger, 'error'> },
  dataDir: string,
  volume: VolumeFiles,
  bundle: string,
  { replace = false, wanted = () => true }: { replace?: boolean; wanted?: (name: string) => boolean } = {},
): Promise<void> {
  const packed = volume.find(({ name }) => name === bundle);
  if (!packed) return;
  const added = await unpackFiles(secret, bundle, packed.content).catch((err: unknown) => {
    log.error({ err: errorMessage(err) }, 'files of the data directory are missing');
    return [];
  });
  const files = added.filter(({ name }) => wanted(name));
  await writeFiles(dataDir, files, install.runAs, replace);
}
