/** The step of a start that gives the new data directory the files of users and extensions (files/other-files.ts). */
import { existsSync } from 'node:fs';
import path from 'node:path';
import type { DataDirFrame } from '../../engine/pages/types.js';
import type { RunDirs } from '../dirs.js';
import { entriesIn, isOther, linkEntries, linkUndecodable } from '../files/other-files.js';
import { addBundle } from '../files/volume-bundles.js';
import { KEPT_FILES } from '../files/volume-files.js';
import { namesOfSettings } from '../settings/edits.js';
import type { RunContext } from './context.js';

/** Throws the file system's error. */
export async function addOtherFiles(
  context: RunContext,
  { current, data }: RunDirs,
  files: DataDirFrame['files'],
): Promise<void> {
  const undecodable: Buffer[] = [];
  const entries = await entriesIn(current, '.', isOther, undecodable);
  // The volume decides on the files that settings name, and may have changed or removed them since.
  const named = entries.length === 0 ? new Set() : await namesOfSettings(current, context.config.settings);
  const own = entries.filter(({ name }) => !named.has(name));
  await linkEntries(current, data, own, context.install.runAs);
  for (const name of undecodable) await linkUndecodable(current, data, name, context.install.runAs);
  // Otherwise the volume's copy would bring back a file that was removed.
  if (!existsSync(path.join(current, 'PG_VERSION')))
    await addBundle(context, data, files, KEPT_FILES, { wanted: isOther });
}
