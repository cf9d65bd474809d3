/** Unpacks the volume's file bundles into a data directory, and packs them from one that is imported. */
import type { Logger } from 'pino';
import { MAPPINGS_FILE, SLOTS_FILE, STANDBYS_FILE } from '../../engine/control/slots.js';
import { UNLOGGED_FILE } from '../../engine/copies/unlogged-file.js';
import { EARLIER_WAL_FILE } from '../../engine/copies/earlier-wal.js';
import { LOGICAL_STATE_FILE } from '../../engine/copies/logical-state.js';
import { errorMessage } from '../../base/errors.js';
import type { DataDirManifest } from '../../engine/pages/types.js';
import { writeFiles } from './file-bundle.js';
import { packKeptFiles } from './kept-files.js';
import { openBundle, packNamed } from './named-bundles.js';
import { namedFiles } from './named-files.js';
import {
  KEPT_FILES,
  NAMED_FILES,
  OPEN_FILES,
  TYPE_VERSIONS_FILE,
  USED_FEATURES_FILE,
} from './volume-files.js';
import type { PgInstall } from '../../postgres/install.js';

/** Files that no data directory has under their names. */
const APART: readonly string[] = [
  NAMED_FILES,
  OPEN_FILES,
  KEPT_FILES,
  USED_FEATURES_FILE,
  SLOTS_FILE,
  MAPPINGS_FILE,
  STANDBYS_FILE,
  EARLIER_WAL_FILE,
  LOGICAL_STATE_FILE,
  TYPE_VERSIONS_FILE,
  UNLOGGED_FILE,
];

/** Stands in for a lost file that pg_hba.conf includes: later rules must not admit the clients that it has rejected. */
const LOST_RULES = `# The backups did not contain this file. Put its rules here, and run "aurora reload".
local all all reject
host all all all reject
local replication all reject
host replication all all reject
`;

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
  const named = files.length === 0 ? [] : await packNamed(secret, files);
  const kept = await packKeptFiles(secret, dataDir, false, onLeftOut);
  return kept === null ? named : [...named, { name: KEPT_FILES, content: kept }];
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
  const added = await openBundle(secret, volume, bundle).catch(async (err: unknown) => {
    const rejecting = bundle === NAMED_FILES ? (await namedFiles(dataDir, {})).absentRules : [];
    log.error({ err: errorMessage(err), rejecting }, 'files of the data directory are missing');
    return rejecting.map((name) => ({ name, content: Buffer.from(LOST_RULES) }));
  });
  const files = added.filter(({ name }) => wanted(name));
  await writeFiles(dataDir, files, install.runAs, replace);
}
